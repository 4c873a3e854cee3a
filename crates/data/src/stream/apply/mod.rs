//! Applies writes to streams.

mod consumer_group;
mod groups;
mod limits;
mod producers;

use std::collections::BTreeSet;

use bytes::Bytes;
use flin_batch::{BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, Batch};

use crate::apply::collection::Collection;
use crate::apply::context::{ApplyContext, WriteResult, result_to_reply};
use crate::collection::{Elements, Stored};
use crate::keys::Kind;
use crate::limits::COMMAND_BYTES_MAX;
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::stream::entries::{StoredEntries, batch_of, entries_in_same_element, first_ids, unpack};
use crate::stream::layout::{
    Entry, StreamState, compaction_key_element, entry, id_of, latest_entry_element,
};
use crate::stream::operation::{ENTRIES_MAX, EntryId, NewEntryId, Producer, StreamWrite, Trim};
use crate::timers::record::indexed_time;
use flin_storage::engine::Result;

/// The maximum number of batches from which one operation may delete individual entries. Each such
/// batch has up to a megabyte of entries, all of which must be rewritten.
const BATCHES_SPLIT_MAX: usize = COMMAND_BYTES_MAX / BATCH_BYTES_MAX;

struct Stream<'o> {
    elements: Collection<'o>,
    /// The stream's state, or `None` if the stream does not exist.
    state: Option<StreamState>,
    now_ms: u64,
    /// Whether the log entry or the stream's record is at feature level 4.
    is_format_4: bool,
    /// Whether the log entry is at feature level 5.
    is_format_5: bool,
    /// Whether the log entry is at feature level 6.
    is_format_6: bool,
    /// The maximum number of entries that one step of a trim removes.
    removals_max: u64,
}

pub(crate) fn apply(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    write: StreamWrite,
) -> WriteResult {
    Ok(update(context, key, |stream| result_to_reply(stream.change(write)))?
        .ok_or(Refusal::WrongType)?)
}

/// Removes some of the entries that exceed the limits of the stream at `key`. Returns the number of
/// entries removed.
pub(crate) fn fire_timers(context: &mut ApplyContext<'_>, key: &Bytes) -> Result<usize> {
    let removed = update(context, key, |stream| {
        // Keep this step small because it blocks clients, but large enough for a batch, which can
        // only be removed as a whole.
        stream.removals_max = BATCH_ENTRIES_MAX as u64;
        stream.remove_excess(0)
    })?;
    let removed = removed.unwrap_or(0) as usize;
    context.command.effects.installed.extend((removed > 0).then(|| key.clone()));
    Ok(removed)
}

/// Sets the retention timer of the stream at `key`, which predates feature level 4.
pub(crate) fn set_timer(context: &mut ApplyContext<'_>, key: &Bytes) -> Result<()> {
    let set = |stream: &mut Stream<'_>| {
        stream.state.iter_mut().for_each(|state| state.timer_ms = state.end_of_retention());
        Ok(())
    };
    update(context, key, set).map(drop)
}

/// Runs `change` on the stream at `key`. Returns `None` if the key holds another data type.
fn update<T>(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    change: impl FnOnce(&mut Stream<'_>) -> Result<T>,
) -> Result<Option<T>> {
    let now_ms = context.now().0;
    let allows_format_4 = context.allows_format_4();
    let is_format_5 = context.allows_format_5();
    let is_format_6 = context.allows_format_6();
    let Some(elements) = context.collection(key, Kind::Stream)? else { return Ok(None) };
    let metadata = Some(elements.metadata.clone()).filter(|metadata| !metadata.is_empty());
    let state = metadata.map(StreamState::decode).transpose()?;
    let is_format_4 = allows_format_4 || state.is_some_and(|state| state.timer_ms.is_some());
    let removals_max = ENTRIES_MAX.into();
    let mut stream =
        Stream { elements, state, now_ms, is_format_4, is_format_5, is_format_6, removals_max };
    let result = change(&mut stream)?;

    let timer = stream.state.and_then(|state| indexed_time(state.timer_ms?));
    stream.elements.metadata = stream.state.map(|state| state.encode()).unwrap_or_default();
    stream.elements.finish();
    context.note_timer(timer);
    Ok(Some(result))
}

/// Returns whether the stream at `key`, which must exist, has an entry before `id`.
pub(crate) fn has_entry_before(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    id: EntryId,
) -> Result<bool> {
    let Some(stream) = context.collection(key, Kind::Stream)? else { return Ok(false) };
    let state = StreamState::decode(stream.metadata.clone())?;
    Ok(first_ids(&stream, state.first)?.is_some_and(|ids| ids.first < id))
}

impl Stream<'_> {
    fn change(&mut self, write: StreamWrite) -> WriteResult {
        match write {
            StreamWrite::Add { if_present: true, .. } if self.state.is_none() => Ok(Reply::Nil),
            StreamWrite::Add { id, fields, trim, .. } => {
                let reply = result_to_reply(self.add(id, Bytes::new(), fields, trim))?;
                self.enforce_limits()?;
                Ok(reply)
            }
            StreamWrite::Append { if_present: true, .. }
            | StreamWrite::AppendBatch { if_present: true, .. }
                if self.state.is_none() =>
            {
                Err(Refusal::NoTopic.into())
            }
            StreamWrite::Append { entries, producer, .. } => self.append(entries, producer),
            StreamWrite::AppendBatch { batch, producer, .. } => self.append_batch(batch, producer),
            StreamWrite::Limit(limits) => {
                let state = self.state.get_or_insert_default();
                let given = state.limits.iter_mut().zip(limits);
                given.for_each(|(limit, given)| *limit = given.unwrap_or(*limit));
                self.enforce_limits()?;
                Ok(Reply::Ok)
            }
            StreamWrite::Trim(trim) => Ok(Reply::from_count(self.trim(trim)?)),
            StreamWrite::Delete { ids } => {
                if self.count_batches_of(&ids)? > BATCHES_SPLIT_MAX {
                    return Err(Refusal::BatchTooLarge.into());
                }
                let mut deleted = 0;
                for id in ids {
                    deleted += usize::from(self.delete(id)?);
                }
                Ok(Reply::from_size(deleted))
            }
            StreamWrite::SetLastId { id, added, deleted } => self.set_last_id(id, added, deleted),
            StreamWrite::Group { name, write } => self.change_group(name, write),
        }
    }

    fn add(
        &mut self,
        id: NewEntryId,
        key: Bytes,
        fields: Vec<Bytes>,
        trim: Option<Trim>,
    ) -> WriteResult {
        let mut state = self.state.unwrap_or_default();
        let Some(following) = state.last.next() else {
            return Err(Refusal::EntryIdsExhausted.into());
        };

        let id = match id {
            NewEntryId::Now => following.max(EntryId { ms: self.now_ms, sequence: 0 }),
            NewEntryId::In(ms) if ms == state.last.ms && following.ms > ms => {
                return Err(Refusal::EntryIdTooSmall.into());
            }
            NewEntryId::In(ms) if ms == state.last.ms => following,
            NewEntryId::In(ms) => EntryId { ms, sequence: 0 },
            NewEntryId::Exactly(id) => id,
        };
        if id <= state.last {
            return Err(Refusal::EntryIdTooSmall.into());
        }

        state.last = id;
        state.added += 1;
        state.entries += 1;
        self.state = Some(state);
        self.store_entry(id, Entry { number: state.added, fields, key });
        if let Some(trim) = trim {
            self.trim(trim)?;
        }
        Ok(Reply::of(id))
    }

    fn set_last_id(&mut self, id: EntryId, added: Option<u64>, deleted: EntryId) -> WriteResult {
        let Some(state) = &mut self.state else { return Err(Refusal::NoSuchKey.into()) };
        if id < state.deleted {
            return Err(Refusal::LastIdBeforeDeleted.into());
        }
        if let Some(next) = id.next()
            && first_ids(&self.elements, next.max(state.first))?.is_some()
        {
            return Err(Refusal::LastIdBeforeEntry.into());
        }

        match added {
            Some(added) if added < state.entries => return Err(Refusal::TooFewEntriesAdded.into()),
            Some(added) => state.added_offset = added.wrapping_sub(state.added) as i64,
            None => {}
        }

        // The last id of an empty stream may be moved back to a point before entries that have been
        // trimmed.
        state.last = id;
        state.first = state.first.min(id);
        if deleted != EntryId::default() {
            state.deleted = deleted;
        }
        Ok(Reply::Ok)
    }

    /// Stores an entry individually. Its key is only kept from feature level 5.
    fn store_entry(&mut self, id: EntryId, entry: Entry) {
        let key = if self.is_format_5 { entry.key } else { Bytes::new() };
        self.store(id, StoredEntries::Entry(Entry { key, ..entry }));
    }

    /// Stores an element that contains one entry or a batch, and adds its size to the stream's
    /// total.
    fn store(&mut self, id: EntryId, entries: StoredEntries) {
        let element = entry(id);
        let value = entries.encode();
        let state = self.state.get_or_insert_default();
        state.bytes += (element.len() + value.len()) as u64;
        self.elements.insert_new(element, value);
    }

    fn append(
        &mut self,
        entries: Vec<(Bytes, Vec<Bytes>)>,
        producer: Option<Producer>,
    ) -> WriteResult {
        if self.is_retry(producer.filter(|_| !entries.is_empty()))? {
            return Ok(Reply::Nil);
        }
        let mut ids = Vec::with_capacity(entries.len());
        for (key, fields) in entries {
            ids.push(self.add(NewEntryId::Now, key.clone(), fields, None)?);
            self.compact(key)?;
        }
        self.enforce_limits()?;
        Ok(Reply::Array(ids))
    }

    fn append_batch(&mut self, batch: Batch, producer: Option<Producer>) -> WriteResult {
        if self.is_retry(producer)? {
            return Ok(Reply::Nil);
        }

        let mut state = self.state.unwrap_or_default();
        if state.is_compacted() {
            // Compaction removes individual entries, so store the entries individually.
            let entries = unpack(&batch)?.into_iter().map(flin_batch::Entry::into_parts).collect();
            let ids = self.append(entries, None)?.into_array().unwrap_or_default();
            return Ok(Reply::Array(
                [ids.first(), ids.last()].into_iter().flatten().cloned().collect(),
            ));
        }

        let count = u64::from(batch.count().get());
        let Some((first, last)) = allocate_ids(state.last, self.now_ms, count) else {
            return Err(Refusal::EntryIdsExhausted.into());
        };

        let number = state.added + 1;
        state.last = last;
        state.last_batched = last;
        state.added += count;
        state.entries += count;
        self.state = Some(state);
        self.store(last, StoredEntries::Batch(number, batch));

        self.enforce_limits()?;
        Ok(Reply::Array(vec![Reply::of(first), Reply::of(last)]))
    }

    /// In a compacted stream, makes the most recently added entry the latest entry for `key`, and
    /// deletes that key's previous entry.
    fn compact(&mut self, key: Bytes) -> Result<()> {
        let Some(state) = self.state.filter(|state| state.is_compacted() && !key.is_empty()) else {
            return Ok(());
        };
        if let Some(previous) = self.elements.get(&latest_entry_element(&key))? {
            self.delete(id_of(&previous))?;
        }
        let id = compaction_key_element(state.last);
        self.elements.insert_new(latest_entry_element(&key), id.slice(1..));
        self.elements.insert_new(id, key);
        if let Some(state) = &mut self.state {
            state.keys += 1;
        }
        Ok(())
    }

    /// Removes the compaction key of an entry that is being removed.
    fn remove_key(&mut self, id: EntryId) -> Result<()> {
        let Some(state) = self.state.as_mut().filter(|state| state.keys > 0) else { return Ok(()) };
        if let Some(key) = self.elements.remove(compaction_key_element(id))? {
            self.elements.remove(latest_entry_element(&key))?;
            state.keys -= 1;
        }
        Ok(())
    }

    /// Deletes an entry and returns whether it existed.
    fn delete(&mut self, id: EntryId) -> Result<bool> {
        let Some(state) = self.state.filter(|state| id >= state.first) else { return Ok(false) };
        self.split_batch_of(id)?;
        let oldest = first_ids(&self.elements, state.first)?.map(|ids| ids.first);
        let element = entry(id);
        let Some(value) = self.elements.remove(element.clone())? else { return Ok(false) };

        let state = self.state.get_or_insert(state);
        state.entries = state.entries.saturating_sub(1);
        state.bytes = state.bytes.saturating_sub((element.len() + value.len()) as u64);
        state.deleted = state.deleted.max(id);

        // Let later scans skip the tombstones before the oldest entry.
        state.first = match oldest {
            Some(oldest) if oldest != id => oldest,
            _ => id.next().unwrap_or(EntryId::MAX),
        };
        self.remove_key(id)?;
        Ok(true)
    }

    /// Counts the distinct batches that contain the given entries.
    fn count_batches_of(&self, ids: &[EntryId]) -> Result<usize> {
        let state = self.state.unwrap_or_default();
        let mut batches = BTreeSet::new();
        for id in ids {
            batches.extend(batch_of(&self.elements, &state, *id)?);
        }
        Ok(batches.len())
    }

    /// Replaces the batch that contains the entry `id` with individually stored entries.
    fn split_batch_of(&mut self, id: EntryId) -> Result<()> {
        let mut state = self.state.unwrap_or_default();
        let Some(last) = batch_of(&self.elements, &state, id)? else { return Ok(()) };
        let entries = entries_in_same_element(&self.elements, &state, last)?;
        let element = entry(last);
        if let Some(value) = self.elements.remove(element.clone())? {
            state.bytes = state.bytes.saturating_sub((element.len() + value.len()) as u64);
            self.state = Some(state);
        }
        for (id, entry) in entries.into_iter().filter(|(id, _)| *id >= state.first) {
            self.store_entry(id, entry);
        }
        Ok(())
    }
}

/// Allocates `count` consecutive ids within one millisecond, all greater than `last`. Returns the
/// first and last of them.
fn allocate_ids(last: EntryId, now_ms: u64, count: u64) -> Option<(EntryId, EntryId)> {
    let first = last.next()?.max(EntryId { ms: now_ms, sequence: 0 });
    let first = match first.sequence.checked_add(count) {
        Some(_) => first,
        None => EntryId { ms: first.ms.checked_add(1)?, sequence: 0 },
    };
    Some((first, EntryId { sequence: first.sequence + (count - 1), ..first }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_of_a_batch_share_one_millisecond() {
        let id = |ms, sequence| EntryId { ms, sequence };
        assert_eq!(allocate_ids(id(5, 3), 9, 2), Some((id(9, 0), id(9, 1))));
        assert_eq!(allocate_ids(id(5, 3), 5, 2), Some((id(5, 4), id(5, 5))));
        assert_eq!(allocate_ids(id(5, 3), 4, 1), Some((id(5, 4), id(5, 4))), "the clock went back");
        assert_eq!(allocate_ids(id(5, u64::MAX - 2), 5, 3), Some((id(6, 0), id(6, 2))));
        assert_eq!(allocate_ids(id(u64::MAX, u64::MAX - 2), 5, 3), None);
        assert_eq!(allocate_ids(EntryId::MAX, 5, 1), None);
    }
}
