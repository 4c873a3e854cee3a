//! Serves reads of streams.

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::arena::Arena;
use crate::collection::{Elements, ReversibleElements, Stored, continue_if, load};
use crate::keys::{Kind, successor};
use crate::limits::REPLY_BYTES_MAX;
use crate::read::collection::StoredCollection;
use crate::read::view::{PartitionView, ReadResult};
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::stream::claimable::longest_idle;
use crate::stream::entries::{
    EntryCollector, ReadLimit, added_until, batch_key_upper_bound, batches, entries, entries_reply,
    ids_after, visit_ids,
};
use crate::stream::layout::{
    Consumer, ConsumerGroupState, Entry, GROUPS, Pending, StreamState, consumers, entry, group,
    id_of, pending,
};
use crate::stream::operation::{ENTRIES_MAX, EntryId, StreamRead, Trim, TrimStrategy};
use crate::stream::results::{StreamGroup, StreamSummary, entry_reply};
use flin_storage::engine::Result;

/// The maximum number of pending entries that are looked up at a time.
const PENDING_PAGE: usize = 1_000;

/// The maximum number of entries or batches that are counted individually when computing a lag.
const COUNTED_MAX: usize = 1_000;

/// A summary of the entries that follow a position.
struct Lag {
    entries: u64,
    /// Whether `entries` is exact. If it is not, it includes some deleted entries.
    is_exact: bool,
    /// The timestamp in the id of the first entry after the position.
    oldest_ms: u64,
}

/// A read-only view of a stored stream.
pub(crate) struct Stream<'a> {
    elements: StoredCollection<'a>,
    exists: bool,
    /// The stream's state, or the state of an empty stream if it does not exist.
    state: StreamState,
}

pub(crate) fn read(view: &PartitionView<'_>, key: &[u8], read: &StreamRead) -> ReadResult {
    let stream = Stream::open(view, key)?;
    let state = stream.state;
    Ok(match read {
        StreamRead::Length => Reply::from_count(state.entries),
        StreamRead::Last => Reply::of(state.last),
        StreamRead::Range { from, to, count, reversed, with_keys } => {
            let count = count.map_or(usize::MAX, |count| count as usize);
            let limit = ReadLimit { entries: count, bytes: REPLY_BYTES_MAX, with_keys: *with_keys };
            let (found, is_too_large) = if *reversed {
                stream.entries_descending((*from, *to), limit)?
            } else {
                entries(&stream.elements, &state, (*from, *to), limit)?
            };
            if is_too_large {
                return Err(Refusal::ReplyTooLarge.into());
            }
            entries_reply(found)
        }
        StreamRead::After { id, count, with_keys } => match id.next() {
            None => Reply::Array(Vec::new()),
            Some(from) => {
                let range = (from, EntryId::MAX);
                let limit = ReadLimit { with_keys: *with_keys, ..ReadLimit::of(*count) };
                entries_reply(entries(&stream.elements, &state, range, limit)?.0)
            }
        },
        StreamRead::Batches { id, count, with_keys } => Reply::Array(match id.next() {
            None => Vec::new(),
            Some(from) => {
                let limit = ReadLimit { with_keys: *with_keys, ..ReadLimit::of(*count) };
                batches(&stream.elements, &state, from, limit)?
            }
        }),
        StreamRead::Behind { id } => Reply::from_count(stream.lag(*id)?.entries),
        StreamRead::Lag { id } => {
            let Lag { entries, oldest_ms, .. } = stream.lag(*id)?;
            Reply::of(vec![entries, oldest_ms])
        }
        StreamRead::Summary => Reply::of(stream.exists.then(|| summary(state))),
        StreamRead::Info | StreamRead::Groups | StreamRead::Consumers { .. } if !stream.exists => {
            return Err(Refusal::NoSuchKey.into());
        }
        StreamRead::Info => stream.info()?,
        StreamRead::Groups => stream.groups()?,
        StreamRead::Consumers { group } => {
            stream.group(group)?;
            let row = |(name, Consumer { pending, seen_ms })| {
                let idle_ms = view.now.0.saturating_sub(seen_ms);
                Reply::Array(vec![Reply::Bytes(name), Reply::of(pending), Reply::of(idle_ms)])
            };
            Reply::Array(stream.named(&consumers(group))?.into_iter().map(row).collect())
        }
        StreamRead::LongestIdle { group: name } => {
            let group = load(&stream.elements, &group(name))?.unwrap_or_default();
            let found = longest_idle(&stream.elements, &state, (name, &group), u64::MAX, 1)?.pop();
            found.map_or(Reply::Nil, |(_, entry)| {
                Reply::from_count(view.now.0.saturating_sub(entry.delivered_ms))
            })
        }
        StreamRead::Pending { group } => stream.pending(group)?,
        StreamRead::PendingRange { group, consumer, from, to, count, idle_ms } => {
            let delivered_until = view.now.0.checked_sub(*idle_ms);
            let entries = stream.pending_range(
                (group, &stream.group(group)?),
                consumer.as_deref(),
                (*from, *to),
                |entry| delivered_until.is_some_and(|until| entry.delivered_ms <= until),
                *count as usize,
            )?;
            let replies = entries.into_iter().map(|(id, entry)| {
                let idle_ms = view.now.0.saturating_sub(entry.delivered_ms);
                let numbers = [idle_ms, entry.deliveries].map(Reply::from_count);
                let names = [Reply::of(id), Reply::Bytes(entry.consumer)];
                Reply::Array(names.into_iter().chain(numbers).collect())
            });
            Reply::Array(replies.collect())
        }
    })
}

impl<'a> Stream<'a> {
    pub fn open(view: &'a PartitionView<'_>, key: &'a [u8]) -> ReadResult<Stream<'a>> {
        let elements = view.collection(key, Kind::Stream)?;
        let state = StreamState::from_metadata(&elements.metadata)?;
        Ok(Stream { elements, exists: state.is_some(), state: state.unwrap_or_default() })
    }

    /// Returns the stream's entry count, size in bytes and consumer group count.
    pub fn counts(&self) -> Reply {
        Reply::of(vec![self.state.entries, self.state.bytes, self.state.groups])
    }

    /// Estimates how many compaction keys `trim` would remove. Returns 0 if there are too few keys
    /// to matter.
    pub fn trimmed_keys(&self, trim: Trim) -> Result<u64> {
        let StreamState { keys, entries, first, .. } = self.state;
        let limit = if trim.most == 0 { keys } else { keys.min(trim.most) };
        if limit <= ENTRIES_MAX.into() {
            return Ok(0);
        }

        let mut count = 0;
        match trim.keep {
            TrimStrategy::Length(kept) => count = entries.saturating_sub(kept),
            TrimStrategy::From(id) => visit_ids(&self.elements, first, &mut |ids, _| {
                count += u64::from(ids.first < id);
                continue_if(ids.first < id && count < limit)
            })?,
        }
        Ok(count.min(limit))
    }

    pub fn has_entry_after(&self, id: EntryId) -> Result<bool> {
        Ok(id < self.state.last && ids_after(&self.elements, &self.state, id)?.is_some())
    }

    /// Returns whether the stream has an entry that has not been delivered to `group` yet.
    pub fn has_undelivered(&self, group: &[u8]) -> ReadResult<bool> {
        Ok(self.has_entry_after(self.group(group)?.last)?)
    }

    fn group(&self, name: &[u8]) -> ReadResult<ConsumerGroupState> {
        load(&self.elements, &group(name))?.ok_or(Refusal::NoGroup.into())
    }

    /// Returns the entries with `from <= id <= to` in descending order, and whether they exceed the
    /// byte limit.
    fn entries_descending(
        &self,
        (from, to): (EntryId, EntryId),
        limit: ReadLimit,
    ) -> Result<(Vec<(EntryId, Entry)>, bool)> {
        let from = from.max(self.state.first);
        let mut found =
            EntryCollector::descending((&self.elements, &self.state), (from, to), limit);
        if from <= to && limit.entries > 0 {
            if let Some(next) = to.next().filter(|next| *next <= self.state.last_batched) {
                // A batch that ends after `to` may still start within the range.
                let end = batch_key_upper_bound(to);
                self.elements.visit_range(&entry(next), Some(&end), &mut |element, value| {
                    let _ = found.add(element, value);
                    ControlFlow::Break(())
                })?;
            }

            if !found.is_full() {
                let end = successor(&entry(to));
                self.elements.visit_back(&entry(from), &end, &mut |element, value| {
                    found.add(element, value)
                })?;
            }
        }
        found.finish()
    }

    fn info(&self) -> Result<Reply> {
        let state = self.state;
        let all = (state.first, EntryId::MAX);
        let single_entry = ReadLimit { entries: 1, bytes: 0, with_keys: false };
        let oldest = entries(&self.elements, &state, all, single_entry)?.0.pop();
        let newest = self.entries_descending(all, single_entry)?.0.pop();
        let first_id = oldest.as_ref().map_or(EntryId::default(), |(id, _)| *id);
        let optional_reply = |found: Option<(EntryId, Entry)>| {
            found.map_or(Reply::Nil, |(id, entry)| entry_reply(id, Some(entry.fields)))
        };

        Ok(Reply::Array(vec![
            Reply::from_count(state.entries),
            // The sizes of Redis's radix tree. Flin has none, but clients expect these fields.
            Reply::Int(0),
            Reply::Int(0),
            Reply::of(state.last),
            Reply::of(state.deleted),
            Reply::from_count(state.reported_added_count()),
            Reply::of(first_id),
            Reply::from_count(state.groups),
            optional_reply(oldest),
            optional_reply(newest),
        ]))
    }

    fn lag(&self, id: EntryId) -> Result<Lag> {
        let state = &self.state;
        let Some(next) = ids_after(&self.elements, &self.state, id)? else {
            return Ok(Lag { entries: 0, is_exact: true, oldest_ms: 0 });
        };
        let entries = state.entries.min(state.added - (next.number - 1));
        let lag = Lag { entries, is_exact: true, oldest_ms: next.first.ms };
        if state.deleted < next.first || id < state.first {
            return Ok(lag);
        }

        // Deleted entries have left gaps in the numbering, so count the entries up to the last gap.
        let mut entries = 0;
        let mut elements = 0;
        visit_ids(&self.elements, next.first, &mut |ids, _| {
            let is_past_gaps = ids.first > state.deleted;
            entries += if is_past_gaps { state.added - (ids.number - 1) } else { ids.count() };
            elements += 1;
            continue_if(!is_past_gaps && elements <= COUNTED_MAX)
        })?;

        let is_exact = elements <= COUNTED_MAX;
        Ok(Lag { entries: if is_exact { entries } else { lag.entries }, is_exact, ..lag })
    }

    fn groups(&self) -> Result<Reply> {
        let mut replies = Vec::new();
        for (name, group) in self.named::<ConsumerGroupState>(GROUPS)? {
            let read = added_until(&self.elements, &self.state, group.last)?;
            let read = read.saturating_add_signed(group.read_offset);
            let lag = self.lag(group.last)?;
            replies.push(Reply::of(StreamGroup {
                name,
                consumers: group.consumers,
                pending: group.pending,
                last_id: group.last,
                entries_read: read.min(self.state.reported_added_count()),
                lag: lag.is_exact.then_some(lag.entries),
            }));
        }
        Ok(Reply::Array(replies))
    }

    fn pending(&self, group: &[u8]) -> ReadResult {
        let stored @ ConsumerGroupState { pending: count, first_pending, .. } =
            self.group(group)?;
        if count == 0 {
            return Ok(Reply::Array(vec![Reply::Int(0), Reply::Nil, Reply::Nil, Reply::Nil]));
        }

        let from = pending(group, first_pending);
        let to = pending(group, EntryId::MAX);
        let mut last = EntryId::default();
        self.elements.visit_back(&from, &successor(&to), &mut |element, _| {
            last = id_of(element);
            ControlFlow::Break(())
        })?;

        // The stored bound is usually exact, and a lookup costs much less than a scan.
        let first = match self.elements.get(&from)? {
            Some(_) => Some(first_pending),
            None => stored.pending_ids(&self.elements, (group, None), first_pending, 1)?.pop(),
        };

        let mut by_consumer = Vec::new();
        for (name, Consumer { pending, .. }) in self.named(&consumers(group))? {
            if pending > 0 {
                let count = Reply::Bytes(pending.to_string().into());
                by_consumer.push(Reply::Array(vec![Reply::Bytes(name), count]));
            }
        }

        let [first, last] = [first.unwrap_or_default(), last].map(Reply::of);
        Ok(Reply::Array(vec![Reply::from_count(count), first, last, Reply::Array(by_consumer)]))
    }

    /// Returns the first `count` pending entries with `from <= id <= to` that satisfy `matches`.
    fn pending_range(
        &self,
        (name, group): (&[u8], &ConsumerGroupState),
        consumer: Option<&[u8]>,
        (mut from, to): (EntryId, EntryId),
        matches: impl Fn(&Pending) -> bool,
        count: usize,
    ) -> Result<Vec<(EntryId, Pending)>> {
        if consumer.is_none() {
            return self.scan_pending((name, group), (from, to), matches, count);
        }

        let mut found = Vec::new();
        let mut page_size = 1;
        loop {
            // Start with small pages and grow them, so that a short range reads little data.
            page_size = PENDING_PAGE.min(page_size * 4);
            let page = group.pending_ids(&self.elements, (name, consumer), from, page_size)?;
            for id in &page {
                if *id > to || found.len() >= count {
                    return Ok(found);
                }
                let entry: Option<Pending> = load(&self.elements, &pending(name, *id))?;
                found.extend(entry.filter(&matches).map(|entry| (*id, entry)));
            }

            match page.last().and_then(|last| last.next()) {
                Some(next) => from = next,
                None => return Ok(found),
            }
        }
    }

    /// Works like [`Stream::pending_range`] for all consumers, whose entries are adjacent.
    fn scan_pending(
        &self,
        (name, group): (&[u8], &ConsumerGroupState),
        (from, to): (EntryId, EntryId),
        matches: impl Fn(&Pending) -> bool,
        count: usize,
    ) -> Result<Vec<(EntryId, Pending)>> {
        // Stop at the last pending entry, because acknowledged ones leave tombstones behind it.
        let mut remaining = group.pending;
        let from = from.max(group.first_pending);
        let mut found = Vec::new();
        if count == 0 || remaining == 0 || from > to {
            return Ok(found);
        }

        let mut arena = Arena::default();
        let mut failure = None;
        let end = successor(&pending(name, to));
        self.elements.visit_range(&pending(name, from), Some(&end), &mut |element, value| {
            match Pending::decode(arena.copy(value)) {
                Ok(entry) if matches(&entry) => {
                    // Copy the name, which would otherwise keep the skipped entries in memory.
                    let consumer = Bytes::copy_from_slice(&entry.consumer);
                    found.push((id_of(element), Pending { consumer, ..entry }));
                }
                Ok(_) => {}
                Err(error) => failure = Some(error),
            }

            remaining -= 1;
            continue_if(failure.is_none() && found.len() < count && remaining > 0)
        })?;
        failure.map_or(Ok(found), Err)
    }

    /// Returns the name and value of each element that starts with `prefix`. The name is the part
    /// of the key after the prefix.
    fn named<S: Stored>(&self, prefix: &[u8]) -> Result<Vec<(Bytes, S)>> {
        let decode = |(key, value): (Bytes, _)| Ok((key.slice(prefix.len()..), S::decode(value)?));
        self.elements.with_prefix(prefix)?.into_iter().map(decode).collect()
    }
}

fn summary(state: StreamState) -> StreamSummary {
    let StreamState { entries, bytes, last: last_id, .. } = state;
    let [max_length, retention_ms, max_bytes, compact] = state.limits;
    StreamSummary { entries, bytes, last_id, max_length, retention_ms, max_bytes, compact }
}
