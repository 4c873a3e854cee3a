//! Keys in their order, with one seek for each folder, however many keys it has.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::scan_default_database;
use crate::database::Database;
use crate::database::operation::Browse;
use crate::keys::{
    EngineKey, Kind, RecordHeader, element_bytes, prefix_end, unreadable_record, user_key_of_data,
};
use crate::limits::PAGE_BYTES_MAX;
use crate::read::view::PartitionView;
use crate::reply::Reply;
use flin_storage::engine::{Result, Visit};

const EXAMINED_MAX: u32 = 500;

/// See [`DatabaseRead::Browse`](crate::operation::DatabaseRead::Browse). Records come with their values, so large ones end a
/// page early.
pub(super) fn page(view: &PartitionView<'_>, request: &Browse) -> Result<Reply> {
    let (mut left, mut bytes) = (request.count.clamp(1, EXAMINED_MAX), 0);
    let (mut found, mut is_unreadable) = (Vec::new(), false);
    let mut next = Some(request.from.clone().max(request.prefix.clone()));
    while left > 0
        && bytes < PAGE_BYTES_MAX
        && let Some(from) = next.take()
    {
        scan(view, request, &from, &mut |name, record| {
            (left, bytes) = (left - 1, bytes + name.len() + record.len());
            if let Some(folder) = folder_of(name, request) {
                found.push(row(request, folder, None, &[], 0));
                next = prefix_end(folder).map(Bytes::from);
                return ControlFlow::Break(());
            }
            match RecordHeader::parse(record) {
                None => is_unreadable = true,
                Some((header, _)) if header.expires.is_some_and(|at| at <= view.now) => {}
                Some((header, start)) => {
                    let size = (record.len() - start) as u64 + element_bytes(record);
                    found.push(row(request, name, Some(header), &record[start..], size));
                }
            }
            if left > 0 && bytes < PAGE_BYTES_MAX {
                return ControlFlow::Continue(());
            }
            next = Some([name, b"\0"].concat().into());
            ControlFlow::Break(())
        })?;
    }
    if is_unreadable {
        return Err(unreadable_record(view.partition));
    }
    Ok(Reply::Array(vec![Reply::of_value(next), Reply::Array(found)]))
}

/// Visits the names with the prefix, from `from` on, and their records.
fn scan(view: &PartitionView<'_>, request: &Browse, from: &Bytes, visit: Visit<'_>) -> Result<()> {
    let (database, prefix) = (request.database, &request.prefix);
    let (from, to) = (database.key(from), prefix_end(&database.key(prefix)));
    if to.as_ref().is_some_and(|to| from[..] >= to[..]) {
        return Ok(());
    }
    let skipped = database.key(&Bytes::new()).len();
    let visit = &mut |key: &[u8], record: &[u8]| visit(&user_key_of_data(key)[skipped..], record);
    match to {
        Some(to) if database != Database::DEFAULT => {
            let [from, to] =
                [&from[..], &to].map(|key| EngineKey::Data(key).to_bytes(view.partition));
            view.reader.scan(&from, &to, visit)
        }
        to => scan_default_database(view, &from, to.as_deref(), visit),
    }
}

fn folder_of<'n>(name: &'n [u8], request: &Browse) -> Option<&'n [u8]> {
    let (start, delimiter) = (request.prefix.len(), request.delimiter?);
    let at = name[start..].iter().position(|byte| *byte == delimiter)?;
    Some(&name[..=start + at])
}

fn row(
    request: &Browse,
    name: &[u8],
    header: Option<RecordHeader>,
    value: &[u8],
    bytes: u64,
) -> Reply {
    let kind = header.map(|header| header.kind);
    let string = || (kind == Some(Kind::String)).then(|| Bytes::copy_from_slice(value));
    let description = [
        Reply::Bytes(Bytes::copy_from_slice(name)),
        Reply::Type(kind),
        Reply::of_count(header.and_then(|header| header.expires).map_or(0, |at| at.0)),
        Reply::of_count(bytes),
    ];
    let value = request.with_values.then(|| Reply::of_value(string()));
    Reply::Array(description.into_iter().chain(value).collect())
}
