//! Writes of consumer groups.

use bytes::Bytes;

use super::{Claim, EntryId, StartPosition};
use crate::codec::wire;

/// A write of a consumer group. Consumers are created when they first ask for entries.
///
/// Each entry in a reply is an `Array` of its id (`Bytes`) and an `Array` of its fields and values in turn, or `Nil` if the
/// entry was deleted.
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
    pub(super) fn consumer(&self) -> Option<&Bytes> {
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
