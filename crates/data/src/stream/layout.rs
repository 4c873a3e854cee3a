//! The metadata and the elements of a stream.
//!
//! ```text
//! C group consumer     -> a consumer: when it was last seen, how many entries it has pending
//! E id                 -> an entry: its number, fields and values; or a batch, under the id of its last entry
//! G name               -> a group: the last delivered id, how many consumers and pending entries it has
//! I name               -> a producer: its last sequence number, and when it was sent
//! J id                 -> the key of an entry, if it is the last one with that key in a compacted stream
//! K key                -> the id of that entry
//! P group id           -> a pending entry: when and how often it was delivered, and to whom
//! Q group consumer id  -> nothing: an index of the pending entries by consumer
//! ```
//!
//! A name that is followed by something else is preceded by its length. Trimmed entries leave
//! tombstones behind, so the metadata have the smallest id that can still be there, and no scan
//! begins before it.

use bytes::{BufMut, Bytes};

use crate::codec::{Decoder, Encoder, Malformed, Wire, wire};
use crate::collection::{Elements, map_range};
use crate::keys::prefix_end;
use crate::stream::operation::{EntryId, STREAM_LIMITS};
use flin_storage::engine::Result;

const LENGTH_BYTES: usize = 3;
const ID_BYTES: usize = 16;

/// What a stream keeps in its record, behind the extent. It is never empty, so a stream without
/// entries still exists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct StreamState {
    /// The last id that was given.
    pub last: EntryId,
    /// The greatest id that was deleted by XDEL.
    pub deleted: EntryId,
    /// No entry has a smaller id.
    pub first: EntryId,
    /// How many entries were ever added, which is the number of the last one.
    pub added: u64,
    /// How many entries the stream has.
    pub entries: u64,
    /// The size of the entries in bytes.
    pub bytes: u64,
    pub groups: u64,
    /// How many keys have a last entry, in a compacted stream.
    pub keys: u64,
    /// The values of [`STREAM_LIMITS`].
    pub limits: [u64; STREAM_LIMITS.len()],
    /// The last entry that is stored in a batch: all entries after it are stored one by one.
    pub last_batched: EntryId,
    /// By how much XSETID has changed the number of added entries that clients see. The entries
    /// keep their numbers.
    pub added_offset: i64,
    /// From feature level 4 on: when its limits may next remove an entry.
    pub timer_ms: Option<u64>,
}

/// A consumer group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Group {
    /// The last delivered id.
    pub last: EntryId,
    pub consumers: u64,
    pub pending: u64,
    /// By how much ENTRIESREAD has changed the number of read entries that clients see. It is 0
    /// below feature level 3.
    pub read_offset: i64,
    /// No pending entry has a smaller id, so searches skip the tombstones of those that were
    /// acknowledged before. Only entries of feature level 3 raise it above 0-0.
    pub first_pending: EntryId,
    /// How many entries have stopped being pending since that id was set. It is 0 below the same
    /// level.
    pub tombstones: u64,
}

#[wire]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Consumer {
    /// When it last asked for entries.
    pub seen_ms: u64,
    pub pending: u64,
}

/// An idempotent producer.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ProducerState {
    /// The greatest sequence number that it has sent.
    pub sequence: u64,
    /// When it sent that.
    pub seen_ms: u64,
}

/// An entry that was delivered and not acknowledged.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Pending {
    pub delivered_ms: u64,
    pub deliveries: u64,
    pub consumer: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    /// Its number among all entries that were ever added, from 1 on.
    pub number: u64,
    /// Fields and values in turn.
    pub fields: Vec<Bytes>,
}

impl StreamState {
    /// How many entries were ever added, as clients see it.
    pub fn shown_added(&self) -> u64 {
        self.added.saturating_add_signed(self.added_offset)
    }

    /// The earliest time at which an entry can be older than the retention.
    pub fn end_of_retention(&self) -> Option<u64> {
        let [_, ms, ..] = self.limits;
        (ms > 0 && self.entries > 0).then(|| self.first.ms.saturating_add(ms).saturating_add(1))
    }

    /// Whether only the last entry of each key is kept.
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

        // Streams without batches keep the form from before there were any.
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

impl Group {
    /// The first `count` pending ids from `from` on, of all consumers or of one. `name` is that of
    /// the group.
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
            Some(consumer) => pending_of_consumer(name, consumer, from),
        };
        let to = prefix_end(&element[..element.len() - ID_BYTES]);
        let count = count.min(self.pending as usize);
        map_range(stream, (&element, to.as_deref()), count, |element, _| id_of(element))
    }
}

impl Wire for Group {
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
        Ok(Group { last, consumers, pending, read_offset, first_pending, tombstones })
    }
}

/// Builds the key of an element.
struct ElementBuilder(Vec<u8>);

impl ElementBuilder {
    fn new(space: u8) -> Self {
        // Room for a usual name and an id.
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

pub(super) fn producer(name: &[u8]) -> Bytes {
    Bytes::from([b"I", name].concat())
}

pub(super) fn key_of_entry(id: EntryId) -> Bytes {
    ElementBuilder::new(b'J').id(id)
}

pub(super) fn last_entry_of_key(key: &[u8]) -> Bytes {
    Bytes::from([b"K", key].concat())
}

/// What the elements of all groups begin with.
pub(super) const GROUPS: &[u8] = b"G";

pub(super) fn group(name: &[u8]) -> Bytes {
    Bytes::from([GROUPS, name].concat())
}

/// What the elements of the consumers of `group` begin with.
pub(super) fn consumers(group: &[u8]) -> Bytes {
    ElementBuilder::new(b'C').name(group).finish()
}

pub(super) fn consumer(group: &[u8], name: &[u8]) -> Bytes {
    Bytes::from([&consumers(group), name].concat())
}

pub(super) fn pending(group: &[u8], id: EntryId) -> Bytes {
    ElementBuilder::new(b'P').name(group).id(id)
}

pub(super) fn pending_of_consumer(group: &[u8], consumer: &[u8], id: EntryId) -> Bytes {
    ElementBuilder::new(b'Q').name(group).name(consumer).id(id)
}

/// The entry id at the end of an element.
pub(super) fn id_of(element: &[u8]) -> EntryId {
    let half = |bytes: &[u8]| bytes.last_chunk::<8>().map_or(0, |half| u64::from_be_bytes(*half));
    let (ms, sequence) = element.split_at(element.len().saturating_sub(ID_BYTES / 2));
    EntryId { ms: half(ms), sequence: half(sequence) }
}
