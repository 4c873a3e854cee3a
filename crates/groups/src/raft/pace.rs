//! Throttles follower catch-up and snapshots when they slow down client writes. Both are paced by
//! the commit latency measured during each tick.

use std::collections::BTreeMap;
use std::time::Duration;

use flin_storage::ids::GroupId;

use crate::raft::group::RaftGroup;

/// Statistics on the entries that this node proposed and that were committed since the last tick.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CommitTimes {
    pub(crate) bytes: u64,
    commits: u64,
    total_us: u64,
}

impl CommitTimes {
    /// Records a commit of `bytes` bytes of entries that took `took_us`.
    pub(crate) fn add(&mut self, bytes: u64, took_us: u64) {
        self.bytes += bytes;
        self.commits += 1;
        self.total_us += took_us;
    }

    /// Returns the mean commit latency, or `None` if there were no commits.
    pub(crate) fn mean_us(self) -> Option<f64> {
        (self.commits > 0).then(|| self.total_us as f64 / self.commits as f64)
    }

    #[cfg(test)]
    pub(crate) fn single(bytes: u64, took_us: u64) -> Self {
        CommitTimes { bytes, commits: 1, total_us: took_us }
    }
}

/// The mean commit latency in a tick above which commits count as slow.
const SLOW_COMMIT_US: u64 = 10_000;
/// The bounds on the rate of old entries, as a percentage of the rate of new entries. At the
/// maximum, the rate is unlimited.
const PACE_PERCENT_MIN: u64 = 150;
const PACE_PERCENT_MAX: u64 = 25_600;
/// Each tick is assumed to have written at least this many bytes of new entries.
const WRITTEN_BYTES_MIN: u64 = 256 << 10;
/// How long a group's write may wait before the group's limit is lifted, because the group may need
/// the follower for its majority.
const STALLED_US: u64 = 300_000;

/// A node's rate limit for follower catch-up, which applies while client writes are slow
/// (docs/internals/replication.md).
///
/// A follower that has been offline receives old entries as fast as it can, which costs its leaders
/// CPU time, disk bandwidth and network bandwidth. While commits are slow, old entries are
/// therefore sent only 1.5 times as fast as new entries are written. The follower still catches up,
/// in about twice the time that it was offline. While commits are fast, the limit grows until it is
/// lifted.
pub(crate) struct CatchUpThrottle {
    pace_percent: u64,
}

impl CatchUpThrottle {
    pub(crate) fn new() -> Self {
        CatchUpThrottle { pace_percent: PACE_PERCENT_MAX }
    }

    /// Advances by one tick, and divides the next limit among the groups that have a follower
    /// catching up.
    pub(crate) fn tick(
        &mut self,
        commits: CommitTimes,
        groups: &mut BTreeMap<GroupId, RaftGroup>,
        now_us: u64,
    ) {
        let sending =
            groups.values().filter(|hosted| hosted.replica.is_catching_up_follower()).count();
        let share = self.next_limit(commits).map(|bytes| bytes / sending.max(1) as u64);
        for hosted in groups.values_mut() {
            let is_stalled = hosted.awaits_commit()
                && now_us.saturating_sub(hosted.pending_since_us) >= STALLED_US;
            hosted.replica.limit_old_entries(share.filter(|_| !is_stalled));
        }
    }

    /// Returns the number of bytes of old entries that all leaders together may send before the
    /// next tick, or `None` if there is no limit.
    fn next_limit(&mut self, commits: CommitTimes) -> Option<u64> {
        self.pace_percent = if commits.mean_us().is_some_and(|mean| mean > SLOW_COMMIT_US as f64) {
            PACE_PERCENT_MIN
        } else {
            (self.pace_percent + self.pace_percent / 4).min(PACE_PERCENT_MAX)
        };
        let written_bytes = commits.bytes.max(WRITTEN_BYTES_MIN);
        (self.pace_percent < PACE_PERCENT_MAX).then_some(written_bytes * self.pace_percent / 100)
    }
}

/// Commits count as slow if their mean latency in a tick exceeds the usual latency by this fraction
/// plus `MARGIN_US`. At that point, clients that wait for each reply still get more than half their
/// usual throughput.
const TOLERANCE: f64 = 0.75;
const MARGIN_US: f64 = 300.0;
/// The weight of one tick in the moving average of the usual latency.
const SMOOTHING: f64 = 0.02;
const DECREASE: f64 = 0.8;
const INCREASE: f64 = 1.1;
/// The minimum snapshot rate, which guarantees that a repair finishes regardless of client load.
const BYTES_PER_SECOND_MIN: f64 = (32 << 20) as f64;
/// The rate at which the limit is lifted entirely.
const BYTES_PER_SECOND_MAX: f64 = (4_u64 << 30) as f64;
/// The number of ticks for which the limit is lifted when the log is about to drop entries that a
/// snapshot needs.
const UNTHROTTLED_TICKS: u32 = 30;

/// The rate limit for all snapshots that one node sends (docs/internals/replication.md).
///
/// An unthrottled snapshot uses all the disk bandwidth, network bandwidth and CPU time that it can
/// get on both nodes. The spare capacity is unknown, but any shortage shows up as commit latency.
/// The worker therefore compares the current latency with the latency before the transfers started.
/// As in TCP congestion control, the limit decreases multiplicatively while commits are slower than
/// usual, and grows again while they are not.
#[derive(Default)]
pub(crate) struct SnapshotThrottle {
    bytes_per_second: Option<f64>,
    /// The mean commit latency while no snapshot is being sent.
    usual_commit_us: Option<f64>,
    /// The total number of snapshot bytes that the node had sent as of the last tick.
    sent_bytes: u64,
    hurry_ticks: u32,
}

impl SnapshotThrottle {
    /// Lifts the limit for a few seconds, because a snapshot that finishes too late must be sent
    /// again.
    pub(crate) fn lift_limit_temporarily(&mut self) {
        self.hurry_ticks = UNTHROTTLED_TICKS;
    }

    /// Advances by one `tick`, and returns the limit in bytes per second, or 0 if there is no
    /// limit. `sent_bytes` is the total number of snapshot bytes sent since the node started.
    pub(crate) fn tick(
        &mut self,
        tick: Duration,
        commits: CommitTimes,
        is_sending: bool,
        sent_bytes: u64,
    ) -> u64 {
        let mean_us = commits.mean_us();
        let rate = (sent_bytes - self.sent_bytes) as f64 / tick.as_secs_f64();
        self.sent_bytes = sent_bytes;
        self.hurry_ticks = self.hurry_ticks.saturating_sub(1);

        if let Some(mean_us) = mean_us.filter(|_| !is_sending) {
            let usual_us = self.usual_commit_us.get_or_insert(mean_us);
            *usual_us += SMOOTHING * (mean_us - *usual_us);
        }

        let is_slow = mean_us
            .zip(self.usual_commit_us)
            .is_some_and(|(mean_us, usual_us)| mean_us > usual_us * (1.0 + TOLERANCE) + MARGIN_US);
        self.bytes_per_second = match self.bytes_per_second {
            _ if !is_sending || self.hurry_ticks > 0 => None,
            limit if is_slow => {
                Some((limit.unwrap_or(rate).min(rate) * DECREASE).max(BYTES_PER_SECOND_MIN))
            }
            limit => {
                limit.map(|limit| limit * INCREASE).filter(|limit| *limit < BYTES_PER_SECOND_MAX)
            }
        };
        self.bytes_per_second.map_or(0, |limit| limit as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_commits_impose_a_limit_and_fast_commits_lift_it() {
        let mut pace = CatchUpThrottle::new();
        let mut tick = |bytes, took_us| pace.next_limit(CommitTimes::single(bytes, took_us));
        assert_eq!(tick(1 << 20, SLOW_COMMIT_US), None);
        assert_eq!(tick(1 << 20, SLOW_COMMIT_US + 1), Some(3 << 19));
        assert_eq!(tick(1, SLOW_COMMIT_US + 1), Some(WRITTEN_BYTES_MIN * 3 / 2));
        assert_eq!(tick(1_000_000, 1), Some(1_870_000));
        assert!((0..30).any(|_| tick(1 << 20, 1).is_none()));
    }

    const TICK: Duration = Duration::from_millis(100);
    const UNLIMITED: u64 = 500 << 20;

    /// Returns the pace of a node whose commits have taken 2 ms so far.
    fn pace() -> SnapshotThrottle {
        let mut pace = SnapshotThrottle::default();
        assert_eq!(pace.tick(TICK, CommitTimes::single(0, 2_000), false, 0), 0);
        pace
    }

    /// Simulates sending for 10 seconds, with a commit latency that depends on the rate. Returns
    /// the final rate.
    fn send(pace: &mut SnapshotThrottle, commit_us: impl Fn(u64) -> Option<u64>) -> u64 {
        (0..100).fold(UNLIMITED, |rate, _| {
            let commits = commit_us(rate).map(|took_us| CommitTimes::single(0, took_us));
            let limit =
                pace.tick(TICK, commits.unwrap_or_default(), true, pace.sent_bytes + rate / 10);
            if limit == 0 { UNLIMITED } else { limit.min(UNLIMITED) }
        })
    }

    #[test]
    fn snapshots_use_the_bandwidth_that_clients_do_not_need() {
        let rate = send(&mut pace(), |rate| Some(if rate > 100 << 20 { 20_000 } else { 2_000 }));
        assert!((75 << 20..115 << 20).contains(&rate), "{rate}");
    }

    #[test]
    fn snapshots_are_unthrottled_while_commit_latency_is_normal_or_there_are_no_commits() {
        assert_eq!(send(&mut pace(), |_| Some(2_500)), UNLIMITED);
        assert_eq!(send(&mut pace(), |_| None), UNLIMITED);
    }

    #[test]
    fn snapshots_keep_a_minimum_rate_and_are_unthrottled_when_the_log_runs_out() {
        let mut pace = pace();
        assert_eq!(send(&mut pace, |_| Some(50_000)), 32 << 20);
        pace.lift_limit_temporarily();
        assert_eq!(pace.tick(TICK, CommitTimes::single(0, 50_000), true, pace.sent_bytes), 0);
    }
}
