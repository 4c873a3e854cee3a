//! The write operations on streams and their consumer groups.

use bytes::Bytes;
use flin_batch::Batch;

use super::{Claim, EntryId, NewEntryId, StartPosition, Trim};
use crate::codec::wire;
use crate::refusal::{Refusal, check_key, check_name, check_value};

/// The names of a stream's limits: the maximum number of entries, their maximum age in
/// milliseconds, their maximum size in bytes, and a flag that is 1 if only the latest entry for
/// each key is kept. A value of 0 means no limit. When a limit is exceeded, the oldest entries are
/// removed. The length limit is enforced in steps of up to 10% of the limit.
pub const STREAM_LIMITS: [&str; 4] = ["max-length", "retention-ms", "max-bytes", "compact"];

/// An idempotent producer. If it retries an append, the append is only applied once.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Producer {
    /// The producer's name.
    pub name: Bytes,
    /// The append's sequence number. It must be greater than all previous numbers, or equal to the
    /// last one if the append is a retry.
    pub sequence: u64,
}

/// A write operation on a stream. A stream is created with its first entry, and continues to exist
/// after its last entry is removed.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamWrite {
    /// Adds an entry with alternating field names and values, and then trims the stream. Returns
    /// `Bytes`: the entry's id. Returns `Nil` if the stream does not exist and `if_present`
    /// prevents creating it.
    Add { id: NewEntryId, fields: Vec<Bytes>, trim: Option<Trim>, if_present: bool } = 1,
    /// Adds entries. Returns an `Array` of their ids (`Bytes`). If the producer is retrying its
    /// last append, adds nothing and returns `Nil`.
    Append {
        /// The entries, each consisting of a key (which may be empty) and alternating field names
        /// and values.
        entries: Vec<(Bytes, Vec<Bytes>)>,
        /// The producer, if it may retry the append.
        producer: Option<Producer>,
        /// Whether the stream must already exist.
        if_present: bool,
    } = 5,
    /// Adds the entries of a batch, which stay compressed. Returns an `Array` of the first and last
    /// ids (`Bytes`). The ids in between are consecutive. The other fields and the `Nil` reply have
    /// the same meaning as in [`StreamWrite::Append`].
    AppendBatch { batch: Batch, producer: Option<Producer>, if_present: bool } = 7,
    /// Sets the given limits, creating the stream if necessary. Returns `Ok`.
    Limit([Option<u64>; STREAM_LIMITS.len()]) = 6,
    /// Removes the oldest entries. Returns `Int`: the number of entries removed.
    Trim(Trim) = 2,
    /// Removes entries. Returns `Int`: the number of entries that existed.
    Delete { ids: Vec<EntryId> } = 3,
    /// Sets the stream's last id, which new entries must follow. Returns `Ok`.
    SetLastId {
        /// The new last id. No existing entry may have a greater id.
        id: EntryId,
        /// The number of entries ever added, or `None` to leave it unchanged.
        added: Option<u64>,
        /// The greatest deleted id, or 0-0 to leave it unchanged.
        deleted: EntryId,
    } = 8,
    /// Modifies the consumer group `name`. The inner write defines the reply.
    Group { name: Bytes, write: ConsumerGroupWrite } = 4,
}

impl StreamWrite {
    fn adds_entries(&self) -> bool {
        matches!(self, Self::Add { .. } | Self::Append { .. } | Self::AppendBatch { .. })
    }

    pub(crate) fn grows(&self) -> bool {
        self.adds_entries()
            || matches!(self, Self::Group { write: ConsumerGroupWrite::Create { .. }, .. })
    }

    /// Returns whether this write may give blocked clients something to read.
    pub(crate) fn may_unblock_clients(&self) -> bool {
        let Self::Group { write, .. } = self else { return self.adds_entries() };
        matches!(write, ConsumerGroupWrite::Set { .. } | ConsumerGroupWrite::Delete)
    }

    pub(crate) fn check(&self) -> Result<(), Refusal> {
        match self {
            StreamWrite::Add { fields, .. } => fields.iter().try_for_each(check_value),
            StreamWrite::Append { entries, producer, .. } => {
                check_producer(producer.as_ref())?;
                entries.iter().try_for_each(|(key, fields)| {
                    check_key(key)?;
                    fields.iter().try_for_each(check_value)
                })
            }
            StreamWrite::AppendBatch { batch, producer, .. } => {
                check_producer(producer.as_ref()).and_then(|()| check_value(batch.frame()))
            }
            StreamWrite::Limit(_)
            | StreamWrite::Trim(_)
            | StreamWrite::Delete { .. }
            | StreamWrite::SetLastId { .. } => Ok(()),
            StreamWrite::Group { name, write } => {
                write.consumer().into_iter().chain([name]).try_for_each(check_key)
            }
        }
    }
}

fn check_producer(producer: Option<&Producer>) -> Result<(), Refusal> {
    producer.map_or(Ok(()), |producer| check_name(&producer.name))
}

/// A write operation on a consumer group. A consumer is created when it first requests entries.
///
/// Each entry in a reply is an `Array` of its id (`Bytes`) and its fields. The fields are an
/// `Array` of alternating names and values, or `Nil` if the entry has been deleted.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConsumerGroupWrite {
    /// Creates the consumer group, which starts reading at `since`. With `create`, also creates an
    /// empty stream if none exists (MKSTREAM). Returns `Ok`.
    Create { since: StartPosition, create: bool } = 1,
    /// Changes the consumer group's position. Returns `Ok`.
    Set { since: StartPosition } = 2,
    /// Sets the number of entries that the consumer group is reported to have read at its current
    /// position (ENTRIESREAD), capped at the number of entries ever added. Returns `Ok`.
    SetEntriesRead { count: u64 } = 11,
    /// Removes the consumer group. Returns `Int`: 1, or 0 if it did not exist.
    Delete = 3,
    /// Creates a consumer. Returns `Int`: 1, or 0 if it already exists.
    CreateConsumer { consumer: Bytes } = 4,
    /// Removes a consumer and its pending entries. Returns `Int`: the number of pending entries it
    /// had.
    DeleteConsumer { consumer: Bytes } = 5,
    /// Delivers up to `count` new entries to a consumer. If `count` is 0, delivers as many as fit
    /// in a moderately sized reply. With `acknowledged`, the entries are acknowledged immediately
    /// (NOACK). Returns an `Array` of the entries, or `Nil` if there are none.
    Deliver { consumer: Bytes, count: u32, acknowledged: bool } = 6,
    /// Like `Deliver`, but first claims entries that were delivered at least `idle_ms` ago,
    /// starting with the longest idle. `count` covers both claimed and new entries, while
    /// `acknowledged` only applies to new entries. Each entry has two additional `Int`s: its idle
    /// time in milliseconds, and its number of previous deliveries.
    ClaimAndDeliver { consumer: Bytes, count: u32, acknowledged: bool, idle_ms: u64 } = 12,
    /// Redelivers a consumer's pending entries with ids greater than `after`. `count` has the same
    /// meaning as in `Deliver`, but the reply can be larger from feature level 6. Returns an
    /// `Array` of the entries.
    Redeliver { consumer: Bytes, after: EntryId, count: u32 } = 7,
    /// Acknowledges entries. Returns `Int`: the number of entries that were pending.
    Acknowledge { ids: Vec<EntryId> } = 8,
    /// Assigns pending entries to another consumer. Returns an `Array` of the entries. If `last` is
    /// greater than the consumer group's last delivered id, it replaces that id (LASTID).
    Claim { consumer: Bytes, ids: Vec<EntryId>, claim: Claim, last: EntryId } = 9,
    /// Assigns up to `count` pending entries to another consumer, starting at the id `from`.
    /// Returns an `Array` of the id to continue from (0-0 at the end), an `Array` of the entries,
    /// and an `Array` of the ids of deleted entries, which are no longer pending.
    ClaimAll { consumer: Bytes, from: EntryId, count: u32, claim: Claim } = 10,
}

impl ConsumerGroupWrite {
    /// Returns the consumer that the write names, if any.
    fn consumer(&self) -> Option<&Bytes> {
        match self {
            ConsumerGroupWrite::CreateConsumer { consumer }
            | ConsumerGroupWrite::DeleteConsumer { consumer }
            | ConsumerGroupWrite::Deliver { consumer, .. }
            | ConsumerGroupWrite::ClaimAndDeliver { consumer, .. }
            | ConsumerGroupWrite::Redeliver { consumer, .. }
            | ConsumerGroupWrite::Claim { consumer, .. }
            | ConsumerGroupWrite::ClaimAll { consumer, .. } => Some(consumer),
            ConsumerGroupWrite::Create { .. }
            | ConsumerGroupWrite::Set { .. }
            | ConsumerGroupWrite::SetEntriesRead { .. }
            | ConsumerGroupWrite::Delete
            | ConsumerGroupWrite::Acknowledge { .. } => None,
        }
    }
}
