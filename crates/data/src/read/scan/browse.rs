//! Lists keys in key order. Each directory costs a single seek, regardless of how many keys it
//! contains.

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::database::Database;
use crate::database::operation::Browse;
use crate::database::results::BrowseRow;
use crate::keys::{
    EngineKey, Kind, Record, prefix_end, successor, unreadable_record, user_key_from_data_key,
};
use crate::limits::PAGE_BYTES_MAX;
use crate::read::view::{PartitionView, ReadResult};
use crate::reply::Reply;
use crate::string;
use crate::string::chunks::length_of;
use flin_storage::engine::{Result, Visit};

const EXAMINED_MAX: u32 = 500;

/// Serves [`DatabaseRead::Browse`](crate::operation::DatabaseRead::Browse). Records include their
/// values, so large records end a page early.
pub(super) fn page(view: &PartitionView<'_>, request: &Browse) -> ReadResult {
    let mut left = request.count.clamp(1, EXAMINED_MAX);
    let mut bytes = 0;
    let mut found = Vec::new();
    let mut is_unreadable = false;
    let mut next = Some(request.from.clone().max(request.prefix.clone()));

    while left > 0
        && bytes < PAGE_BYTES_MAX
        && let Some(from) = next.take()
    {
        scan(view, request.database, &request.prefix, &from, &mut |name, record| {
            left -= 1;
            bytes += name.len() + record.len();
            if let Some(folder) = folder_of(name, request) {
                found.push((Bytes::copy_from_slice(folder), None));
                next = prefix_end(folder).map(Bytes::from);
                return ControlFlow::Break(());
            }

            match Record::parse(&Bytes::copy_from_slice(record)) {
                None => is_unreadable = true,
                Some(record) if record.is_due(view.now) => {}
                Some(record) => {
                    if request.with_values && record.kind == Kind::String {
                        // A string's chunks are only read after the scan, but count towards the
                        // page size here.
                        bytes += length_of(&record).unwrap_or(0).saturating_sub(record.value.len());
                    }
                    found.push((Bytes::copy_from_slice(name), Some(record)));
                }
            }

            if left > 0 && bytes < PAGE_BYTES_MAX {
                return ControlFlow::Continue(());
            }
            next = Some(successor(name).into());
            ControlFlow::Break(())
        })?;
    }

    if is_unreadable {
        return Err(unreadable_record(view.partition).into());
    }
    let rows = found.into_iter().map(|(name, record)| row(view, request, name, record));
    Ok(Reply::Array(vec![Reply::from_value(next), Reply::Array(rows.collect::<ReadResult<_>>()?)]))
}

/// Visits the names that start with `prefix`, along with their records, starting at `from`.
pub(super) fn scan(
    view: &PartitionView<'_>,
    database: Database,
    prefix: &Bytes,
    from: &Bytes,
    visit: Visit<'_>,
) -> Result<()> {
    let from = database.key(from);
    let to = prefix_end(&database.key(prefix));
    if to.as_ref().is_some_and(|to| from[..] >= to[..]) {
        return Ok(());
    }

    let skipped = database.key(&Bytes::new()).len();
    let visit =
        &mut |key: &[u8], record: &[u8]| visit(&user_key_from_data_key(key)[skipped..], record);
    match to {
        Some(to) if database != Database::DEFAULT => {
            let [from, to] =
                [&from[..], &to].map(|key| EngineKey::Data(key).to_bytes(view.partition));
            view.reader.scan(&from, &to, visit)
        }
        to => view.scan_default_database(&from, to.as_deref(), visit),
    }
}

fn folder_of<'n>(name: &'n [u8], request: &Browse) -> Option<&'n [u8]> {
    let start = request.prefix.len();
    let delimiter = request.delimiter?;
    let at = name[start..].iter().position(|byte| *byte == delimiter)?;
    Some(&name[..=start + at])
}

/// Builds the row for a key and its record, or for a directory if there is no record.
fn row(
    view: &PartitionView<'_>,
    request: &Browse,
    name: Bytes,
    record: Option<Record>,
) -> ReadResult {
    let kind = record.as_ref().map(|record| record.kind);
    let expires_ms = record.as_ref().and_then(|record| record.expires).map_or(0, |at| at.0);
    let bytes = record.as_ref().map_or(0, Record::data_bytes);
    let record = record.filter(|record| request.with_values && record.kind == Kind::String);
    let value =
        record.map(|record| string::read::whole(view, &request.database.key(&name), record));

    // Only send the value field if the request asked for it.
    let mut row = Reply::of(BrowseRow { value: value.transpose()?, name, kind, expires_ms, bytes });
    if !request.with_values
        && let Reply::Array(fields) = &mut row
    {
        fields.pop();
    }
    Ok(row)
}
