//! Modifies a consumer group's pending entries and consumers.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::Bytes;

use super::Stream;
use crate::collection::{Elements, Stored, load};
use crate::stream::entries::entries_in_same_element;
use crate::stream::layout::{
    Consumer, ConsumerGroupState, Entry, Pending, consumer, consumer_pending_element, group,
    pending,
};
use crate::stream::operation::EntryId;
use flin_storage::engine::Result;

/// The number of acknowledgements after which a consumer group looks up its first pending entry
/// again. This bounds the number of tombstones that a search skips before reaching that entry.
const TOMBSTONES_MAX: u64 = 64;

/// A consumer group, along with the consumers that the current write has changed.
/// [`ConsumerGroup::save`] writes both.
pub(super) struct ConsumerGroup<'s, 'o> {
    pub stream: &'s mut Stream<'o>,
    pub name: Bytes,
    pub group: ConsumerGroupState,
    changed_consumers: BTreeMap<Bytes, Consumer>,
    /// A cache of all stream entries in the range of ids around the most recent lookup.
    entry_cache: (RangeInclusive<EntryId>, Vec<(EntryId, Entry)>),
}

impl<'s, 'o> ConsumerGroup<'s, 'o> {
    /// Loads the consumer group with this name. Returns `None` if it does not exist.
    pub fn open(stream: &'s mut Stream<'o>, name: Bytes) -> Result<Option<Self>> {
        let Some(group) = load(&stream.elements, &group(&name))? else { return Ok(None) };
        let changed_consumers = BTreeMap::new();
        let empty_range = EntryId::MAX..=EntryId::default();
        let entry_cache = (empty_range, Vec::new());
        Ok(Some(ConsumerGroup { stream, name, group, changed_consumers, entry_cache }))
    }

    /// Returns whether the consumer group has a consumer with this name.
    pub fn has_consumer(&self, name: &Bytes) -> Result<bool> {
        let stored = || self.stream.elements.get(&consumer(&self.name, name));
        Ok(self.changed_consumers.contains_key(name) || stored()?.is_some())
    }

    /// Returns the consumer with this name, creating it if necessary.
    pub fn consumer(&mut self, name: &Bytes) -> Result<&mut Consumer> {
        if !self.changed_consumers.contains_key(name) {
            let stored = load(&self.stream.elements, &consumer(&self.name, name))?;
            self.group.consumers += u64::from(stored.is_none());
            self.changed_consumers.insert(name.clone(), stored.unwrap_or_default());
        }
        Ok(self.changed_consumers.get_mut(name).expect("it was inserted if it was missing"))
    }

    /// Looks up a stream entry.
    pub fn entry(&mut self, id: EntryId) -> Result<Option<Entry>> {
        let Some(state) = self.stream.state.filter(|state| id >= state.first) else {
            return Ok(None);
        };
        if !self.entry_cache.0.contains(&id) {
            let entries = entries_in_same_element(&self.stream.elements, &state, id)?;
            let last = entries.last().map_or(id, |(last, _)| *last);
            self.entry_cache = (id..=last, entries);
        }
        let entries = &self.entry_cache.1;
        let found = entries.binary_search_by_key(&id, |(id, _)| *id);
        Ok(found.ok().map(|index| entries[index].1.detached()))
    }

    /// Looks up a pending entry.
    pub fn pending(&self, id: EntryId) -> Result<Option<Pending>> {
        load(&self.stream.elements, &pending(&self.name, id))
    }

    /// Returns the first `count` pending ids starting at `from`, either for all consumers or for a
    /// single `consumer`.
    pub fn pending_ids(
        &self,
        consumer: Option<&[u8]>,
        from: EntryId,
        count: usize,
    ) -> Result<Vec<EntryId>> {
        self.group.pending_ids(&self.stream.elements, (&self.name, consumer), from, count)
    }

    /// Assigns an entry to a consumer. `old` is the previous pending entry, if there was one.
    pub fn assign(&mut self, id: EntryId, old: Option<&Pending>, new: Pending) -> Result<()> {
        let element = pending(&self.name, id);
        match old {
            None => {
                let is_only = self.group.pending == 0 && self.stream.elements.allows_format_3();
                self.group.first_pending =
                    if is_only { id } else { self.group.first_pending.min(id) };
                self.group.pending += 1;
                self.stream.elements.insert_new(element, new.encode());
            }
            Some(old) => self.stream.elements.replace(element, old.encode().len(), new.encode()),
        }

        let owner = old.map(|old| &old.consumer);
        if owner != Some(&new.consumer) {
            if let Some(owner) = owner {
                self.unassign(owner, id)?;
            }
            self.consumer(&new.consumer)?.pending += 1;
            let element = consumer_pending_element(&self.name, &new.consumer, id);
            self.stream.elements.insert_new(element, Bytes::new());
        }
        Ok(())
    }

    /// Removes an entry from the pending entries, and returns whether it was pending.
    pub fn remove_pending(&mut self, id: EntryId) -> Result<bool> {
        let Some(old) = self.pending(id)? else { return Ok(false) };
        self.stream.elements.remove_existing(pending(&self.name, id), old.encode().len());
        self.group.pending = self.group.pending.saturating_sub(1);
        self.group.tombstones += u64::from(self.stream.elements.allows_format_3());
        self.unassign(&old.consumer, id).map(|()| true)
    }

    fn unassign(&mut self, owner: &Bytes, id: EntryId) -> Result<()> {
        let consumer = self.consumer(owner)?;
        consumer.pending = consumer.pending.saturating_sub(1);
        self.stream.elements.remove_existing(consumer_pending_element(&self.name, owner, id), 0);
        Ok(())
    }

    /// Removes a consumer that has no pending entries.
    pub fn remove_consumer(&mut self, name: &Bytes) -> Result<()> {
        self.changed_consumers.remove(name);
        if self.stream.elements.remove(consumer(&self.name, name))?.is_some() {
            self.group.consumers = self.group.consumers.saturating_sub(1);
        }
        Ok(())
    }

    /// Writes the consumer group and its changed consumers.
    pub fn save(mut self) -> Result<()> {
        if self.group.pending == 0 || self.group.tombstones >= TOMBSTONES_MAX {
            let first = self.pending_ids(None, EntryId::default(), 1)?.pop();
            self.group.first_pending = first.unwrap_or_default();
            self.group.tombstones = 0;
        }
        let elements = &mut self.stream.elements;
        for (name, changed) in self.changed_consumers {
            elements.put(consumer(&self.name, &name), changed.encode())?;
        }
        elements.put(group(&self.name), self.group.encode())?;
        Ok(())
    }
}
