//! Reclaims disk space by dropping segments, oldest first, once they have no live entries.
//!
//! **Purpose.** Reclaiming keeps the log within its budget even though groups compact their entries
//! at different rates.
//!
//! **Invariant.** Segments are dropped in order, so the log is always a contiguous chain. A segment
//! is needed only for its live entries, because every newer segment begins with a checkpoint of all
//! other state. The records that made a segment's entries obsolete are synced before the segment is
//! dropped, so a crash cannot bring back an entry whose data is gone.
//!
//! **Moving entries.** A rarely written group may have a single live entry in the oldest segment,
//! which prevents the whole log from shrinking. So while the log is over its budget, the live
//! entries in old segments are copied into the active segment. This is only done for segments that
//! are at least half dead, so it frees at least as many bytes as it writes.

use std::sync::Arc;

use flin_storage::disk::Disk;
use flin_storage::ids::{GroupId, LogIndex};
use flin_storage::log::{LogError, Result};

use super::SharedLog;
use super::index::{EntrySource, Index};
use super::kept::set_aside;
use super::locations::EntryLocation;
use super::read::fetch;
use super::segment::Segment;

/// The maximum number of entry bytes to move in one step. The limit bounds how long other writes
/// wait.
const MOVE_BYTES_MAX: u64 = 1 << 20;

/// The group and index at which to resume moving entries.
type Cursor = (GroupId, LogIndex);

/// Consecutive entries of one group that are moved together.
struct Run<F> {
    group: GroupId,
    sources: Vec<EntrySource<F>>,
}

impl<D: Disk> SharedLog<D> {
    pub(super) fn reclaim_segments(&self, budget_bytes: u64) -> Result<()> {
        self.check()?;
        // Only consider segments older than the active one, so that this call never moves an entry
        // twice.
        let newest = self.writer().active.sequence;
        loop {
            self.drop_dead_segments(budget_bytes)?;
            let free_bytes = self.pool.size_bytes();
            let Some(limit) =
                self.index().last_segment_worth_moving(newest, budget_bytes, free_bytes)
            else {
                return Ok(());
            };
            self.move_entries(limit)?;
        }
    }

    /// Drops the oldest segments as long as they have no live entries.
    fn drop_dead_segments(&self, budget_bytes: u64) -> Result<()> {
        let dead = {
            let writer = self.writer();
            // The records that made the entries obsolete must be durable before the entries are
            // deleted.
            self.sync_segment(&writer.active, writer.position)?;
            assert_eq!(
                writer.active.synced(),
                writer.position,
                "the records that make a segment obsolete must be synced before it is dropped"
            );
            self.index_mut().take_dead_segments()
        };
        if dead.is_empty() {
            return Ok(());
        }

        let free_bytes_max = budget_bytes.saturating_sub(self.index().segments_bytes());
        let (kept, dead): (Vec<_>, _) = dead.into_iter().partition(|segment| segment.is_kept());
        let renamed = kept.iter().try_for_each(|segment| set_aside(&self.disk, &segment.path));
        renamed.and_then(|()| self.pool.retire(dead, free_bytes_max)).map_err(|source| {
            let act = format!("recycle or remove old log segments in {}", self.dir.display());
            self.stop(LogError::Disk { act, source })
        })
    }

    /// Copies the live entries of all segments up to `limit` into the active segment. The writer
    /// lock is released between steps so that other writes can proceed.
    fn move_entries(&self, limit: u64) -> Result<()> {
        let mut cursor = Some((GroupId(0), LogIndex(0)));
        while let Some(from) = cursor {
            let mut writer = self.writer();
            self.check()?;
            let writer = &mut *writer;

            let (runs, next) = self.index().entries_to_move(from, limit);
            cursor = next;
            if runs.is_empty() {
                continue;
            }

            writer.begin_record();
            let mut moved = Vec::new();
            for run in runs {
                let entries = fetch(run.group, &run.sources)?;
                writer.record.put_moved(run.group, &entries);
                for entry in entries {
                    moved.push((run.group, entry.index, entry.term, entry.data.len() as u32));
                }
            }

            // Write the copies, then point the index at their new locations.
            let offset = self.write_record(writer)?;
            let segment = writer.active.sequence;
            let mut index = self.index_mut();
            for ((group, at, term, length), in_record) in
                moved.into_iter().zip(&writer.record.entry_offsets)
            {
                let offset = offset + *in_record as u32;
                let location = EntryLocation { term, segment, offset, length };
                let is_known = index.relocate(group, at, location);
                debug_assert!(is_known, "only the writer changes the index, and its lock is held");
            }
        }
        Ok(())
    }
}

impl<F> Index<F> {
    /// Returns, for each group, the last entry that is stored outside the newest segments. The
    /// newest segments are those that together fit in `kept_bytes`.
    pub(super) fn older_than(&self, kept_bytes: u64) -> Vec<(GroupId, LogIndex)> {
        let mut bytes = 0;
        let newest_old = self.segments.iter().rfind(|(_, usage)| {
            bytes += usage.segment.length;
            bytes > kept_bytes
        });
        let Some((limit, _)) = newest_old else { return Vec::new() };

        let old = self.groups.iter().filter_map(|(id, group)| {
            // A moved entry can be in a newer segment than the entries that follow it, so a binary
            // search would not work.
            let newer = group.locations.iter().rev().position(|entry| entry.segment <= *limit)?;
            Some((*id, LogIndex(group.metadata.last.0 - newer as u64)))
        });
        old.collect()
    }

    /// Removes the oldest segments that have no live entries from the index and returns them. The
    /// newest segment is never removed.
    fn take_dead_segments(&mut self) -> Vec<Arc<Segment<F>>> {
        let mut dead = Vec::new();
        while self.segments.len() > 1
            && let Some(oldest) = self.segments.first_entry()
            && oldest.get().live_entries == 0
        {
            dead.push(oldest.remove().segment);
        }

        if let Some(dropped) = dead.last() {
            let mut locations = self.groups.values().flat_map(|group| group.locations.iter());
            debug_assert!(
                locations.all(|location| location.segment > dropped.sequence),
                "a segment must not be dropped while it holds a live entry"
            );
        }
        dead
    }

    /// Returns the last segment whose live entries should be moved. Returns `None` if the log is
    /// within its budget or if moving entries would write more bytes than it frees.
    fn last_segment_worth_moving(
        &self,
        newest: u64,
        budget_bytes: u64,
        free_bytes: u64,
    ) -> Option<u64> {
        if self.segments_bytes() + free_bytes <= budget_bytes {
            return None;
        }

        // Find the shortest prefix of the sealed segments that is at most half live.
        let mut bytes = 0;
        let mut live_bytes = 0;
        for (sequence, usage) in self.segments.range(..newest) {
            bytes += usage.segment.length;
            live_bytes += usage.live_bytes;
            if live_bytes <= bytes / 2 {
                return Some(*sequence);
            }
        }
        None
    }

    /// Returns the next live entries to move out of the segments up to `limit`, starting at the
    /// cursor `from`, along with the cursor at which to continue. Returns at least one entry if any
    /// are left.
    fn entries_to_move(&self, from: Cursor, limit: u64) -> (Vec<Run<F>>, Option<Cursor>) {
        let mut runs: Vec<Run<F>> = Vec::new();
        let mut bytes = 0;
        for (id, group) in self.groups.range(from.0..) {
            let first = group.metadata.base.next();
            let start = if *id == from.0 { first.max(from.1) } else { first };
            let mut expected = None;

            for index in (start.0..=group.metadata.last.0).map(LogIndex) {
                let location = group.locations.get(index).expect("within the log");
                if location.segment > limit {
                    continue;
                }
                if bytes >= MOVE_BYTES_MAX {
                    return (runs, Some((*id, index)));
                }

                bytes += location.stored_bytes();
                if expected != Some(index) {
                    runs.push(Run { group: *id, sources: Vec::new() });
                }
                let run = runs.last_mut().expect("a run was started above");
                run.sources.push(self.locate(*id, index).expect("within the log"));
                expected = Some(index.next());
            }
        }
        (runs, None)
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;
    use crate::log::index::SegmentUsage;

    /// Returns the last segment worth moving in a log that is over its budget. The log's segments
    /// are 100 bytes long and have the given `live_bytes`.
    fn last_moved_segment(live_bytes: &[u64]) -> Option<u64> {
        let mut index = Index::new(0);
        for (&live_bytes, sequence) in live_bytes.iter().zip(1..) {
            let segment = Arc::new(Segment::new(sequence, PathBuf::new(), (), 100, 0));
            index.segments.insert(sequence, SegmentUsage { segment, live_entries: 1, live_bytes });
        }
        index.last_segment_worth_moving(u64::MAX, 0, 1)
    }

    #[test]
    fn only_prefixes_that_are_at_least_half_dead_are_moved() {
        assert_eq!(last_moved_segment(&[10, 100]), Some(1));
        assert_eq!(last_moved_segment(&[90, 10, 100]), Some(2));
        assert_eq!(last_moved_segment(&[100, 90, 80]), None);
        assert_eq!(last_moved_segment(&[]), None);
    }
}
