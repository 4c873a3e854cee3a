//! Slows catching up and snapshots down while they slow down the writes of clients. Both are paced
//! by the commits of one tick.

use std::collections::BTreeMap;
use std::time::Duration;

use flin_storage::ids::GroupId;

use crate::raft::group::Group;

/// What was proposed on this node and committed since the last tick.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CommitTimes {
    pub(crate) bytes: u64,
    commits: u64,
    total_us: u64,
}

impl CommitTimes {
    /// Counts entries of so many `bytes`, which were committed after `took_us`.
    pub(crate) fn add(&mut self, bytes: u64, took_us: u64) {
        self.bytes += bytes;
        self.commits += 1;
        self.total_us += took_us;
    }

    /// `None` without commits.
    pub(crate) fn mean_us(self) -> Option<f64> {
        (self.commits > 0).then(|| self.total_us as f64 / self.commits as f64)
    }

    #[cfg(test)]
    pub(crate) fn one(bytes: u64, took_us: u64) -> Self {
        CommitTimes { bytes, commits: 1, total_us: took_us }
    }
}

/// Commits are slow if their mean time in a tick exceeds this.
const SLOW_COMMIT_US: u64 = 10_000;
/// The rate of old entries, in percent of that of new ones. At the maximum there is no limit.
const PACE_PERCENT_MIN: u64 = 150;
const PACE_PERCENT_MAX: u64 = 25_600;
/// New entries count as at least so many bytes in a tick.
const WRITTEN_BYTES_MIN: u64 = 256 << 10;
/// A group whose write has waited so long may need the follower for its majority, and has no limit.
const STALLED_US: u64 = 300_000;

/// The limit of one node, which slows catching up down while writes of clients are slow (ADR 34).
///
/// A follower that was away takes old entries as fast as it can, which costs its leaders processor
/// time, disk and network. So while commits are slow, old entries are sent only 1.5 times as fast
/// as new ones are written: the follower still catches up, in about twice the time that it was
/// away. While commits are fast, the limit grows until there is none.
pub(crate) struct CatchUpPace {
    pace_percent: u64,
}

impl CatchUpPace {
    pub(crate) fn new() -> Self {
        CatchUpPace { pace_percent: PACE_PERCENT_MAX }
    }

    /// Lets a tick pass, and divides the next limit among the groups with a follower that catches
    /// up.
    pub(crate) fn tick(
        &mut self,
        commits: CommitTimes,
        groups: &mut BTreeMap<GroupId, Group>,
        now_us: u64,
    ) {
        let sending = groups.values().filter(|hosted| hosted.replica.sends_old_entries()).count();
        let share = self.next_limit(commits).map(|bytes| bytes / sending.max(1) as u64);
        for hosted in groups.values_mut() {
            let is_stalled = hosted.awaits_commit()
                && now_us.saturating_sub(hosted.pending_since_us) >= STALLED_US;
            hosted.replica.limit_old_entries(share.filter(|_| !is_stalled));
        }
    }

    /// The bytes of old entries that all leaders may send until the next tick; `None` is no limit.
    fn next_limit(&mut self, commits: CommitTimes) -> Option<u64> {
        self.pace_percent = if commits.mean_us().is_some_and(|it| it > SLOW_COMMIT_US as f64) {
            PACE_PERCENT_MIN
        } else {
            (self.pace_percent + self.pace_percent / 4).min(PACE_PERCENT_MAX)
        };
        let written_bytes = commits.bytes.max(WRITTEN_BYTES_MIN);
        (self.pace_percent < PACE_PERCENT_MAX).then_some(written_bytes * self.pace_percent / 100)
    }
}

/// Commits are slow if their mean time in a tick exceeds the usual one by this part, and by the
/// margin. Clients that wait for each reply then still have over half their rate.
const TOLERANCE: f64 = 0.75;
const MARGIN_US: f64 = 300.0;
/// The weight of one tick in the usual time.
const SMOOTHING: f64 = 0.02;
const DECREASE: f64 = 0.8;
const INCREASE: f64 = 1.1;
/// Snapshots get at least this, so that a repair ends whatever the clients do.
const BYTES_PER_SECOND_MIN: f64 = (32 << 20) as f64;
/// A limit that has grown to this is lifted.
const BYTES_PER_SECOND_MAX: f64 = (4_u64 << 30) as f64;
/// For how many ticks the limit is lifted when the log is about to drop entries that a snapshot
/// needs.
const HURRY_TICKS: u32 = 30;

/// The limit for all snapshots that one node sends (ADR 55).
///
/// A snapshot takes all the disk, network and processor time that it can get, on both nodes. How
/// much of that is free is not known, but what is missing shows in the time of commits. So the
/// worker compares that time with the one before the transfers began. As in the congestion control
/// of TCP, the limit falls by a factor while commits are slower, and grows again while they are
/// not.
#[derive(Default)]
pub(crate) struct SnapshotPace {
    bytes_per_second: Option<f64>,
    /// The mean time of commits while no snapshot is sent.
    usual_commit_us: Option<f64>,
    /// What the node had sent at the last tick.
    sent_bytes: u64,
    hurry_ticks: u32,
}

impl SnapshotPace {
    /// Lifts the limit for a few seconds: a snapshot that ends too late has to be sent again.
    pub(crate) fn hurry(&mut self) {
        self.hurry_ticks = HURRY_TICKS;
    }

    /// Lets a `tick` pass, and returns the limit in bytes a second; 0 is none. The node has sent
    /// `sent_bytes` of snapshots since its start.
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
            limit => limit.map(|it| it * INCREASE).filter(|it| *it < BYTES_PER_SECOND_MAX),
        };
        self.bytes_per_second.map_or(0, |limit| limit as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_commits_set_a_limit_that_fast_ones_lift() {
        let mut pace = CatchUpPace::new();
        let mut tick = |bytes, took_us| pace.next_limit(CommitTimes::one(bytes, took_us));
        assert_eq!(tick(1 << 20, SLOW_COMMIT_US), None);
        assert_eq!(tick(1 << 20, SLOW_COMMIT_US + 1), Some(3 << 19));
        assert_eq!(tick(1, SLOW_COMMIT_US + 1), Some(WRITTEN_BYTES_MIN * 3 / 2));
        assert_eq!(tick(1_000_000, 1), Some(1_870_000));
        assert!((0..30).any(|_| tick(1 << 20, 1).is_none()));
    }

    const TICK: Duration = Duration::from_millis(100);
    const UNLIMITED: u64 = 500 << 20;

    /// A node whose commits have taken 2 ms so far.
    fn pace() -> SnapshotPace {
        let mut pace = SnapshotPace::default();
        assert_eq!(pace.tick(TICK, CommitTimes::one(0, 2_000), false, 0), 0);
        pace
    }

    /// Sends for some seconds, with commits whose time depends on the rate. Returns the last rate.
    fn send(pace: &mut SnapshotPace, commit_us: impl Fn(u64) -> Option<u64>) -> u64 {
        (0..100).fold(UNLIMITED, |rate, _| {
            let commits = commit_us(rate).map(|took_us| CommitTimes::one(0, took_us));
            let limit =
                pace.tick(TICK, commits.unwrap_or_default(), true, pace.sent_bytes + rate / 10);
            if limit == 0 { UNLIMITED } else { limit.min(UNLIMITED) }
        })
    }

    #[test]
    fn snapshots_get_what_the_clients_do_not_need() {
        let rate = send(&mut pace(), |rate| Some(if rate > 100 << 20 { 20_000 } else { 2_000 }));
        assert!((75 << 20..115 << 20).contains(&rate), "{rate}");
    }

    #[test]
    fn snapshots_have_no_limit_while_commits_are_as_usual_or_absent() {
        assert_eq!(send(&mut pace(), |_| Some(2_500)), UNLIMITED);
        assert_eq!(send(&mut pace(), |_| None), UNLIMITED);
    }

    #[test]
    fn snapshots_keep_a_least_rate_and_lose_their_limit_when_the_log_runs_out() {
        let mut pace = pace();
        assert_eq!(send(&mut pace, |_| Some(50_000)), 32 << 20);
        pace.hurry();
        assert_eq!(pace.tick(TICK, CommitTimes::one(0, 50_000), true, pace.sent_bytes), 0);
    }
}
