//! Writes of consumer groups.

use bytes::Bytes;

use super::{Claim, EntryId, ID_BYTES, StartPosition, put_ids, take_ids};
use crate::codec::{Decoder, Malformed, put_bytes, put_varint};

/// A write of a consumer group. Consumers are created when they first ask for entries.
///
/// Each entry in a reply is an `Array` of its id (`Bytes`) and an `Array` of its fields and values in turn, or `Nil` if the
/// entry was deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConsumerGroupWrite {
    /// Creates the group. Returns `Ok`.
    Create {
        /// Where it begins to read.
        since: StartPosition,
        /// Create an empty stream if there is none (MKSTREAM).
        create: bool,
    },
    /// Changes the position of the group. Returns `Ok`.
    Set {
        /// Where it continues to read.
        since: StartPosition,
    },
    /// Sets how many entries the group is said to have read at its position (ENTRIESREAD). Returns `Ok`.
    SetEntriesRead {
        /// The number; at most that of the entries that were ever added counts.
        count: u64,
    },
    /// Removes the group. Returns `Int`: 1, or 0 if there was none.
    Delete,
    /// Creates a consumer. Returns `Int`: 1, or 0 if it exists.
    CreateConsumer {
        /// Its name.
        consumer: Bytes,
    },
    /// Removes a consumer with its pending entries. Returns `Int`: how many it had.
    DeleteConsumer {
        /// Its name.
        consumer: Bytes,
    },
    /// Delivers new entries to a consumer. Returns an `Array` of them; `Nil` if there are none.
    Deliver {
        /// The name of the consumer.
        consumer: Bytes,
        /// The most entries; 0: as many as fit into a reply of moderate size.
        count: u32,
        /// Acknowledge them at once (NOACK).
        acknowledged: bool,
    },
    /// As `Deliver`, but first claims idle entries, the longest idle first. Each entry has two more `Int`: for how many
    /// milliseconds it was idle, and how often it was delivered before.
    ClaimAndDeliver {
        /// The name of the consumer.
        consumer: Bytes,
        /// The most entries of both kinds together, as in `Deliver`.
        count: u32,
        /// Acknowledge the new entries at once (NOACK).
        acknowledged: bool,
        /// Claim entries that were delivered at least this many milliseconds ago.
        idle_ms: u64,
    },
    /// Delivers the pending entries of a consumer again. Returns an `Array` of them.
    Redeliver {
        /// The name of the consumer.
        consumer: Bytes,
        /// The id before the first entry.
        after: EntryId,
        /// The most entries; 0: as many as fit into a reply of moderate size.
        count: u32,
    },
    /// Acknowledges entries. Returns `Int`: how many of them were pending.
    Acknowledge {
        /// Their ids.
        ids: Vec<EntryId>,
    },
    /// Assigns pending entries to another consumer. Returns an `Array` of them.
    Claim {
        /// The name of the consumer.
        consumer: Bytes,
        /// The ids of the entries.
        ids: Vec<EntryId>,
        /// The options.
        claim: Claim,
        /// Sets the last delivered id of the group, if this is greater (LASTID).
        last: EntryId,
    },
    /// Assigns any pending entries to another consumer. Returns an `Array` of the id to continue with (0-0 at the end), an `Array` of the
    /// entries, and an `Array` of the ids of deleted entries, which are not pending any more.
    ClaimAll {
        /// The name of the consumer.
        consumer: Bytes,
        /// The first id to examine.
        from: EntryId,
        /// The most entries to return.
        count: u32,
        /// The options.
        claim: Claim,
    },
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

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        let number = match self {
            ConsumerGroupWrite::Create { .. } => 1,
            ConsumerGroupWrite::Set { .. } => 2,
            ConsumerGroupWrite::Delete => 3,
            ConsumerGroupWrite::CreateConsumer { .. } => 4,
            ConsumerGroupWrite::DeleteConsumer { .. } => 5,
            ConsumerGroupWrite::Deliver { .. } => 6,
            ConsumerGroupWrite::Redeliver { .. } => 7,
            ConsumerGroupWrite::Acknowledge { .. } => 8,
            ConsumerGroupWrite::Claim { .. } => 9,
            ConsumerGroupWrite::ClaimAll { .. } => 10,
            ConsumerGroupWrite::SetEntriesRead { .. } => 11,
            ConsumerGroupWrite::ClaimAndDeliver { .. } => 12,
        };
        out.push(number);
        self.consumer().into_iter().for_each(|consumer| put_bytes(out, consumer));
        match self {
            ConsumerGroupWrite::Create { since, create } => {
                since.put(out);
                out.push(u8::from(*create));
            }
            ConsumerGroupWrite::Set { since } => since.put(out),
            ConsumerGroupWrite::SetEntriesRead { count } => put_varint(out, *count),
            ConsumerGroupWrite::Delete
            | ConsumerGroupWrite::CreateConsumer { .. }
            | ConsumerGroupWrite::DeleteConsumer { .. } => {}
            ConsumerGroupWrite::Deliver { count, acknowledged, .. } => {
                put_varint(out, u64::from(*count));
                out.push(u8::from(*acknowledged));
            }
            ConsumerGroupWrite::ClaimAndDeliver { count, acknowledged, idle_ms, .. } => {
                put_varint(out, u64::from(*count));
                out.push(u8::from(*acknowledged));
                put_varint(out, *idle_ms);
            }
            ConsumerGroupWrite::Redeliver { after, count, .. } => {
                after.put(out);
                put_varint(out, u64::from(*count));
            }
            ConsumerGroupWrite::Acknowledge { ids } => put_ids(out, ids),
            ConsumerGroupWrite::Claim { ids, claim, last, .. } => {
                put_ids(out, ids);
                claim.put(out);
                last.put(out);
            }
            ConsumerGroupWrite::ClaimAll { from, count, claim, .. } => {
                from.put(out);
                put_varint(out, u64::from(*count));
                claim.put(out);
            }
        }
    }

    pub(super) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("write of a group");
        Ok(match input.byte()? {
            1 => ConsumerGroupWrite::Create {
                since: StartPosition::take(input)?,
                create: input.flag()?,
            },
            2 => ConsumerGroupWrite::Set { since: StartPosition::take(input)? },
            3 => ConsumerGroupWrite::Delete,
            4 => ConsumerGroupWrite::CreateConsumer { consumer: input.bytes()? },
            5 => ConsumerGroupWrite::DeleteConsumer { consumer: input.bytes()? },
            6 => {
                let (consumer, count) = (input.bytes()?, input.small()?);
                ConsumerGroupWrite::Deliver { consumer, count, acknowledged: input.flag()? }
            }
            7 => {
                let (consumer, after) = (input.bytes()?, EntryId::take(input)?);
                ConsumerGroupWrite::Redeliver { consumer, after, count: input.small()? }
            }
            8 => ConsumerGroupWrite::Acknowledge { ids: take_ids(input)? },
            9 => {
                let (consumer, ids) = (input.bytes()?, take_ids(input)?);
                let claim = Claim::take(input)?;
                ConsumerGroupWrite::Claim { consumer, ids, claim, last: EntryId::take(input)? }
            }
            10 => {
                let (consumer, from) = (input.bytes()?, EntryId::take(input)?);
                let count = input.small()?;
                ConsumerGroupWrite::ClaimAll { consumer, from, count, claim: Claim::take(input)? }
            }
            11 => ConsumerGroupWrite::SetEntriesRead { count: input.varint()? },
            12 => {
                let (consumer, count) = (input.bytes()?, input.small()?);
                let (acknowledged, idle_ms) = (input.flag()?, input.varint()?);
                ConsumerGroupWrite::ClaimAndDeliver { consumer, count, acknowledged, idle_ms }
            }
            _ => return Err(error),
        })
    }

    pub(super) fn size_hint(&self) -> usize {
        let ids = match self {
            ConsumerGroupWrite::Acknowledge { ids } | ConsumerGroupWrite::Claim { ids, .. } => {
                ids.len()
            }
            _ => 0,
        };
        self.consumer().map_or(0, Bytes::len) + ids * ID_BYTES
    }
}
