//! Lists the queues, streams and topics among a partition's keys. The hash index stores each key's
//! data type, so the values of other keys are never loaded.

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::database::Database;
use crate::keys::{EngineKey, Kind, RecordHeader, Space, space_range};
use crate::limits::PAGE_BYTES_MAX;
use crate::queue::operation::QueueRead;
use crate::read::view::{PartitionView, ReadResult};
use crate::reply::Reply;
use crate::{queue, stream};

/// The limits on a page's size. Reading a page delays writes to all partitions on the node.
const EXAMINED_MAX: u64 = 1_000;
const FOUND_MAX: usize = 50;

/// Serves [`DatabaseRead::Catalog`](crate::operation::DatabaseRead::Catalog). A position is an
/// engine key without its partition prefix.
pub(super) fn page(view: &PartitionView<'_>, from: &[u8]) -> ReadResult {
    // The hash index of database 0 is adjacent to the hash index of the other databases.
    let (start, _) = space_range(view.partition, Space::Hash);
    let (_, end) = space_range(view.partition, Space::DatabaseHash);
    let partition = crate::keys::prefix_of(view.partition);
    let from = [&partition[..], from].concat().clamp(start, end.clone());

    let mut examined = 0;
    let mut bytes = 0;
    let mut found = Vec::new();
    let mut next = None;
    view.reader.scan(&from, &end, &mut |engine_key, header| {
        if examined >= EXAMINED_MAX || found.len() >= FOUND_MAX || bytes >= PAGE_BYTES_MAX {
            next = Some(Bytes::copy_from_slice(&engine_key[partition.len()..]));
            return ControlFlow::Break(());
        }
        examined += 1;
        bytes += engine_key.len();
        if let Some((RecordHeader { kind, expires, .. }, _)) = RecordHeader::parse(header)
            && matches!(kind, Kind::Queue | Kind::Stream | Kind::Topic)
            && expires.is_none_or(|at| at > view.now)
            && let Some((_, EngineKey::Hash(_, key))) = EngineKey::parse(engine_key)
            && Database::of(key) != Database::SYSTEM
        {
            found.push((Bytes::copy_from_slice(key), kind));
        }
        ControlFlow::Continue(())
    })?;

    let rows = found.into_iter().map(|(key, kind)| {
        let counts = match kind {
            Kind::Queue => queue::read::read(view, &key, &QueueRead::Lengths)?,
            Kind::Stream => stream::read::Stream::open(view, &key)?.counts(),
            _ => Reply::Array(Vec::new()),
        };
        Ok(Reply::Array(vec![Reply::Bytes(key), Reply::Type(Some(kind)), counts]))
    });
    let rows = Reply::Array(rows.collect::<ReadResult<_>>()?);
    Ok(Reply::Array(vec![Reply::from_value(next), Reply::from_count(examined), rows]))
}
