//! Reads of streams.

use bytes::Bytes;

use super::EntryId;
use crate::codec::wire;
use crate::refusal::{Refusal, check_key};

/// A read of a stream. A missing stream is read as an empty one.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamRead {
    /// Returns `Int`: the number of entries.
    Length = 1,
    /// Returns `Bytes`: the last id that was given.
    Last = 2,
    /// Returns an `Array` of the entries with `from <= id <= to`: at most `count` or else all, in
    /// descending order if `reversed`. A reply that is too large is refused.
    Range { from: EntryId, to: EntryId, count: Option<u32>, reversed: bool } = 3,
    /// Returns an `Array` of the entries after an id, as many as fit into a reply of moderate size,
    /// and at most `count` unless that is 0.
    After { id: EntryId, count: u32 } = 4,
    /// As [`StreamRead::After`], but batches stay compressed: in place of an entry there can be an
    /// `Array` of an id, the number of entries to skip (`Int`) and the frame of a
    /// [`Batch`](flin_batch::Batch). The id is that of the first entry after the skipped ones. The
    /// reply can have more entries than `count`.
    Batches { id: EntryId, count: u32 } = 12,
    /// Returns `Int`: the number of entries after an id.
    Behind { id: EntryId } = 11,
    /// Returns an `Array` of `Int`: the number of entries after an id, and the time in the id of
    /// the first of them, or 0.
    Lag { id: EntryId } = 13,
    /// Returns a [`StreamSummary`](crate::operation::StreamSummary); `Nil` if there is no stream.
    Summary = 10,
    /// Returns an `Array` of the fields in [`StreamRead::INFO`].
    Info = 5,
    /// Returns an `Array` of groups by name, each an `Array` of the fields in
    /// [`StreamRead::GROUP`].
    Groups = 6,
    /// Returns an `Array` of consumers by name, each an `Array` of the fields in
    /// [`StreamRead::CONSUMER`].
    Consumers { group: Bytes } = 7,
    /// Returns an `Array` of the number of pending entries of a group (`Int`), the first and the
    /// last id of them, and an `Array` of the consumers that have any, each an `Array` of its name
    /// and the number as text.
    Pending { group: Bytes } = 8,
    /// Returns `Int`: the longest time in milliseconds for which an entry that can be claimed has
    /// been idle; `Nil` if there is none.
    LongestIdle { group: Bytes } = 14,
    /// Returns an `Array` of pending entries, each an `Array` of its id, its consumer, the
    /// milliseconds since it was delivered and the number of deliveries.
    PendingRange {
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
    } = 9,
}

impl StreamRead {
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
}
