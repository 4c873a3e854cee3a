//! The queues, streams and topics among all keys. The hash index has their types, so no other value
//! is loaded.

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::database::Database;
use crate::keys::{EngineKey, Kind, RecordHeader, Space, space_range};
use crate::limits::PAGE_BYTES_MAX;
use crate::queue::operation::QueueRead;
use crate::read::view::{PartitionView, ReadResult};
use crate::reply::Reply;
use crate::{queue, stream};

/// The limits of a page, which delays the writes of all partitions of the node while it is read.
const EXAMINED_MAX: u64 = 1_000;
const FOUND_MAX: usize = 50;

/// See [`DatabaseRead::Catalog`](crate::operation::DatabaseRead::Catalog). A position is an engine
/// key without its partition.
pub(super) fn page(view: &PartitionView<'_>, from: &[u8]) -> ReadResult {
    // The indexes of database 0 and of all others are adjacent.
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
        (examined, bytes) = (examined + 1, bytes + engine_key.len());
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
    Ok(Reply::Array(vec![Reply::of_value(next), Reply::of_count(examined), rows]))
}
