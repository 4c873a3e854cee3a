//! The log's in-memory index. It tracks each group's metadata, the location of each entry, the
//! amount of live data in each segment, and the cached data of recent entries.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use flin_storage::ids::{GroupId, LogIndex, Term};
use flin_storage::log::{Entry, EntryKind, LogError, Result};

use super::locations::{EntryLocation, EntryLocations};
use super::metadata::{Change, GroupMetadata};
use super::segment::Segment;

/// The memory overhead of a cached entry, in addition to its data.
const CACHED_ENTRY_BYTES: u64 = 64;

/// The eviction queue may hold two runs per cached entry plus this many additional runs. Beyond
/// that, its stale runs are removed.
const STALE_RUNS_MAX: usize = 1_024;

/// A segment and the amount of live data in it. An entry is live until it is compacted, truncated
/// or moved.
#[derive(Debug)]
pub(super) struct SegmentUsage<F> {
    pub segment: Arc<Segment<F>>,
    pub live_entries: u64,
    pub live_bytes: u64,
}

impl<F> SegmentUsage<F> {
    /// Creates the usage record for a segment that has no live entries.
    pub fn new(segment: Arc<Segment<F>>) -> Self {
        SegmentUsage { segment, live_entries: 0, live_bytes: 0 }
    }
}

/// The log's in-memory index. Only the writer modifies it.
#[derive(Debug)]
pub(super) struct Index<F> {
    pub groups: BTreeMap<GroupId, GroupLog>,
    /// The segments by sequence number. The last one is the active segment.
    pub segments: BTreeMap<u64, SegmentUsage<F>>,
    pub eviction: CacheEviction,
}

/// The source of an entry's data, which is either the cache or a segment.
pub(super) enum EntrySource<F> {
    Cached(Entry),
    Stored(LogIndex, EntryLocation, Arc<Segment<F>>),
}

impl<F> Index<F> {
    pub fn new(cache_bytes_max: u64) -> Self {
        let eviction = CacheEviction::new(cache_bytes_max);
        Index { groups: BTreeMap::new(), segments: BTreeMap::new(), eviction }
    }

    pub fn metadata(&self, group: GroupId) -> Option<GroupMetadata> {
        self.groups.get(&group).map(|group| group.metadata)
    }

    /// Sets a group's metadata and drops the entries that `change` removes. `metadata` must be the
    /// result that [`super::metadata::apply`] returned for `change`. For an append, the caller then
    /// adds the new entries with [`Self::push`].
    pub fn update(&mut self, id: GroupId, change: Change, metadata: GroupMetadata) {
        let empty = || GroupLog::new(metadata, EntryLocations::empty(metadata.base));
        let group = self.groups.entry(id).or_insert_with(empty);
        group.metadata = metadata;

        let cached_from = group.locations.len() - group.cached.len() as u64;
        let dropped = |location| remove_live(&mut self.segments, location);
        match change {
            Change::HardState(_) => return,
            Change::Compact { .. } => {
                // Compaction drops entries from the front. The other changes drop them from the
                // back.
                group.locations.compact(metadata.base, dropped);
                while group.cached.len() as u64 > group.locations.len() {
                    let data = group.cached.pop_front().expect("the cache is not empty");
                    self.eviction.removed(&data.1);
                }
                return;
            }
            Change::Append { first, .. } => group.locations.truncate(first, dropped),
            Change::Create { .. } | Change::Reset { .. } | Change::Remove(_) => {
                group.locations.clear(metadata.base, dropped);
            }
        }

        // Drop the cached data of the entries that were removed from the back.
        let cached = group.locations.len().saturating_sub(cached_from) as usize;
        for (_, data) in group.cached.drain(cached..) {
            self.eviction.removed(&data);
        }
    }

    /// Adds the next entry of an append. The append's metadata must already have been set with
    /// [`Self::update`].
    pub fn push(&mut self, id: GroupId, location: EntryLocation, data: Option<(EntryKind, Bytes)>) {
        let group = self.groups.get_mut(&id).expect("updated before entries are pushed");
        group.locations.push(location);
        add_live(&mut self.segments, location);
        if let Some((kind, data)) = data {
            self.eviction.added(&data);
            group.cached.push_back((kind, data));
        }
    }

    /// Changes the location of an entry. Returns false if there is no such entry.
    pub fn relocate(&mut self, id: GroupId, index: LogIndex, location: EntryLocation) -> bool {
        let Some(group) = self.groups.get_mut(&id) else { return false };
        let Ok(old) = group.locations.relocate(index, location) else { return false };
        if let Some(old) = old {
            remove_live(&mut self.segments, old);
        }
        add_live(&mut self.segments, location);
        true
    }

    /// Adds a group from the oldest segment's checkpoint. The caller supplies the locations of the
    /// group's entries later with [`Self::relocate`].
    ///
    /// # Errors
    /// Fails if the metadata is inconsistent.
    pub fn restore(&mut self, id: GroupId, metadata: GroupMetadata) -> Result<(), String> {
        let metadata = metadata.validated(id)?;
        let count = metadata.last.0 - metadata.base.0;
        let locations = EntryLocations::from_checkpoint(metadata.base, count);
        self.groups.insert(id, GroupLog::new(metadata, locations));
        Ok(())
    }

    /// Finishes replaying the log and validates the resulting index.
    ///
    /// # Errors
    /// Fails if an entry is missing from all segments or has an invalid term.
    pub fn finish_replay(&mut self) -> Result<(), String> {
        for (id, group) in &mut self.groups {
            group.locations.finish_replay().map_err(|entry| {
                format!(
                    "entry {entry} of group {id} is in no segment; an older segment was removed or \
                     is corrupted"
                )
            })?;
            group.check_terms().map_err(|what| format!("the log of group {id} {what}"))?;
        }
        Ok(())
    }

    /// Returns the sources of the entries with `from <= index < to`. Returns as many entries as fit
    /// in `bytes_max`, but at least one.
    pub fn locate_range(
        &self,
        id: GroupId,
        from: LogIndex,
        to: LogIndex,
        bytes_max: u64,
    ) -> Result<Vec<EntrySource<F>>> {
        if from >= to {
            return Ok(Vec::new());
        }

        self.check_range(id, LogIndex(self.base(id).0 + 1), from)?;
        self.check_range(id, from, LogIndex(to.0 - 1))?;
        let group = self.groups.get(&id).expect("it has entries");

        let mut sources = Vec::new();
        let mut bytes = 0;
        for index in (from.0..to.0).map(LogIndex) {
            let location = *group.locations.get(index).expect("the range was checked");
            bytes += u64::from(location.length);
            if bytes > bytes_max && !sources.is_empty() {
                break;
            }
            sources.push(self.locate(id, index).expect("the range was checked"));
        }
        Ok(sources)
    }

    /// Returns the source of an entry, or `None` if the entry is not in the log.
    pub fn locate(&self, id: GroupId, index: LogIndex) -> Option<EntrySource<F>> {
        let group = self.groups.get(&id)?;
        if let Some(entry) = group.cached_entry(index) {
            return Some(EntrySource::Cached(entry));
        }
        let location = *group.locations.get(index)?;
        let usage = self.segments.get(&location.segment)?;
        Some(EntrySource::Stored(index, location, usage.segment.clone()))
    }

    /// Checks that `index` is between `first` and the end of the log.
    pub fn check_range(&self, group: GroupId, first: LogIndex, index: LogIndex) -> Result<()> {
        let last = self.metadata(group).map_or(LogIndex(0), |metadata| metadata.last);
        if index < first {
            return Err(LogError::Compacted { group, index, first: self.base(group).next() });
        }
        if index > last {
            return Err(LogError::Unavailable { group, index, last });
        }
        Ok(())
    }

    pub fn base(&self, group: GroupId) -> LogIndex {
        self.metadata(group).map_or(LogIndex(0), |metadata| metadata.base)
    }

    /// Returns the total size of all segment files.
    pub fn segments_bytes(&self) -> u64 {
        self.segments.values().map(|usage| usage.segment.length).sum()
    }
}

fn add_live<F>(segments: &mut BTreeMap<u64, SegmentUsage<F>>, location: EntryLocation) {
    if let Some(usage) = segments.get_mut(&location.segment) {
        usage.live_entries += 1;
        usage.live_bytes += location.stored_bytes();
    }
}

fn remove_live<F>(segments: &mut BTreeMap<u64, SegmentUsage<F>>, location: EntryLocation) {
    if let Some(usage) = segments.get_mut(&location.segment) {
        usage.live_entries -= 1;
        usage.live_bytes -= location.stored_bytes();
    }
}

/// The in-memory state of one group's log.
#[derive(Debug)]
pub(super) struct GroupLog {
    pub metadata: GroupMetadata,
    /// The locations of the entries from `metadata.base + 1` to `metadata.last`.
    pub locations: EntryLocations,
    /// The data of the newest entries, in order.
    pub cached: VecDeque<(EntryKind, Bytes)>,
}

impl GroupLog {
    /// Creates a group log with the entries at `locations` and an empty cache.
    pub fn new(metadata: GroupMetadata, locations: EntryLocations) -> Self {
        GroupLog { metadata, locations, cached: VecDeque::new() }
    }

    /// Returns the term at `index`, or `None` if `index` is neither an entry nor the base.
    pub fn term(&self, index: LogIndex) -> Option<Term> {
        if index == self.metadata.base {
            return Some(self.metadata.base_term);
        }
        self.locations.get(index).map(|location| location.term)
    }

    /// Returns the entry at `index` if its data is cached.
    pub fn cached_entry(&self, index: LogIndex) -> Option<Entry> {
        let location = self.locations.get(index)?;
        let from_end = usize::try_from(self.metadata.last.0 - index.0).ok()?;
        let at = self.cached.len().checked_sub(from_end + 1)?;
        let (kind, data) = &self.cached[at];
        Some(Entry { index, term: location.term, kind: *kind, data: data.clone() })
    }

    /// Returns the index of the oldest cached entry.
    pub fn first_cached(&self) -> Option<LogIndex> {
        let count = self.cached.len() as u64;
        (count > 0).then(|| LogIndex(self.metadata.last.0 + 1 - count))
    }

    /// Checks that terms never decrease from one entry to the next, and that the final term matches
    /// the last term in the metadata.
    pub fn check_terms(&self) -> Result<(), String> {
        let GroupMetadata { base, base_term, last_term, .. } = self.metadata;
        let mut previous = base_term;
        for (&EntryLocation { term, .. }, index) in self.locations.iter().zip(base.0 + 1..) {
            if term < previous {
                return Err(format!("falls from term {previous} to {term} at entry {index}"));
            }
            previous = term;
        }

        if previous != last_term {
            return Err(format!("ends in term {previous} instead of term {last_term}"));
        }
        Ok(())
    }
}

/// Tracks the cache's total size across all groups and the order in which entries were written. The
/// data itself is stored in [`GroupLog::cached`].
///
/// The oldest data is evicted first, regardless of its group, because followers usually need only
/// the newest entries.
#[derive(Debug)]
pub(super) struct CacheEviction {
    pub bytes_max: u64,
    bytes: u64,
    entries: usize,
    /// The runs of written entries, oldest first. Each run is identified by its group and last
    /// index.
    runs: VecDeque<(GroupId, LogIndex)>,
}

impl CacheEviction {
    pub fn new(bytes_max: u64) -> Self {
        CacheEviction { bytes_max, bytes: 0, entries: 0, runs: VecDeque::new() }
    }

    /// Accounts for an entry that was added to the cache.
    pub fn added(&mut self, data: &Bytes) {
        self.bytes += size_bytes(data);
        self.entries += 1;
    }

    /// Accounts for an entry that was removed from the cache.
    pub fn removed(&mut self, data: &Bytes) {
        self.bytes -= size_bytes(data);
        self.entries -= 1;
    }

    /// Records a run of entries in `group` that ends at `last`, then evicts the oldest runs until
    /// the cache is within its size limit.
    pub fn evict(
        &mut self,
        groups: &mut BTreeMap<GroupId, GroupLog>,
        group: GroupId,
        last: LogIndex,
    ) {
        self.runs.push_back((group, last));

        while self.bytes > self.bytes_max {
            let Some((id, last)) = self.runs.pop_front() else { break };
            let Some(group) = groups.get_mut(&id) else { continue };
            // If this run has been overwritten, the entries that replaced it are evicted earlier
            // than necessary, which is harmless.
            while group.first_cached().is_some_and(|first| first <= last) {
                let (_, data) = group.cached.pop_front().expect("there is a first one");
                self.removed(&data);
            }
        }

        // Entries that are compacted or truncated leave stale runs behind in the queue.
        if self.runs.len() > STALE_RUNS_MAX + 2 * self.entries {
            self.runs.retain(|(id, last)| {
                let first = groups.get(id).and_then(GroupLog::first_cached);
                first.is_some_and(|first| first <= *last)
            });
        }
    }
}

fn size_bytes(data: &Bytes) -> u64 {
    data.len() as u64 + CACHED_ENTRY_BYTES
}

#[cfg(test)]
mod tests {
    use flin_storage::ids::ReplicaId;
    use flin_storage::log::{GroupRecord, HardState};

    use super::*;

    fn group(last: u64) -> GroupLog {
        let metadata = GroupMetadata {
            record: GroupRecord::Hosted(ReplicaId(1)),
            base: LogIndex(0),
            base_term: Term(0),
            last: LogIndex(last),
            last_term: Term(1),
            hard_state: HardState::default(),
        };
        GroupLog::new(metadata, EntryLocations::empty(metadata.base))
    }

    #[test]
    fn oldest_run_of_any_group_is_evicted_first_and_the_limit_holds() {
        let mut eviction = CacheEviction::new(300);
        let mut groups = BTreeMap::from([(GroupId(1), group(0)), (GroupId(2), group(0))]);

        for round in 0..4 {
            let id = GroupId(1 + round % 2);
            let data = Bytes::from_static(&[0; 36]);
            eviction.added(&data);
            let group = groups.get_mut(&id).expect("one of two");
            group.cached.push_back((EntryKind::Command, data));
            group.metadata.last = group.metadata.last.next();
            let last = group.metadata.last;
            eviction.evict(&mut groups, id, last);
            assert!(eviction.bytes <= 300);
        }

        assert_eq!(groups[&GroupId(1)].cached.len(), 1);
        assert_eq!(groups[&GroupId(2)].cached.len(), 2);
    }

    #[test]
    fn runs_without_cached_entries_are_removed() {
        let mut eviction = CacheEviction::new(300);
        let mut groups = BTreeMap::from([(GroupId(1), group(0))]);
        for index in 1..10 * STALE_RUNS_MAX as u64 {
            eviction.evict(&mut groups, GroupId(1), LogIndex(index));
        }
        assert!(eviction.runs.len() <= STALE_RUNS_MAX);
    }
}
