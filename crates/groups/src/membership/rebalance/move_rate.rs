//! Measures how fast replicas were moved during the last minute, and estimates the time remaining
//! at that rate.

use std::collections::VecDeque;

use flin_meta::{ClusterState, Plan};

/// The time over which the rate is measured.
const WINDOW_MS: u64 = 60_000;
/// The minimum time between samples.
const SAMPLE_MS: u64 = 500;
/// The size below which a replica's move time is dominated by fixed overhead rather than by its
/// data.
const SMALL_REPLICA_BYTES: u64 = 1 << 20;

/// Samples of how much has been moved, at most one per [`SAMPLE_MS`] over the last minute.
#[derive(Debug, Default)]
pub(super) struct MoveRate {
    samples: VecDeque<Sample>,
}

/// An amount of completed work, including the completed fraction of running moves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Copied {
    pub(super) bytes: u64,
    /// The number of partition replicas, in thousandths.
    millireplicas: u64,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    at_ms: u64,
    /// The amount that finished and running moves have copied. It drops when a transfer restarts.
    copied: Copied,
    /// The sum of all increases in `copied`, so that a restarted transfer does not cancel out the
    /// rate of the previous attempt.
    work: Copied,
    /// Whether replicas were being moved.
    is_moving: bool,
}

impl Copied {
    /// Adds a move of `partitions` partitions that has copied `bytes_done` of `bytes_total`.
    pub(super) fn add(&mut self, bytes_done: u64, bytes_total: u64, partitions: usize) {
        self.bytes = self.bytes.saturating_add(bytes_done);
        self.millireplicas +=
            scaled(partitions as u64 * 1_000, bytes_done, bytes_total).unwrap_or(0);
    }

    fn plus(self, other: Copied) -> Copied {
        Copied {
            bytes: self.bytes.saturating_add(other.bytes),
            millireplicas: self.millireplicas.saturating_add(other.millireplicas),
        }
    }

    fn minus(self, other: Copied) -> Copied {
        Copied {
            bytes: self.bytes.saturating_sub(other.bytes),
            millireplicas: self.millireplicas.saturating_sub(other.millireplicas),
        }
    }

    fn whole(replicas: u64, bytes: u64) -> Copied {
        Copied { bytes, millireplicas: replicas.saturating_mul(1_000) }
    }
}

impl MoveRate {
    /// Records how much has been moved as of `now_ms`. `running` is the amount that unfinished
    /// moves have copied.
    pub(super) fn sample(&mut self, state: &ClusterState, running: Copied, now_ms: u64) {
        let last = self.samples.back();
        if last.is_none_or(|last| last.at_ms + SAMPLE_MS <= now_ms) {
            let copied = Copied::whole(state.moved.replicas, state.moved.bytes).plus(running);
            let work = last.map_or(copied, |last| last.work.plus(copied.minus(last.copied)));
            let is_moving = !state.jobs.is_empty();
            self.samples.push_back(Sample { at_ms: now_ms, copied, work, is_moving });
        }

        while self.samples.front().is_some_and(|first| first.at_ms + WINDOW_MS < now_ms) {
            self.samples.pop_front();
        }

        // Keep only the last idle sample before the first move, or that move would appear slow.
        while self.samples.len() > 1 && !self.samples[0].is_moving && !self.samples[1].is_moving {
            self.samples.pop_front();
        }
    }

    /// Estimates the seconds until `plan` is complete, given the amount that the `running` moves
    /// have already copied. Returns `None` if nothing was moved in the last minute.
    pub(super) fn seconds_left(&self, plan: &Plan, running: Copied) -> Option<u64> {
        let first = self.samples.front()?;
        let last = self.samples.back()?;
        let done = last.work.minus(first.work);
        let left = Copied::whole(plan.replicas_left.into(), plan.bytes_left).minus(running);
        let at_rate = |left, done| Some(scaled(left, last.at_ms - first.at_ms, done)? / 1_000);

        let by_bytes = at_rate(left.bytes, done.bytes);
        if plan.bytes_left > u64::from(plan.replicas_left) * SMALL_REPLICA_BYTES {
            return by_bytes;
        }
        by_bytes.max(at_rate(left.millireplicas, done.millireplicas))
    }
}

/// Computes `amount * numerator / denominator`, or returns `None` if the denominator is 0.
fn scaled(amount: u64, numerator: u64, denominator: u64) -> Option<u64> {
    let exact = (u128::from(amount) * u128::from(numerator)).checked_div(denominator.into())?;
    Some(u64::try_from(exact).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use flin_meta::{MoveJob, MoveTotals};
    use flin_storage::ids::GroupId;

    use super::*;
    use crate::membership::rebalance::decide::tests::cluster;

    fn state(moved: MoveTotals, is_moving: bool) -> ClusterState {
        let job = MoveJob { id: 1, add: None, remove: None, undo: false };
        let jobs: BTreeMap<_, _> = is_moving.then_some((GroupId(1), job)).into_iter().collect();
        ClusterState { jobs, moved, ..cluster(4) }
    }

    /// Takes one sample per second, starting at 0. Each sample gives the bytes moved (100 bytes per
    /// replica) and whether replicas were being moved.
    fn move_rate(seconds: &[(u64, bool)]) -> MoveRate {
        let mut move_rate = MoveRate::default();
        for (second, (bytes, is_moving)) in (0..).zip(seconds) {
            let moved = MoveTotals { replicas: bytes / 100, bytes: *bytes };
            move_rate.sample(&state(moved, *is_moving), Copied::default(), second * 1_000);
        }
        move_rate
    }

    fn plan(replicas_left: u32, bytes_left: u64) -> Plan {
        Plan { replicas_left, bytes_left, ..Plan::default() }
    }

    #[test]
    fn remaining_time_is_estimated_from_the_rate_of_the_last_minute() {
        let check = |what, samples: &[(u64, bool)], replicas_left, expected: Option<u64>| {
            let plan = plan(replicas_left, 1_000);
            assert_eq!(
                move_rate(samples).seconds_left(&plan, Copied::default()),
                expected,
                "{what}"
            );
        };
        check("nothing known", &[], 10, None);
        check("nothing moved", &[(0, true), (0, true)], 10, None);
        check("100 bytes a second", &[(0, true), (100, true), (200, true)], 10, Some(10));
        check("replicas are slower than bytes", &[(0, true), (100, true)], 25, Some(25));
        let idle = [(0, false), (0, false), (0, false), (100, true)];
        check("idle before the first move", &idle, 10, Some(10));
    }

    #[test]
    fn bytes_moved_more_than_a_minute_ago_do_not_count() {
        let mut samples = vec![(0, true), (5_000, true)];
        samples.resize(100, (5_000, true));
        let move_rate = move_rate(&samples);
        assert_eq!(move_rate.samples.len(), 61);
        assert_eq!(move_rate.seconds_left(&plan(10, 1_000), Copied::default()), None);
    }

    #[test]
    fn restarted_large_transfer_keeps_its_rate() {
        let mut move_rate = MoveRate::default();
        let mut running = Copied::default();
        for (second, gib) in (0..).zip([0, 2, 4, 0, 2]) {
            running = Copied::default();
            running.add(gib << 30, 50 << 30, 1);
            move_rate.sample(&state(MoveTotals::default(), true), running, second * 1_000);
        }
        // 6 GiB were copied in 4 s, and 48 GiB remain. The many small replicas in the plan do not
        // affect the estimate.
        assert_eq!(move_rate.seconds_left(&plan(64, 50 << 30), running), Some(32));
    }
}
