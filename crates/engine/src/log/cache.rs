//! Eviction of entry data from memory: the data that was written first goes first, whichever group
//! it belongs to.
//!
//! Followers usually need only the newest entries.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use flin_storage::ids::{GroupId, LogIndex};

use super::group::GroupLog;

/// The memory that a cached entry takes besides its data.
const CACHED_ENTRY_BYTES: u64 = 64;

/// Runs in the queue, beyond two for each cached entry, before the stale ones are removed.
const STALE_RUNS_MAX: usize = 1_024;

/// Counts the cached bytes of all groups, and knows which were written first. The data itself is in
/// [`GroupLog::cached`].
#[derive(Debug)]
pub(super) struct CacheEviction {
    bytes_max: u64,
    bytes: u64,
    entries: usize,
    /// The runs of entries that were written, each by its last index, the oldest first.
    runs: VecDeque<(GroupId, LogIndex)>,
}

impl CacheEviction {
    pub fn new(bytes_max: u64) -> Self {
        CacheEviction { bytes_max, bytes: 0, entries: 0, runs: VecDeque::new() }
    }

    /// Counts an entry that was added to the cache.
    pub fn added(&mut self, data: &Bytes) {
        self.bytes += size_bytes(data);
        self.entries += 1;
    }

    /// Counts an entry that was removed from the cache.
    pub fn removed(&mut self, data: &Bytes) {
        self.bytes -= size_bytes(data);
        self.entries -= 1;
    }

    /// Adds a run of `group` that ends with `last`, then evicts the oldest runs until the limit holds.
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
            // If other entries took the place of this run, they are evicted earlier than necessary,
            // which is harmless.
            while group.first_cached().is_some_and(|first| first <= last) {
                let (_, data) = group.cached.pop_front().expect("there is a first one");
                self.removed(&data);
            }
        }
        // Compacted and truncated entries leave their runs in the queue.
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
    use flin_storage::ids::{ReplicaId, Term};
    use flin_storage::log::{EntryKind, GroupRecord, HardState};

    use super::*;
    use crate::log::locations::EntryLocations;
    use crate::log::metadata::GroupMetadata;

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
    fn oldest_run_of_any_group_goes_first_and_the_limit_holds() {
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
