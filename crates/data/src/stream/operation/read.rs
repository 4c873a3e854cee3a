//! The read operations on streams.

use bytes::Bytes;

use super::EntryId;
use crate::codec::wire;
use crate::refusal::{Refusal, check_key};

/// A read operation on a stream. A missing stream is treated as empty.
///
/// With `with_keys`, each [`StreamEntry`](crate::operation::StreamEntry) in the reply includes its
/// key.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamRead {
    /// Returns `Int`: the number of entries.
    Length = 1,
    /// Returns `Bytes`: the last id that was assigned.
    Last = 2,
    /// Returns an `Array` of the entries with `from <= id <= to`, limited to `count` if given, and
    /// in descending order if `reversed` is set. The read is rejected if the reply would be too
    /// large.
    Range { from: EntryId, to: EntryId, count: Option<u32>, reversed: bool, with_keys: bool } =
        3 | 15,
    /// Returns an `Array` of the entries after an id. It contains as many entries as fit in a
    /// moderately sized reply, limited to `count` unless `count` is 0.
    After { id: EntryId, count: u32, with_keys: bool } = 4 | 16,
    /// Like [`StreamRead::After`], but leaves batches compressed. In place of an entry, the reply
    /// can contain an `Array` of an id, the number of entries to skip (`Int`) and the frame of a
    /// [`Batch`](flin_batch::Batch). The id belongs to the first entry that is not skipped. The
    /// reply can contain more than `count` entries.
    Batches { id: EntryId, count: u32, with_keys: bool } = 12 | 17,
    /// Returns `Int`: the number of entries after an id.
    Behind { id: EntryId } = 11,
    /// Returns an `Array` of two `Int`s: the number of entries after an id, and the timestamp in
    /// the first such entry's id (0 if there is none).
    Lag { id: EntryId } = 13,
    /// Returns a [`StreamSummary`](crate::operation::StreamSummary), or `Nil` if the stream does
    /// not exist.
    Summary = 10,
    /// Returns an `Array` of the fields in [`StreamRead::INFO`].
    Info = 5,
    /// Returns an `Array` of consumer groups, ordered by name. Each group is an `Array` of the
    /// fields in [`StreamRead::GROUP`].
    Groups = 6,
    /// Returns an `Array` of consumers, ordered by name. Each consumer is an `Array` of the fields
    /// in [`StreamRead::CONSUMER`].
    Consumers { group: Bytes } = 7,
    /// Returns an `Array` of a consumer group's pending entry count (`Int`), its first and last
    /// pending ids, and an `Array` of the consumers that have pending entries. Each consumer is an
    /// `Array` of its name and its pending entry count as text.
    Pending { group: Bytes } = 8,
    /// Returns `Int`: the longest idle time of any claimable entry, in milliseconds. Returns `Nil`
    /// if there is no such entry.
    LongestIdle { group: Bytes } = 14,
    /// Returns an `Array` of pending entries, each an `Array` of its id, its consumer, the
    /// milliseconds since it was delivered and the number of deliveries.
    PendingRange {
        group: Bytes,
        /// The name of the consumer, or `None` for all consumers.
        consumer: Option<Bytes>,
        /// The first id in the range.
        from: EntryId,
        /// The last id in the range.
        to: EntryId,
        /// The maximum number of entries.
        count: u32,
        /// The minimum time since an entry was last delivered, in milliseconds.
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

    /// The fields that describe a consumer group.
    pub const GROUP: &'static [&'static str] =
        &["name", "consumers", "pending", "last-delivered-id", "entries-read", "lag"];

    /// The fields that describe a consumer.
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
