//! Reads of streams.

use bytes::Bytes;

use super::{EntryId, put_optional_number};
use crate::codec::{Decoder, Malformed, put_bytes, put_optional, put_varint};
use crate::refusal::{Refusal, check_key};

/// A read of a stream. A missing stream is read as an empty one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamRead {
    /// Returns `Int`: the number of entries.
    Length,
    /// Returns `Bytes`: the last id that was given.
    Last,
    /// Returns an `Array` of the entries with `from <= id <= to`.
    Range {
        /// The first id.
        from: EntryId,
        /// The last id.
        to: EntryId,
        /// The most entries; `None`: all of them. A reply that is too large is refused.
        count: Option<u32>,
        /// In descending order.
        reversed: bool,
    },
    /// Returns an `Array` of the entries after an id, as many as fit into a reply of moderate size.
    After {
        /// The id before the first entry.
        id: EntryId,
        /// The most entries; 0: any number.
        count: u32,
    },
    /// As [`StreamRead::After`], but batches stay compressed: in place of an entry there can be an `Array` of an id, the number of
    /// entries to skip (`Int`) and the frame of a [`Batch`](flin_batch::Batch). The id is that of the first entry after the skipped
    /// ones. The reply can have more entries than `count`.
    Batches {
        /// The id before the first entry.
        id: EntryId,
        /// About the most entries; 0: any number.
        count: u32,
    },
    /// Returns `Int`: the number of entries after an id.
    Behind {
        /// The id.
        id: EntryId,
    },
    /// Returns an `Array` of `Int`: the number of entries after an id, and the time in the id of the first of them, or 0.
    Lag {
        /// The id.
        id: EntryId,
    },
    /// Returns an `Array` of the fields in [`StreamRead::SUMMARY`] and the [limits](super::STREAM_LIMITS); `Nil` if there is no stream.
    Summary,
    /// Returns an `Array` of the fields in [`StreamRead::INFO`].
    Info,
    /// Returns an `Array` of groups by name, each an `Array` of the fields in [`StreamRead::GROUP`].
    Groups,
    /// Returns an `Array` of consumers by name, each an `Array` of the fields in [`StreamRead::CONSUMER`].
    Consumers {
        /// The name of their group.
        group: Bytes,
    },
    /// Returns an `Array` of the number of pending entries of a group (`Int`), the first and the last id of them, and an `Array` of the
    /// consumers that have any, each an `Array` of its name and the number as text.
    Pending {
        /// The name of the group.
        group: Bytes,
    },
    /// Returns `Int`: the longest time in milliseconds for which an entry that can be claimed has been idle; `Nil` if there is none.
    LongestIdle {
        /// The name of the group.
        group: Bytes,
    },
    /// Returns an `Array` of pending entries, each an `Array` of its id, its consumer, the milliseconds since it was delivered
    /// and the number of deliveries.
    PendingRange {
        /// The name of the group.
        group: Bytes,
        /// The name of the consumer; `None`: any.
        consumer: Option<Bytes>,
        /// The first id.
        from: EntryId,
        /// The last id.
        to: EntryId,
        /// The most entries.
        count: u32,
        /// Only entries that were delivered at least this many milliseconds ago.
        idle_ms: u64,
    },
}

impl StreamRead {
    /// The fields of [`StreamRead::Summary`].
    pub const SUMMARY: &'static [&'static str] = &["length", "bytes", "last-id"];

    /// The fields of [`StreamRead::Info`].
    pub const INFO: &'static [&'static str] = &[
        "length",
        "radix-tree-keys",
        "radix-tree-nodes",
        "last-generated-id",
        "max-deleted-entry-id",
        "entries-added",
        "recorded-first-entry-id",
        "groups",
        "first-entry",
        "last-entry",
    ];

    /// The fields of a group.
    pub const GROUP: &'static [&'static str] =
        &["name", "consumers", "pending", "last-delivered-id", "entries-read", "lag"];

    /// The fields of a consumer.
    pub const CONSUMER: &'static [&'static str] = &["name", "pending", "idle"];

    pub(crate) fn check(&self) -> Result<(), Refusal> {
        match self {
            StreamRead::Consumers { group }
            | StreamRead::Pending { group }
            | StreamRead::LongestIdle { group } => check_key(group),
            StreamRead::PendingRange { group, consumer, .. } => {
                consumer.iter().chain([group]).try_for_each(check_key)
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        match self {
            StreamRead::Length => out.push(1),
            StreamRead::Last => out.push(2),
            StreamRead::Range { from, to, count, reversed } => {
                out.push(3);
                from.put(out);
                to.put(out);
                put_optional_number(out, count.map(u64::from));
                out.push(u8::from(*reversed));
            }
            StreamRead::After { id, count } => {
                out.push(4);
                id.put(out);
                put_varint(out, u64::from(*count));
            }
            StreamRead::Info => out.push(5),
            StreamRead::Groups => out.push(6),
            StreamRead::Consumers { group } => {
                out.push(7);
                put_bytes(out, group);
            }
            StreamRead::Pending { group } => {
                out.push(8);
                put_bytes(out, group);
            }
            StreamRead::PendingRange { group, consumer, from, to, count, idle_ms } => {
                out.push(9);
                put_bytes(out, group);
                put_optional(out, consumer.as_ref());
                from.put(out);
                to.put(out);
                put_varint(out, u64::from(*count));
                put_varint(out, *idle_ms);
            }
            StreamRead::Batches { id, count } => {
                out.push(12);
                id.put(out);
                put_varint(out, u64::from(*count));
            }
            StreamRead::Lag { id } => {
                out.push(13);
                id.put(out);
            }
            StreamRead::LongestIdle { group } => {
                out.push(14);
                put_bytes(out, group);
            }
            StreamRead::Summary => out.push(10),
            StreamRead::Behind { id } => {
                out.push(11);
                id.put(out);
            }
        }
    }

    pub(crate) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("read of a stream");
        Ok(match input.byte()? {
            1 => StreamRead::Length,
            2 => StreamRead::Last,
            3 => {
                let (from, to) = (EntryId::take(input)?, EntryId::take(input)?);
                let count = if input.flag()? { Some(input.small()?) } else { None };
                StreamRead::Range { from, to, count, reversed: input.flag()? }
            }
            4 => StreamRead::After { id: EntryId::take(input)?, count: input.small()? },
            5 => StreamRead::Info,
            6 => StreamRead::Groups,
            7 => StreamRead::Consumers { group: input.bytes()? },
            8 => StreamRead::Pending { group: input.bytes()? },
            9 => {
                let (group, consumer) = (input.bytes()?, input.optional()?);
                let (from, to) = (EntryId::take(input)?, EntryId::take(input)?);
                let (count, idle_ms) = (input.small()?, input.varint()?);
                StreamRead::PendingRange { group, consumer, from, to, count, idle_ms }
            }
            10 => StreamRead::Summary,
            11 => StreamRead::Behind { id: EntryId::take(input)? },
            12 => StreamRead::Batches { id: EntryId::take(input)?, count: input.small()? },
            13 => StreamRead::Lag { id: EntryId::take(input)? },
            14 => StreamRead::LongestIdle { group: input.bytes()? },
            _ => return Err(error),
        })
    }

    pub(crate) fn size_hint(&self) -> usize {
        40 + match self {
            StreamRead::Consumers { group }
            | StreamRead::Pending { group }
            | StreamRead::LongestIdle { group } => group.len(),
            StreamRead::PendingRange { group, consumer, .. } => {
                group.len() + consumer.as_ref().map_or(0, Bytes::len)
            }
            _ => 0,
        }
    }
}
