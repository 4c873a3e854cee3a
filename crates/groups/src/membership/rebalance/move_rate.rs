//! How fast replicas were moved in the last minute, and how long the rest takes at that rate.

use std::collections::VecDeque;

use flin_meta::{ClusterState, Moved};

/// The time over which the rate is measured.
const WINDOW_MS: u64 = 60_000;
/// The least time between two samples.
const SAMPLE_MS: u64 = 500;

/// Samples of how much was moved, at most one for each [`SAMPLE_MS`] of the last minute.
#[derive(Debug, Default)]
pub(crate) struct MoveRate {
    samples: VecDeque<Sample>,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    at_ms: u64,
    moved: Moved,
    /// Whether replicas were being moved.
    is_moving: bool,
}

impl MoveRate {
    /// Records how much was moved by `now_ms`.
    pub(crate) fn sample(&mut self, state: &ClusterState, now_ms: u64) {
        if self.samples.back().is_none_or(|last| last.at_ms + SAMPLE_MS <= now_ms) {
            let is_moving = !state.jobs.is_empty();
            self.samples.push_back(Sample { at_ms: now_ms, moved: state.moved, is_moving });
        }
        while self.samples.front().is_some_and(|first| first.at_ms + WINDOW_MS < now_ms) {
            self.samples.pop_front();
        }
        // Of an idle time before the first move only the end counts, or that move would seem slow.
        while self.samples.len() > 1 && !self.samples[0].is_moving && !self.samples[1].is_moving {
            self.samples.pop_front();
        }
    }

    /// The seconds until `replicas_left` with `bytes_left` are moved, the greater of what the rates of replicas
    /// and of bytes lead to; `None` if nothing was moved in the last minute.
    pub(crate) fn seconds_left(
        &self,
        moved: Moved,
        replicas_left: u32,
        bytes_left: u64,
        now_ms: u64,
    ) -> Option<u64> {
        let first = self.samples.front()?;
        let elapsed_ms = now_ms.saturating_sub(first.at_ms);
        let at_rate = |left: u64, done: u64| {
            let left_ms = u128::from(left) * u128::from(elapsed_ms);
            let seconds = left_ms.checked_div(u128::from(done) * 1_000)?;
            Some(u64::try_from(seconds).unwrap_or(u64::MAX))
        };
        let by_bytes = at_rate(bytes_left, moved.bytes.saturating_sub(first.moved.bytes));
        let replicas = moved.replicas.saturating_sub(first.moved.replicas);
        by_bytes.max(at_rate(replicas_left.into(), replicas))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use flin_meta::Job;
    use flin_storage::ids::GroupId;

    use super::*;
    use crate::membership::rebalance::decide::tests::cluster;

    /// Samples once a second from 0: how many bytes were moved, with one replica for each 100, and whether
    /// replicas were being moved.
    fn move_rate(seconds: &[(u64, bool)]) -> MoveRate {
        let mut move_rate = MoveRate::default();
        for (second, (bytes, is_moving)) in (0..).zip(seconds) {
            let job = Job { id: 1, add: None, remove: None, undo: false };
            let jobs = BTreeMap::from_iter(is_moving.then_some((GroupId(1), job)));
            let state = ClusterState { jobs, moved: moved(*bytes), ..cluster(4) };
            move_rate.sample(&state, second * 1_000);
        }
        move_rate
    }

    fn moved(bytes: u64) -> Moved {
        Moved { replicas: bytes / 100, bytes }
    }

    #[test]
    fn remaining_time_follows_from_the_rate_of_the_last_minute() {
        let check = |what, samples: &[(u64, bool)], replicas_left, expected: Option<u64>| {
            let now_ms = 1_000 * (samples.len() as u64).saturating_sub(1);
            let now = moved(samples.last().map_or(0, |(bytes, _)| *bytes));
            let left = move_rate(samples).seconds_left(now, replicas_left, 1_000, now_ms);
            assert_eq!(left, expected, "{what}");
        };
        check("nothing known", &[], 10, None);
        check("nothing moved", &[(0, true), (0, true)], 10, None);
        check("100 bytes a second", &[(0, true), (100, true), (200, true)], 10, Some(10));
        check("replicas are slower than bytes", &[(0, true), (100, true)], 25, Some(25));
        let idle = [(0, false), (0, false), (0, false), (100, true)];
        check("idle before the first move", &idle, 10, Some(10));
    }

    #[test]
    fn what_was_moved_more_than_a_minute_ago_does_not_count() {
        let mut samples = vec![(0, true), (5_000, true)];
        samples.resize(100, (5_000, true));
        let move_rate = move_rate(&samples);
        assert_eq!(move_rate.samples.len(), 61);
        assert_eq!(move_rate.seconds_left(moved(5_000), 10, 1_000, 99_000), None);
    }
}
