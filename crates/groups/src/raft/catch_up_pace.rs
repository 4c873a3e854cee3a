//! Slows catching up down while the writes of clients are slow (ADR 34).
//!
//! A follower that was away takes old entries as fast as it can, which costs its leaders processor time, disk and
//! network. So while commits are slow, old entries are sent only 1.5 times as fast as new ones are written: the follower
//! still catches up, in about twice the time that it was away. While commits are fast, the limit grows until there is none.

use std::collections::BTreeMap;

use flin_storage::ids::GroupId;

use crate::raft::group::Group;

/// Commits are slow if their mean time in a tick exceeds this.
const SLOW_COMMIT_US: u64 = 10_000;
/// The rate of old entries, in percent of that of new ones. At the maximum there is no limit.
const PACE_PERCENT_MIN: u64 = 150;
const PACE_PERCENT_MAX: u64 = 25_600;
/// New entries count as at least so many bytes in a tick.
const WRITTEN_BYTES_MIN: u64 = 256 << 10;
/// A group whose write has waited so long may need the follower for its majority, and has no limit.
const STALLED_US: u64 = 300_000;

/// The limit of one node, and what was measured for it since the last tick.
pub(crate) struct CatchUpPace {
    pace_percent: u64,
    written_bytes: u64,
    commits: u64,
    commit_us: u64,
}

impl CatchUpPace {
    pub(crate) fn new() -> Self {
        CatchUpPace::with_pace(PACE_PERCENT_MAX)
    }

    fn with_pace(pace_percent: u64) -> Self {
        CatchUpPace { pace_percent, written_bytes: 0, commits: 0, commit_us: 0 }
    }

    /// Counts entries that were proposed here, and are committed after `took_us`.
    pub(crate) fn committed(&mut self, bytes: u64, took_us: u64) {
        self.written_bytes += bytes;
        self.commits += 1;
        self.commit_us += took_us;
    }

    /// Lets a tick pass, and divides the next limit among the groups with a follower that catches up.
    pub(crate) fn tick(&mut self, groups: &mut BTreeMap<GroupId, Group>, now_us: u64) {
        let sending = groups.values().filter(|hosted| hosted.replica.sends_old_entries()).count();
        let share = self.next_limit().map(|bytes| bytes / sending.max(1) as u64);
        for hosted in groups.values_mut() {
            let is_stalled = hosted.awaits_commit()
                && now_us.saturating_sub(hosted.pending_since_us) >= STALLED_US;
            hosted.replica.limit_old_entries(share.filter(|_| !is_stalled));
        }
    }

    /// The bytes of old entries that all leaders may send until the next tick; `None` is no limit.
    fn next_limit(&mut self) -> Option<u64> {
        let pace_percent = if self.commit_us > self.commits * SLOW_COMMIT_US {
            PACE_PERCENT_MIN
        } else {
            (self.pace_percent + self.pace_percent / 4).min(PACE_PERCENT_MAX)
        };
        let written_bytes = self.written_bytes.max(WRITTEN_BYTES_MIN);
        *self = CatchUpPace::with_pace(pace_percent);
        (pace_percent < PACE_PERCENT_MAX).then_some(written_bytes * pace_percent / 100)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_commits_set_a_limit_that_fast_ones_lift() {
        let mut pace = CatchUpPace::new();
        let mut tick = |bytes, took_us| {
            pace.committed(bytes, took_us);
            pace.next_limit()
        };
        assert_eq!(tick(1 << 20, SLOW_COMMIT_US), None);
        assert_eq!(tick(1 << 20, SLOW_COMMIT_US + 1), Some(3 << 19));
        assert_eq!(tick(1, SLOW_COMMIT_US + 1), Some(WRITTEN_BYTES_MIN * 3 / 2));
        assert_eq!(tick(1_000_000, 1), Some(1_870_000));
        assert!((0..30).any(|_| tick(1 << 20, 1).is_none()));
    }
}
