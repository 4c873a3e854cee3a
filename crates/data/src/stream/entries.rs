//! Stores and reads stream entries. An entry is stored either individually or in a compressed
//! batch, which is keyed by the id of its last entry.
//!
//! The entries in a batch have consecutive ids within one millisecond, so their ids are known
//! without unpacking the batch. A partially trimmed batch is left unchanged, and reads start at
//! [`StreamState::first`].

use std::ops::ControlFlow;

use bytes::Bytes;
use flin_batch::{BATCH_ENTRIES_MAX, Batch};

use crate::codec::{Decoder, Encoder, Malformed, Wire};
use crate::collection::{Elements, Stored, continue_if, load};
use crate::keys::successor;
use crate::limits::RUN_REPLY_BYTES;
use crate::reply::Reply;
use crate::stream::layout::{Entry, StreamState, compaction_key_element, entry, id_of};
use crate::stream::operation::{ENTRIES_MAX, EntryId};
use crate::stream::results::StreamEntry;
use flin_storage::engine::{EngineError, Result};

/// The approximate overhead of a batch's field in a reply, excluding its content. It ensures that
/// empty fields also count towards the size limit.
const FIELD_BYTES: usize = 32;

/// The maximum size of the header that precedes a stored batch's frame.
const BATCH_HEADER_BYTES: usize = 24;

/// The value of an entry element.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum StoredEntries {
    /// A single entry.
    Entry(Entry),
    /// A batch, along with the number of its first entry. The element is keyed by the id of the
    /// batch's last entry.
    Batch(u64, Batch),
}

/// The ids of the entries in one element.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct IdRange {
    pub first: EntryId,
    pub last: EntryId,
    /// The number of the first entry.
    pub number: u64,
}

impl Wire for StoredEntries {
    fn put(&self, out: &mut impl Encoder) {
        match self {
            StoredEntries::Entry(Entry { number, fields, key }) => {
                number.put(out);
                fields.put(out);
                if !key.is_empty() {
                    key.put(out);
                }
            }
            StoredEntries::Batch(number, batch) => {
                // Entry numbers begin at 1, so 0 marks a batch.
                [0, *number].put(out);
                batch.put(out);
            }
        }
    }

    fn take(input: &mut Decoder) -> std::result::Result<Self, Malformed> {
        Ok(match input.varint()? {
            0 => StoredEntries::Batch(input.take()?, input.take()?),
            number => {
                let fields = input.take()?;
                let key = input.take_unless_at_end()?.unwrap_or_default();
                StoredEntries::Entry(Entry { number, fields, key })
            }
        })
    }
}

impl StoredEntries {
    /// Returns the entries with their ids. `last` is the id in the element's key.
    fn entries(self, last: EntryId) -> Result<Vec<(EntryId, Entry)>> {
        match self {
            StoredEntries::Entry(entry) => Ok(vec![(last, entry)]),
            StoredEntries::Batch(number, batch) => {
                let first = first_id(last, u64::from(batch.count().get()));
                let entries = unpack(&batch)?;
                let entry = |(index, entry): (u64, flin_batch::Entry)| {
                    let (key, fields) = entry.into_parts();
                    let id = EntryId { sequence: first.sequence + index, ..first };
                    (id, Entry { number: number + index, fields, key })
                };
                Ok((0..).zip(entries).map(entry).collect())
            }
        }
    }
}

/// Decompresses the entries of a batch. The batch was validated before it was added.
pub(super) fn unpack(batch: &Batch) -> Result<Vec<flin_batch::Entry>> {
    batch.entries().map_err(|error| EngineError::new("unpack a batch", error))
}

/// Returns the first of `count` consecutive ids that end at `last`.
fn first_id(last: EntryId, count: u64) -> EntryId {
    EntryId { sequence: last.sequence.saturating_sub(count - 1), ..last }
}

impl Entry {
    fn into_reply(self, id: EntryId) -> Reply {
        let key = Some(self.key).filter(|key| !key.is_empty());
        Reply::of(StreamEntry { id: id.to_string().into(), fields: Some(self.fields), key })
    }

    /// Returns a deep copy of the entry. Unlike the original fields, the copy does not keep the
    /// whole unpacked batch in memory.
    pub fn detached(&self) -> Entry {
        let fields = self.fields.iter().map(|field| Bytes::copy_from_slice(field)).collect();
        Entry { number: self.number, fields, key: Bytes::copy_from_slice(&self.key) }
    }
}

impl IdRange {
    /// Returns the ids in an element that are at least `from`.
    fn of(element: &[u8], value: &[u8], from: EntryId) -> Result<IdRange> {
        let last = id_of(element);
        let header = &value[..value.len().min(BATCH_HEADER_BYTES)];
        let mut header = Decoder::new(Bytes::copy_from_slice(header));
        let mut next = || header.varint().map_err(|error| EngineError::new("read an entry", error));
        let (number, count) = match next()? {
            0 => (next()?, next()?.max(1)),
            number => (number, 1),
        };
        let start = first_id(last, count);
        let first = start.max(from);
        Ok(IdRange { first, last, number: number + (first.sequence - start.sequence) })
    }

    /// Truncates the range at `end`, which must not be less than the first id.
    pub fn until(self, end: EntryId) -> IdRange {
        IdRange { last: self.last.min(end), ..self }
    }

    pub fn count(self) -> u64 {
        self.last.sequence - self.first.sequence + 1
    }
}

/// Visits the ids starting at `from`, one element at a time. `visit` also receives the element's
/// size in bytes.
pub(super) fn visit_ids(
    stream: &dyn Elements,
    from: EntryId,
    visit: &mut dyn FnMut(IdRange, usize) -> ControlFlow<()>,
) -> Result<()> {
    let mut failed = None;
    stream.visit_prefix(b"E", &entry(from), &mut |element, value| match IdRange::of(
        element, value, from,
    ) {
        Ok(ids) => visit(ids, element.len() + value.len()),
        Err(error) => {
            failed = Some(error);
            ControlFlow::Break(())
        }
    })?;
    failed.map_or(Ok(()), Err)
}

/// Finds the first element that contains ids at or after `from`, and returns those ids.
pub(super) fn first_ids(stream: &dyn Elements, from: EntryId) -> Result<Option<IdRange>> {
    let mut found = None;
    visit_ids(stream, from, &mut |ids, _| {
        found = Some(ids);
        ControlFlow::Break(())
    })?;
    Ok(found)
}

/// Finds the first element that contains ids after `id`, and returns those ids. A consumer group
/// that has caught up needs no scan.
pub(super) fn ids_after(
    stream: &dyn Elements,
    state: &StreamState,
    id: EntryId,
) -> Result<Option<IdRange>> {
    let from = id.next().filter(|_| id < state.last);
    from.map_or(Ok(None), |from| first_ids(stream, from.max(state.first)))
}

/// Returns the client-visible number of entries ever added up to and including `id`. The count
/// includes entries that have since been deleted.
pub(super) fn added_until(stream: &dyn Elements, state: &StreamState, id: EntryId) -> Result<u64> {
    let next = ids_after(stream, state, id)?;
    Ok(next.map_or(state.added, |ids| ids.number - 1).saturating_add_signed(state.added_offset))
}

/// Returns the last id of the batch that contains the entry `id`, or `None` if the entry is stored
/// individually or does not exist.
pub(super) fn batch_of(
    stream: &dyn Elements,
    state: &StreamState,
    id: EntryId,
) -> Result<Option<EntryId>> {
    let is_single = |stored: Bytes| stored.first() != Some(&0);
    if id < state.first || id > state.last_batched || stream.get(&entry(id))?.is_some_and(is_single)
    {
        return Ok(None);
    }

    let mut found = Ok(None);
    stream.visit_range(&entry(id), Some(&batch_key_upper_bound(id)), &mut |element, value| {
        found = IdRange::of(element, value, id).map(Some);
        ControlFlow::Break(())
    })?;
    Ok(found?.filter(|ids| ids.first == id).map(|ids| ids.last))
}

/// Returns all entries of the element that contains `id`, or that would contain it if the entry
/// existed.
pub(super) fn entries_in_same_element(
    stream: &dyn Elements,
    state: &StreamState,
    id: EntryId,
) -> Result<Vec<(EntryId, Entry)>> {
    if id > state.last_batched {
        let stored: Option<StoredEntries> = load(stream, &entry(id))?;
        return stored.map_or(Ok(Vec::new()), |stored| stored.entries(id));
    }
    let mut found = Ok(Vec::new());
    stream.visit_range(&entry(id), Some(&batch_key_upper_bound(id)), &mut |element, value| {
        found = StoredEntries::decode(Bytes::copy_from_slice(value))
            .and_then(|stored| stored.entries(id_of(element)));
        ControlFlow::Break(())
    })?;
    found
}

/// Returns the exclusive upper bound on the element key of any batch that contains the entry `id`.
/// The bound follows from a batch having at most [`BATCH_ENTRIES_MAX`] entries.
pub(super) fn batch_key_upper_bound(id: EntryId) -> Bytes {
    let sequence = id.sequence.saturating_add(BATCH_ENTRIES_MAX as u64);
    entry(EntryId { sequence, ..id })
}

/// The limits on how much a single read returns.
#[derive(Clone, Copy)]
pub(super) struct ReadLimit {
    pub entries: usize,
    /// The size limit. The read stops after the entry that exceeds it.
    pub bytes: usize,
    /// Whether the reply includes the entries' keys, which then count towards the size limit.
    pub with_keys: bool,
}

impl ReadLimit {
    /// Returns the limit for a request of `count` entries, where 0 means that the client set no
    /// limit.
    pub fn of(count: u32) -> Self {
        let count = if count == 0 { ENTRIES_MAX } else { count.min(ENTRIES_MAX) };
        ReadLimit { entries: count as usize, bytes: RUN_REPLY_BYTES, with_keys: false }
    }
}

/// Builds a reply from `entries`, including the keys that they still have.
pub(super) fn entries_reply(entries: Vec<(EntryId, Entry)>) -> Reply {
    Reply::Array(entries.into_iter().map(|(id, entry)| entry.into_reply(id)).collect())
}

/// Drops the key of an individually stored entry if the read does not return keys, and otherwise
/// looks it up if necessary. Returns the number of bytes that the lookup added.
fn resolve_key(
    (stream, state): (&dyn Elements, &StreamState),
    (id, entry): (EntryId, &mut Entry),
    with_keys: bool,
) -> Result<usize> {
    if !with_keys {
        entry.key = Bytes::new();
    } else if entry.key.is_empty() && state.keys > 0 {
        // A compacted stream also knows the keys of entries that predate feature level 5.
        entry.key = stream.get(&compaction_key_element(id))?.unwrap_or_default();
        return Ok(entry.key.len());
    }
    Ok(0)
}

/// Returns the entries with `from <= id <= to`, and whether they exceed the byte limit.
pub(super) fn entries(
    stream: &dyn Elements,
    state: &StreamState,
    (from, to): (EntryId, EntryId),
    limit: ReadLimit,
) -> Result<(Vec<(EntryId, Entry)>, bool)> {
    let from = from.max(state.first);
    let mut found = EntryCollector::new((stream, state), (from, to), limit);
    if from <= to && limit.entries > 0 {
        let end = if to < state.last_batched {
            batch_key_upper_bound(to)
        } else {
            successor(&entry(to)).into()
        };
        stream.visit_range(&entry(from), Some(&end), &mut |element, value| {
            found.add(element, value)
        })?;
    }
    found.finish()
}

/// Returns the entries starting at `from` as replies, leaving batches compressed.
pub(super) fn batches(
    stream: &dyn Elements,
    state: &StreamState,
    from: EntryId,
    limit: ReadLimit,
) -> Result<Vec<Reply>> {
    let from = from.max(state.first);
    let mut found = Vec::new();
    let mut count = 0;
    let mut bytes = 0;
    let mut failed = None;

    stream.visit_prefix(b"E", &entry(from), &mut |element, value| {
        bytes += value.len();
        let last = id_of(element);
        match StoredEntries::decode(Bytes::copy_from_slice(value)) {
            Ok(StoredEntries::Entry(mut entry)) => {
                match resolve_key((stream, state), (last, &mut entry), limit.with_keys) {
                    Ok(key_bytes) => bytes += key_bytes,
                    Err(error) => failed = Some(error),
                }
                count += 1;
                found.push(entry.into_reply(last));
            }
            Ok(StoredEntries::Batch(_, batch)) => {
                let start = first_id(last, u64::from(batch.count().get()));
                let next = start.max(from);
                count += last.sequence - next.sequence + 1;
                let skipped = Reply::from_count(next.sequence - start.sequence);
                let frame = Reply::Bytes(batch.frame().clone());
                found.push(Reply::Array(vec![Reply::of(next), skipped, frame]));
            }
            Err(error) => failed = Some(error),
        }
        let enough = count >= limit.entries as u64 || bytes > limit.bytes || failed.is_some();
        continue_if(!enough)
    })?;
    failed.map_or(Ok(found), Err)
}

/// A collector for the entries that a scan visits, which keeps them in scan order.
pub(super) struct EntryCollector<'a> {
    stream: (&'a dyn Elements, &'a StreamState),
    entries: Vec<(EntryId, Entry)>,
    bytes: usize,
    /// The inclusive range of ids to collect.
    range: (EntryId, EntryId),
    descending: bool,
    limit: ReadLimit,
    failed: Option<EngineError>,
}

impl<'a> EntryCollector<'a> {
    pub fn new(
        stream: (&'a dyn Elements, &'a StreamState),
        range: (EntryId, EntryId),
        limit: ReadLimit,
    ) -> Self {
        let entries = Vec::new();
        let bytes = 0;
        let failed = None;
        EntryCollector { stream, entries, bytes, range, descending: false, limit, failed }
    }

    /// Creates a collector for a descending scan.
    pub fn descending(
        stream: (&'a dyn Elements, &'a StreamState),
        range: (EntryId, EntryId),
        limit: ReadLimit,
    ) -> Self {
        EntryCollector { descending: true, ..EntryCollector::new(stream, range, limit) }
    }

    /// Adds an element's entries that are in range. Breaks once no more entries are needed.
    pub fn add(&mut self, element: &[u8], value: &[u8]) -> ControlFlow<()> {
        let last = id_of(element);
        match StoredEntries::decode(Bytes::copy_from_slice(value)) {
            Ok(StoredEntries::Entry(mut entry)) => {
                match resolve_key(self.stream, (last, &mut entry), self.limit.with_keys) {
                    Ok(key_bytes) => self.push(last, entry, value.len() + key_bytes),
                    Err(error) => self.failed = Some(error),
                }
            }
            batch => match batch.and_then(|batch| batch.entries(last)) {
                Ok(entries) => self.add_batch(entries),
                Err(error) => self.failed = Some(error),
            },
        }
        let is_last = !self.descending && last >= self.range.1;
        continue_if(!is_last && !self.is_full() && self.failed.is_none())
    }

    fn add_batch(&mut self, mut entries: Vec<(EntryId, Entry)>) {
        let before = self.entries.len();
        let count = entries.len();
        if self.descending {
            entries.reverse();
        }
        for (id, mut entry) in entries {
            if !self.limit.with_keys {
                entry.key = Bytes::new();
            }
            let field_bytes = entry.fields.iter().map(|field| field.len() + FIELD_BYTES);
            let bytes = entry.key.len() + field_bytes.sum::<usize>();
            self.push(id, entry, bytes);
        }

        // If only part of the batch is kept, copy those entries so that the rest can be freed.
        let added = &mut self.entries[before..];
        if added.len() < count {
            added.iter_mut().for_each(|(_, entry)| *entry = entry.detached());
        }
    }

    fn push(&mut self, id: EntryId, entry: Entry, bytes: usize) {
        let (from, to) = self.range;
        if (from..=to).contains(&id) && !self.is_full() {
            self.bytes += bytes;
            self.entries.push((id, entry));
        }
    }

    pub fn is_full(&self) -> bool {
        self.entries.len() >= self.limit.entries || self.bytes > self.limit.bytes
    }

    /// Returns the entries, and whether they exceed the byte limit.
    pub fn finish(self) -> Result<(Vec<(EntryId, Entry)>, bool)> {
        self.failed.map_or(Ok((self.entries, self.bytes > self.limit.bytes)), Err)
    }
}
