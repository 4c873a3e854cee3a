//! Tracks where each entry of a group's log is stored.
//!
//! During replay, the number of entries comes from the first checkpoint, and their locations come
//! from the records that follow it. Most of those entries may have been compacted since then, and
//! their segments dropped. An entry therefore only uses memory once a record that contains it has
//! been read. This also means that a corrupted count cannot make the process allocate more memory
//! than the files justify.

use std::collections::{BTreeMap, VecDeque};

use flin_storage::ids::{LogIndex, Term};

use super::payload::ENTRY_HEADER_BYTES;

/// The location of an entry on disk. The index stores a 24-byte location for every entry in the
/// log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EntryLocation {
    pub term: Term,
    /// The sequence number of the segment.
    pub segment: u64,
    /// The offset of the entry's header in the segment.
    pub offset: u32,
    /// The length of the entry's data.
    pub length: u32,
}

impl EntryLocation {
    /// Returns the number of bytes that the entry occupies in its segment.
    pub fn stored_bytes(&self) -> u64 {
        ENTRY_HEADER_BYTES as u64 + u64::from(self.length)
    }

    /// Returns the offset just past the entry's data.
    pub fn end(&self) -> u64 {
        u64::from(self.offset) + self.stored_bytes()
    }
}

/// The locations of a group's entries, starting at index `base + 1`.
#[derive(Debug, Default)]
pub(super) struct EntryLocations {
    base: LogIndex,
    /// The number of entries that the checkpoint covers, starting at `base + 1`. It is zero once
    /// replay has finished.
    checkpointed: u64,
    /// The locations of the checkpointed entries whose records have been read so far.
    replayed: BTreeMap<LogIndex, EntryLocation>,
    /// The locations of the entries that follow the checkpointed entries.
    appended: VecDeque<EntryLocation>,
}

impl EntryLocations {
    /// Creates an empty list whose first entry will follow `base`.
    pub fn empty(base: LogIndex) -> Self {
        Self::from_checkpoint(base, 0)
    }

    /// Creates a list of `count` entries after `base` whose locations are not known yet.
    pub fn from_checkpoint(base: LogIndex, count: u64) -> Self {
        EntryLocations { base, checkpointed: count, ..EntryLocations::default() }
    }

    /// Returns the number of entries, including entries whose location is not known yet.
    pub fn len(&self) -> u64 {
        self.checkpointed + self.appended.len() as u64
    }

    /// Returns an entry's location, or `None` if there is no such entry or its location is not
    /// known yet.
    pub fn get(&self, index: LogIndex) -> Option<&EntryLocation> {
        match self.position(index)?.checked_sub(self.checkpointed) {
            None => self.replayed.get(&index),
            Some(at) => self.appended.get(usize::try_from(at).ok()?),
        }
    }

    /// Iterates over the locations of all entries. Replay must have finished.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &EntryLocation> {
        debug_assert_eq!(self.checkpointed, 0, "the log is replayed");
        self.appended.iter()
    }

    /// Adds the next entry.
    pub fn push(&mut self, location: EntryLocation) {
        self.appended.push_back(location);
    }

    /// Changes an entry's location and returns the old location, if it was known.
    ///
    /// # Errors
    /// Fails if there is no such entry or if the entry has a different term.
    pub fn relocate(
        &mut self,
        index: LogIndex,
        location: EntryLocation,
    ) -> Result<Option<EntryLocation>, ()> {
        let position = self.position(index).filter(|at| *at < self.len()).ok_or(())?;
        if self.get(index).is_some_and(|old| old.term != location.term) {
            return Err(());
        }
        Ok(match position.checked_sub(self.checkpointed) {
            None => self.replayed.insert(index, location),
            Some(at) => Some(std::mem::replace(&mut self.appended[at as usize], location)),
        })
    }

    /// Drops the entries up to and including `base`, and passes their locations to `dropped`.
    pub fn compact(&mut self, base: LogIndex, dropped: impl FnMut(EntryLocation)) {
        let count = base.0 - self.base.0;
        let checkpointed = count.min(self.checkpointed);
        let rest = self.replayed.split_off(&base.next());
        let replayed = std::mem::replace(&mut self.replayed, rest);
        let appended = self.appended.drain(..(count - checkpointed) as usize);
        replayed.into_values().chain(appended).for_each(dropped);
        self.checkpointed -= checkpointed;
        self.base = base;
    }

    /// Drops the entries starting at `first`, and passes their locations to `dropped`. `first` must
    /// be at most one past the last entry.
    pub fn truncate(&mut self, first: LogIndex, dropped: impl FnMut(EntryLocation)) {
        let count = first.0 - self.base.0 - 1;
        let replayed = self.replayed.split_off(&first);
        let appended = self.appended.drain(count.saturating_sub(self.checkpointed) as usize..);
        replayed.into_values().chain(appended).for_each(dropped);
        self.checkpointed = self.checkpointed.min(count);
    }

    /// Drops all entries, and passes their locations to `dropped`. The next entry follows `base`.
    pub fn clear(&mut self, base: LogIndex, dropped: impl FnMut(EntryLocation)) {
        let EntryLocations { replayed, appended, .. } = std::mem::replace(self, Self::empty(base));
        replayed.into_values().chain(appended).for_each(dropped);
    }

    /// Finishes the replay, after which every entry has a location.
    ///
    /// # Errors
    /// Returns the index of the first entry for which no record was read.
    pub fn finish_replay(&mut self) -> Result<(), LogIndex> {
        let indexes = (self.base.0 + 1..).take(self.checkpointed as usize).map(LogIndex);
        let mut replayed = self.replayed.keys().copied();
        // The loop is bounded by the number of entries that were actually read, even if the
        // checkpoint's count is corrupted.
        for index in indexes {
            if replayed.next() != Some(index) {
                return Err(index);
            }
        }

        let mut all: VecDeque<_> = std::mem::take(&mut self.replayed).into_values().collect();
        all.append(&mut self.appended);
        self.checkpointed = 0;
        self.appended = all;
        Ok(())
    }

    /// Returns the number of entries before `index`, or `None` if `index` is not after the base.
    fn position(&self, index: LogIndex) -> Option<u64> {
        index.0.checked_sub(self.base.0)?.checked_sub(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn location(offset: u32) -> EntryLocation {
        EntryLocation { term: Term(1), segment: 1, offset, length: 0 }
    }

    fn offsets(locations: &EntryLocations) -> Vec<Option<u32>> {
        let indexes = (locations.base.0 + 1..).take(locations.len() as usize);
        indexes
            .map(|index| locations.get(LogIndex(index)).map(|location| location.offset))
            .collect()
    }

    /// Returns the checkpointed entries 11 to 14, of which only 13 has been replayed, followed by
    /// the appended entries 15 and 16.
    fn six_entries() -> EntryLocations {
        let mut locations = EntryLocations::from_checkpoint(LogIndex(10), 4);
        assert_eq!(locations.relocate(LogIndex(13), location(13)), Ok(None));
        [15, 16].into_iter().for_each(|offset| locations.push(location(offset)));
        locations
    }

    #[test]
    fn compaction_drops_entries_from_the_front() {
        for base in 10..=16 {
            let mut locations = six_entries();
            let mut dropped = Vec::new();
            locations.compact(LogIndex(base), |location| dropped.push(u64::from(location.offset)));
            let all = [None, None, Some(13), None, Some(15), Some(16)];
            assert_eq!(offsets(&locations), all[base as usize - 10..], "up to {base}");
            let known: Vec<u64> =
                [13, 15, 16].into_iter().filter(|offset| *offset <= base).collect();
            assert_eq!(dropped, known, "up to {base}");
        }
    }

    #[test]
    fn truncation_drops_entries_from_the_back() {
        for first in 11..=17 {
            let mut locations = six_entries();
            let mut dropped = Vec::new();
            locations
                .truncate(LogIndex(first), |location| dropped.push(u64::from(location.offset)));
            let all = [None, None, Some(13), None, Some(15), Some(16)];
            assert_eq!(offsets(&locations), all[..first as usize - 11], "from {first}");
            let known: Vec<u64> =
                [13, 15, 16].into_iter().filter(|offset| *offset >= first).collect();
            assert_eq!(dropped, known, "from {first}");
            locations.push(location(99));
            assert_eq!(locations.get(LogIndex(first)), Some(&location(99)));
        }
    }

    #[test]
    fn replay_ends_once_all_entries_of_the_checkpoint_were_read() {
        let mut locations = six_entries();
        assert_eq!(locations.finish_replay(), Err(LogIndex(11)));

        for index in [14, 11, 12] {
            assert_eq!(locations.relocate(LogIndex(index), location(index as u32)), Ok(None));
        }
        assert_eq!(locations.finish_replay(), Ok(()));
        assert_eq!(offsets(&locations), (11..=16).map(Some).collect::<Vec<_>>());

        assert_eq!(locations.relocate(LogIndex(12), location(20)), Ok(Some(location(12))));
        let other = EntryLocation { term: Term(2), ..location(0) };
        assert_eq!(locations.relocate(LogIndex(12), other), Err(()), "another term");
        assert_eq!(locations.relocate(LogIndex(17), location(0)), Err(()), "no such entry");
        assert_eq!(locations.relocate(LogIndex(10), location(0)), Err(()), "not after the base");
    }
}
