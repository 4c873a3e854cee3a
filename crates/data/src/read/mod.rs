//! Serves reads of a partition from the storage engine.
//!
//! A key that has expired according to the partition's own time is absent, and all replicas agree
//! on that. If a key has only expired according to the reader's clock, the read cannot be answered
//! yet. The expiry is proposed first, so that a later leader with a slower clock cannot resurrect
//! the key.

pub(crate) mod collection;
mod scan;
pub(crate) mod view;

pub use scan::{first_expiry, has_due_timers, has_due_work};

pub use crate::glob::{matches, matches_all_under};

use crate::apply::write_buffer::PartitionBuffer;
use crate::database::Database;
use crate::event::Changes;
use crate::keys::{Kind, PartitionState};
use crate::limits::RUN_REPLY_BYTES;
use crate::operation::{Read, TtlUnit, WaitFor};
use crate::read::view::{PartitionView, ReadError, ReadResult};
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::stream::read::Stream;
use crate::transaction::TransactionRead;
use crate::{json, list, members, queue, sorted_set, stream, string, topic, transaction};
use flin_storage::engine::{EngineError, Reader, Result};
use flin_storage::ids::{PartitionId, Timestamp};

/// The outcome of a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadOutcome<T = Reply> {
    /// The reply.
    Reply(T),
    /// The read encountered a key that has expired as of `now`. The caller should propose
    /// [`crate::operation::Write::ExpireDue`] with a timestamp of at least `now`, wait for it to be
    /// applied, and retry the read with the same `now`. The retry will produce a reply.
    ExpireFirst,
}

/// Serves `read` from the data of `partition` in `reader`. `now` is the reader's clock, and `state`
/// is the partition's state record in `reader`. If the read covers several keys, `reader` must not
/// change while it runs.
///
/// # Errors
/// Returns storage engine errors, which stop the node.
pub fn read_partition(
    reader: &dyn Reader,
    partition: PartitionId,
    state: &PartitionState,
    now: Timestamp,
    read: &Read,
) -> Result<ReadOutcome> {
    into_outcome(reply_to(&PartitionView::new(reader, partition, state, now), read))
}

/// Serves all of `reads` at a single point in time (see [`read_partition`]). Once the replies
/// contain more than [`RUN_REPLY_BYTES`] of values, the remaining reads are rejected.
///
/// # Errors
/// Returns storage engine errors, which stop the node.
pub fn read_all(
    reader: &dyn Reader,
    partition: PartitionId,
    state: &PartitionState,
    now: Timestamp,
    reads: &[Read],
) -> Result<ReadOutcome<Vec<Reply>>> {
    let view = PartitionView::new(reader, partition, state, now);
    let mut bytes = 0;
    let replies = reads.iter().map(|read| {
        if bytes > RUN_REPLY_BYTES {
            return Ok(Refusal::ReplyTooLarge.into());
        }
        let reply = reply_to(&view, read)?;
        bytes += reply.value_bytes();
        Ok(reply)
    });
    into_outcome(replies.collect())
}

/// Serves a read that names its keys. The read runs at the partition's own time and sees the
/// changes in `buffer`.
pub(crate) fn read_buffered(
    buffer: &PartitionBuffer<'_>,
    state: &PartitionState,
    read: &Read,
) -> Result<Reply> {
    let view = PartitionView::new(buffer.reader, buffer.partition(), state, state.last_time);
    match into_outcome(reply_to(&PartitionView { buffer: Some(buffer), ..view }, read))? {
        ReadOutcome::Reply(reply) => Ok(reply),
        // This cannot happen, because a key that has expired by the partition's time is treated as
        // absent.
        ReadOutcome::ExpireFirst => Ok(Reply::Nil),
    }
}

fn into_outcome<T>(result: ReadResult<T>) -> Result<ReadOutcome<T>> {
    match result {
        Ok(reply) => Ok(ReadOutcome::Reply(reply)),
        Err(ReadError::ExpireFirst) => Ok(ReadOutcome::ExpireFirst),
        Err(ReadError::Engine(error)) => Err(error),
        Err(ReadError::Refused(refusal)) => Err(EngineError::new("serve a read", refusal)),
    }
}

/// Returns the reply to a read. A rejection is returned as a reply rather than as an error.
fn reply_to(view: &PartitionView<'_>, read: &Read) -> ReadResult {
    match (view.state.refusal(), read) {
        // `FLUSHALL` abandons a restore, and first has to read each partition's index.
        (None, _) | (Some(Refusal::Restoring), Read::Transaction(TransactionRead::Applied)) => {}
        (Some(refusal), _) => return Ok(refusal.into()),
    }

    match read.check().map_err(ReadError::Refused).and_then(|()| serve(view, read)) {
        Err(ReadError::Refused(refusal)) => Ok(refusal.into()),
        result => result,
    }
}

fn serve(view: &PartitionView<'_>, read: &Read) -> ReadResult {
    Ok(match read {
        Read::Get { key } => string::read::get(view, key)?,
        Read::GetWithTtl { key } => string::read::get_with_ttl(view, key)?,
        Read::GetMany { keys } => string::read::get_many(view, keys)?,
        Read::Bitmap { key, read } => string::read::bitmap(view, key, read)?,
        Read::Length { key } => string::read::length(view, key)?,
        Read::GetRange { key, start, end } => string::read::get_range(view, key, *start, *end)?,
        Read::Members { key, kind, read } => members::read::read(view, key, *kind, read)?,
        Read::List { key, read } => list::read::read(view.collection(key, Kind::List)?, read)?,
        Read::SortedSet { key, read } => {
            sorted_set::read::read(view.collection(key, Kind::SortedSet)?, read)?
        }
        Read::Json { key } => json::read::text(view, key)?,
        Read::Queue { key, read } => queue::read::read(view, key, read)?,
        Read::Stream { key, read } => stream::read::read(view, key, read)?,
        Read::Topic { key, read } => topic::read::read(view, key, read)?,
        Read::Transaction(read) => transaction::read::read(view, read)?,
        Read::Exists { keys } => {
            let mut existing = 0;
            for key in keys {
                existing += usize::from(view.record_without_value(key)?.is_some());
            }
            Reply::from_size(existing)
        }
        Read::Ttl { key, unit, absolute } => Reply::Int(
            match view.record_without_value(key)?.map(|(record, _)| record.key_expiry()) {
                None => -2,
                Some(None) => -1,
                Some(Some(at)) if *absolute => in_unit(at.0.try_into().unwrap_or(i64::MAX), *unit),
                Some(Some(at)) => in_unit(view.ttl_ms(at), *unit),
            },
        ),
        Read::Type { key } => {
            Reply::Type(view.record_without_value(key)?.map(|(record, _)| record.kind))
        }
        Read::Version { key } => Reply::Int(view.mark(key)?.cast_signed()),
        Read::VersionSince { key, version } => {
            Reply::Int(view.mark_since(key, *version)?.cast_signed())
        }
        Read::Count => Reply::from_count(view.key_count(Database::DEFAULT)?),
        Read::Database(read) => view.read_databases(read)?,
        Read::ScanByHash { position, count, pattern, kind } => {
            view.scan_by_hash(Database::DEFAULT, *position, *count, pattern.as_deref(), *kind)?
        }
        Read::ScanRange { from, to, limit } => view.scan_range(from, to.as_deref(), *limit)?,
        Read::Changes(_) => Changes { applied: view.state.applied, keys: None }.into_reply(),
        Read::Waiter(request) => wait_ms(view, &request.key, &request.what)?,
        Read::Await { key, what, .. } => wait_ms(view, key, what)?,
    })
}

/// Returns the reply to [`Read::Await`].
fn wait_ms(view: &PartitionView<'_>, key: &[u8], what: &WaitFor) -> ReadResult {
    let is_available = match what {
        WaitFor::Message => return queue::read::wait_ms(view, key),
        WaitFor::Value | WaitFor::Member => view.record_of_kind(key, what.kind())?.is_some(),
        WaitFor::Entry { after } => Stream::open(view, key)?.has_entry_after(*after)?,
        WaitFor::Delivery { group } => Stream::open(view, key)?.has_undelivered(group)?,
    };
    Ok(if is_available { Reply::AVAILABLE } else { Reply::Nil })
}

fn in_unit(ms: i64, unit: TtlUnit) -> i64 {
    match unit {
        TtlUnit::Milliseconds => ms,
        TtlUnit::Seconds => ms.saturating_add(500) / 1000,
    }
}
