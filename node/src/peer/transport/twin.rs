//! Concludes from a peer's rejections that another process is running as this node.
//!
//! A peer accepts a node's new address once the old one has been silent for the liveness timeout.
//! If the peer keeps rejecting the address for much longer, it still hears from the node's *twin*.

use std::ops::Range;
use std::time::{Duration, Instant};

use flin_groups::routing::cluster_view::LIVENESS_TIMEOUT_MS;
use tonic::{Code, Status};

/// How long a series of rejections must last.
const TWIN_AFTER: Duration = Duration::from_millis(3 * LIVENESS_TIMEOUT_MS);
/// The longest gap within a series. In a longer gap, the peer may have accepted this process, or
/// one of the two may have been suspended.
const GAP_MAX: Duration = Duration::from_millis(LIVENESS_TIMEOUT_MS);

/// Watches how the streams to one peer end.
#[derive(Default)]
pub(super) struct TwinDetector {
    /// The times of the first and the last rejection in the current series.
    series: Option<Range<Instant>>,
}

impl TwinDetector {
    /// Records that a stream has ended with `status`, and returns whether this node has a twin.
    pub(super) fn observe(&mut self, status: &Status, now: Instant) -> bool {
        let previous = self.series.take();
        if status.code() != Code::AlreadyExists {
            return false;
        }

        let start = match previous {
            Some(series) if now - series.end <= GAP_MAX => series.start,
            _ => now,
        };
        self.series = Some(start..now);
        now - start > TWIN_AFTER
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the verdict after streams have ended with the given codes at the given seconds.
    fn has_twin(ends: impl IntoIterator<Item = (u64, Code)>) -> bool {
        let start = Instant::now();
        let mut detector = TwinDetector::default();
        let mut has_twin = false;
        for (second, code) in ends {
            has_twin |=
                detector.observe(&Status::new(code, ""), start + Duration::from_secs(second));
        }
        has_twin
    }

    fn rejections(seconds: Range<u64>) -> impl Iterator<Item = (u64, Code)> {
        seconds.map(|second| (second, Code::AlreadyExists))
    }

    #[test]
    fn only_a_long_series_of_rejections_shows_a_twin() {
        assert!(!has_twin(rejections(0..10)));
        assert!(has_twin(rejections(0..11)));
    }

    #[test]
    fn suspension_between_two_rejections_starts_a_new_series() {
        assert!(!has_twin(rejections(0..2).chain(rejections(60..62))));
    }

    #[test]
    fn another_error_starts_a_new_series() {
        let ends = rejections(0..6).chain([(6, Code::Unavailable)]).chain(rejections(7..13));
        assert!(!has_twin(ends));
    }
}
