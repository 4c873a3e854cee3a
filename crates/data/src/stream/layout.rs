//! Defines how a stream is stored as metadata and elements.
//!
//! ```text
//! C group consumer     -> a consumer: when it was last seen, how many entries it has pending
//! E id                 -> an entry: its number, fields, values and key; or a batch,
//!                         under the id of its last entry
//! G name               -> a group: the last delivered id, how many consumers and
//!                         pending entries it has
//! H                    -> how many new producers may be added before old ones are evicted
//! I name               -> a producer: its last sequence number, and when it was sent
//! J id                 -> the key of an entry, if it is the last one with that key
//!                         in a compacted stream
//! K key                -> the id of that entry
//! P group id           -> a pending entry: when and how often it was delivered, and to whom
//! Q group consumer id  -> nothing: an index of the pending entries by consumer
//! ```
//!
//! A name is prefixed with its length if anything follows it. Trimmed entries leave tombstones
//! behind. To skip them, the metadata stores the smallest id that can still exist, and scans start
//! there.

use bytes::{BufMut, Bytes};

use crate::codec::{Decoder, Encoder, Malformed, Wire, wire};
use crate::collection::{Elements, map_range};
use crate::keys::prefix_end;
use crate::stream::operation::{EntryId, STREAM_LIMITS};
use flin_storage::engine::Result;

const LENGTH_BYTES: usize = 3;
const ID_BYTES: usize = 16;

/// The state that a stream stores in its record, after the extent. Its encoding is never empty, so
/// a stream without entries still exists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct StreamState {
    /// The last id that was assigned.
    pub last: EntryId,
    /// The greatest id that was deleted by XDEL.
    pub deleted: EntryId,
    /// A lower bound on the ids of the entries.
    pub first: EntryId,
    /// The number of entries ever added, which is also the number of the last entry.
    pub added: u64,
    /// The current number of entries.
    pub entries: u64,
    /// The size of the entries in bytes.
    pub bytes: u64,
    pub groups: u64,
    /// The number of distinct compaction keys, if the stream is compacted.
    pub keys: u64,
    /// The values of [`STREAM_LIMITS`].
    pub limits: [u64; STREAM_LIMITS.len()],
    /// The id of the last entry that is stored in a batch. All later entries are stored
    /// individually.
    pub last_batched: EntryId,
    /// The adjustment that XSETID has made to the client-visible count of added entries. The
    /// entries themselves keep their numbers.
    pub added_offset: i64,
    /// The next time at which the stream's limits may remove an entry. It is only set at feature
    /// level 4 and above.
    pub timer_ms: Option<u64>,
}

/// A consumer group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ConsumerGroupState {
    /// The last delivered id.
    pub last: EntryId,
    pub consumers: u64,
    pub pending: u64,
    /// The adjustment that ENTRIESREAD has made to the client-visible count of read entries. It is
    /// 0 below feature level 3.
    pub read_offset: i64,
    /// A lower bound on the ids of the pending entries, which lets searches skip the tombstones of
    /// acknowledged entries. Only log entries of feature level 3 or higher raise it above 0-0.
    pub first_pending: EntryId,
    /// The number of entries that have stopped being pending since `first_pending` was set. It is 0
    /// below feature level 3.
    pub tombstones: u64,
}

#[wire]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Consumer {
    /// The time at which the consumer last requested entries.
    pub seen_ms: u64,
    pub pending: u64,
}

/// An idempotent producer.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ProducerState {
    /// The highest sequence number that the producer has sent.
    pub sequence: u64,
    /// The time at which the producer sent that sequence number.
    pub seen_ms: u64,
}

/// An entry that has been delivered but not acknowledged.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Pending {
    pub delivered_ms: u64,
    pub deliveries: u64,
    pub consumer: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    /// The entry's position among all entries ever added, starting at 1.
    pub number: u64,
    /// Alternating field names and values.
    pub fields: Vec<Bytes>,
    /// The key under which the entry was published. It is empty if the entry has no key, or was
    /// stored individually below feature level 5.
    pub key: Bytes,
}

impl StreamState {
    /// Returns the client-visible number of entries ever added.
    pub fn reported_added_count(&self) -> u64 {
        self.added.saturating_add_signed(self.added_offset)
    }

    /// Returns the earliest time at which an entry can exceed the retention period.
    pub fn end_of_retention(&self) -> Option<u64> {
        let [_, ms, ..] = self.limits;
        (ms > 0 && self.entries > 0).then(|| self.first.ms.saturating_add(ms).saturating_add(1))
    }

    /// Returns whether the stream only keeps the latest entry for each key.
    pub fn is_compacted(&self) -> bool {
        let [.., compact] = self.limits;
        compact > 0
    }
}

impl Wire for StreamState {
    fn put(&self, out: &mut impl Encoder) {
        [self.last, self.deleted, self.first].put(out);
        [self.added, self.entries, self.bytes, self.groups, self.keys].put(out);
        self.limits.put(out);

        // Streams without batches keep the encoding that predates batches.
        let has_offset = self.added_offset != 0 || self.timer_ms.is_some();
        if self.last_batched != EntryId::default() || has_offset {
            self.last_batched.put(out);
        }
        if has_offset {
            self.added_offset.put(out);
        }
        self.timer_ms.iter().for_each(|ms| ms.put(out));
    }

    fn take(input: &mut Decoder) -> std::result::Result<Self, Malformed> {
        let mut state = StreamState::default();
        [state.last, state.deleted, state.first] = input.take()?;
        [state.added, state.entries, state.bytes, state.groups, state.keys] = input.take()?;
        state.limits = input.take()?;
        state.last_batched = input.take_unless_at_end()?.unwrap_or_default();
        state.added_offset = input.take_unless_at_end()?.unwrap_or_default();
        state.timer_ms = input.take_unless_at_end()?;
        Ok(state)
    }
}

impl ConsumerGroupState {
    /// Returns the first `count` pending ids starting at `from`, either for all consumers or for a
    /// single `consumer`. `name` is the consumer group's name.
    pub fn pending_ids(
        &self,
        stream: &dyn Elements,
        (name, consumer): (&[u8], Option<&[u8]>),
        from: EntryId,
        count: usize,
    ) -> Result<Vec<EntryId>> {
        let from = from.max(self.first_pending);
        let element = match consumer {
            None => pending(name, from),
            Some(consumer) => consumer_pending_element(name, consumer, from),
        };
        let to = prefix_end(&element[..element.len() - ID_BYTES]);
        let count = count.min(self.pending as usize);
        map_range(stream, (&element, to.as_deref()), count, |element, _| id_of(element))
    }
}

impl Wire for ConsumerGroupState {
    fn put(&self, out: &mut impl Encoder) {
        (self.last, self.consumers, self.pending).put(out);

        let has_first = self.first_pending != EntryId::default() || self.tombstones != 0;
        if self.read_offset != 0 || has_first {
            self.read_offset.put(out);
        }
        if has_first {
            (self.first_pending, self.tombstones).put(out);
        }
    }

    fn take(input: &mut Decoder) -> std::result::Result<Self, Malformed> {
        let (last, consumers, pending) = input.take()?;
        let read_offset = input.take_unless_at_end()?.unwrap_or_default();
        let (first_pending, tombstones) = input.take_unless_at_end()?.unwrap_or_default();
        Ok(ConsumerGroupState { last, consumers, pending, read_offset, first_pending, tombstones })
    }
}

/// A builder for element keys.
struct ElementBuilder(Vec<u8>);

impl ElementBuilder {
    fn new(space: u8) -> Self {
        // Reserve enough space for a typical name and an id.
        let mut bytes = Vec::with_capacity(64);
        bytes.push(space);
        ElementBuilder(bytes)
    }

    fn name(mut self, name: &[u8]) -> Self {
        self.0.put_uint(name.len() as u64, LENGTH_BYTES);
        self.0.put_slice(name);
        self
    }

    fn id(mut self, id: EntryId) -> Bytes {
        self.0.put_u64(id.ms);
        self.0.put_u64(id.sequence);
        self.finish()
    }

    fn finish(self) -> Bytes {
        Bytes::from(self.0)
    }
}

pub(super) fn entry(id: EntryId) -> Bytes {
    ElementBuilder::new(b'E').id(id)
}

/// The element that counts down the new producers until the next eviction.
pub(super) const PRODUCER_ALLOWANCE: &[u8] = b"H";

pub(super) fn producer(name: &[u8]) -> Bytes {
    Bytes::from([b"I", name].concat())
}

pub(super) fn compaction_key_element(id: EntryId) -> Bytes {
    ElementBuilder::new(b'J').id(id)
}

pub(super) fn latest_entry_element(key: &[u8]) -> Bytes {
    Bytes::from([b"K", key].concat())
}

/// The common prefix of all consumer group elements.
pub(super) const GROUPS: &[u8] = b"G";

pub(super) fn group(name: &[u8]) -> Bytes {
    Bytes::from([GROUPS, name].concat())
}

/// Returns the common prefix of the consumer elements of `group`.
pub(super) fn consumers(group: &[u8]) -> Bytes {
    ElementBuilder::new(b'C').name(group).finish()
}

pub(super) fn consumer(group: &[u8], name: &[u8]) -> Bytes {
    Bytes::from([&consumers(group), name].concat())
}

pub(super) fn pending(group: &[u8], id: EntryId) -> Bytes {
    ElementBuilder::new(b'P').name(group).id(id)
}

pub(super) fn consumer_pending_element(group: &[u8], consumer: &[u8], id: EntryId) -> Bytes {
    ElementBuilder::new(b'Q').name(group).name(consumer).id(id)
}

/// Returns the prefixes of a consumer group's pending entries, and of their index by consumer.
pub(super) fn pending_prefixes(group: &[u8]) -> [Bytes; 2] {
    [b'P', b'Q'].map(|tag| ElementBuilder::new(tag).name(group).finish())
}

/// Returns the entry id at the end of an element.
pub(super) fn id_of(element: &[u8]) -> EntryId {
    let half = |bytes: &[u8]| bytes.last_chunk::<8>().map_or(0, |half| u64::from_be_bytes(*half));
    let (ms, sequence) = element.split_at(element.len().saturating_sub(ID_BYTES / 2));
    EntryId { ms: half(ms), sequence: half(sequence) }
}
