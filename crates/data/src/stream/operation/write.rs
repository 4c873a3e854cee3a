//! Writes of streams and of their consumer groups.

use bytes::Bytes;
use flin_batch::Batch;

use super::{Claim, EntryId, NewEntryId, StartPosition, Trim};
use crate::codec::wire;
use crate::refusal::{Refusal, check_key, check_name, check_value};

/// The names of a stream's limits: the number of entries, their age in milliseconds, their size in
/// bytes, and 1 if only the last entry of each key is kept. 0 is no limit. The oldest entries
/// beyond a limit are removed, those beyond the number in steps of up to a tenth.
pub const STREAM_LIMITS: [&str; 4] = ["max-length", "retention-ms", "max-bytes", "compact"];

/// An idempotent producer: an append that it repeats is done once.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Producer {
    /// Its name.
    pub name: Bytes,
    /// The sequence number of the append: greater than all before, or the same if the append is
    /// repeated.
    pub sequence: u64,
}

/// A write of a stream, which is created with its first entry and stays when its last one is
/// removed.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamWrite {
    /// Adds an entry with fields and values in turn, and then trims the stream. Returns `Bytes`,
    /// its id; `Nil` if there is no stream and `if_present` forbids to create one.
    Add { id: NewEntryId, fields: Vec<Bytes>, trim: Option<Trim>, if_present: bool } = 1,
    /// Adds entries. Returns an `Array` of `Bytes`, their ids; `Nil` if the producer repeats its
    /// last append, which adds nothing.
    Append {
        /// The key of each, which may be empty, and its fields and values in turn.
        entries: Vec<(Bytes, Vec<Bytes>)>,
        /// The producer, if it may repeat the append.
        producer: Option<Producer>,
        /// Only if the stream exists.
        if_present: bool,
    } = 5,
    /// Adds the entries of a batch, which stay compressed. Returns an `Array` of `Bytes`, the first
    /// and the last id; the ids between them are consecutive. The other fields and `Nil` are as for
    /// [`StreamWrite::Append`].
    AppendBatch { batch: Batch, producer: Option<Producer>, if_present: bool } = 7,
    /// Sets the given limits, and creates the stream if there is none. Returns `Ok`.
    Limit([Option<u64>; STREAM_LIMITS.len()]) = 6,
    /// Removes the oldest entries. Returns `Int`: how many.
    Trim(Trim) = 2,
    /// Removes entries. Returns `Int`: how many existed.
    Delete { ids: Vec<EntryId> } = 3,
    /// Sets the id after which new entries follow. Returns `Ok`.
    SetLastId {
        /// The id, which no entry may exceed.
        id: EntryId,
        /// The number of entries that were ever added; `None` keeps it.
        added: Option<u64>,
        /// The greatest id that was deleted; 0-0 keeps it.
        deleted: EntryId,
    } = 8,
    /// A write of the consumer group `name`, which defines the reply.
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

    /// Whether waiting clients may find something now.
    pub(crate) fn fills(&self) -> bool {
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

/// A write of a consumer group. Consumers are created when they first ask for entries.
///
/// Each entry in a reply is an `Array` of its id (`Bytes`) and an `Array` of its fields and values
/// in turn, or `Nil` if the entry was deleted.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConsumerGroupWrite {
    /// Creates the group, which begins to read at `since`. With `create` it also creates an empty
    /// stream if there is none (MKSTREAM). Returns `Ok`.
    Create { since: StartPosition, create: bool } = 1,
    /// Changes the position of the group. Returns `Ok`.
    Set { since: StartPosition } = 2,
    /// Sets how many entries the group is said to have read at its position (ENTRIESREAD), at most
    /// as many as were ever added. Returns `Ok`.
    SetEntriesRead { count: u64 } = 11,
    /// Removes the group. Returns `Int`: 1, or 0 if there was none.
    Delete = 3,
    /// Creates a consumer. Returns `Int`: 1, or 0 if it exists.
    CreateConsumer { consumer: Bytes } = 4,
    /// Removes a consumer with its pending entries. Returns `Int`: how many it had.
    DeleteConsumer { consumer: Bytes } = 5,
    /// Delivers at most `count` new entries to a consumer; 0: as many as fit into a reply of
    /// moderate size. They may be `acknowledged` at once (NOACK). Returns an `Array` of them; `Nil`
    /// if there are none.
    Deliver { consumer: Bytes, count: u32, acknowledged: bool } = 6,
    /// As `Deliver`, but first claims entries that were delivered at least `idle_ms` ago, the
    /// longest idle first. `count` covers both kinds, and `acknowledged` only the new entries. Each
    /// entry has two more `Int`: for how many milliseconds it was idle, and how often it was
    /// delivered before.
    ClaimAndDeliver { consumer: Bytes, count: u32, acknowledged: bool, idle_ms: u64 } = 12,
    /// Delivers the pending entries of a consumer that follow the id `after` again, with `count` as
    /// in `Deliver`. Returns an `Array` of them.
    Redeliver { consumer: Bytes, after: EntryId, count: u32 } = 7,
    /// Acknowledges entries. Returns `Int`: how many of them were pending.
    Acknowledge { ids: Vec<EntryId> } = 8,
    /// Assigns pending entries to another consumer. Returns an `Array` of them. `last` becomes the
    /// last delivered id of the group, if it is greater (LASTID).
    Claim { consumer: Bytes, ids: Vec<EntryId>, claim: Claim, last: EntryId } = 9,
    /// Assigns at most `count` pending entries from the id `from` on to another consumer. Returns
    /// an `Array` of the id to continue with (0-0 at the end), an `Array` of the entries, and an
    /// `Array` of the ids of deleted entries, which are not pending any more.
    ClaimAll { consumer: Bytes, from: EntryId, count: u32, claim: Claim } = 10,
}

impl ConsumerGroupWrite {
    /// The consumer, if the write names one.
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
