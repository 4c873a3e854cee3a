//! Decides when the status has the hint that many requests span Raft groups. A report covers one
//! second, so the hint changes only after all reports for some time have contradicted it. That time
//! is counted in memory, which costs no writes; a restarted operator counts again.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use flin_crds::RaftGroupsStatus;
use flin_proto::raft_groups::{SPANNING_HINT, Spanning};
use k8s_openapi::jiff::Timestamp;

const SHOW_AFTER_SECONDS: i64 = 60;
const HIDE_AFTER_SECONDS: i64 = 600;
/// An older entry belongs to a cluster that was deleted or stopped.
const FORGET_AFTER_SECONDS: i64 = 2 * HIDE_AFTER_SECONDS;

/// Since when the reports of each cluster, by uid, have had few or many spanning requests against
/// what its status says. Clones share the times.
#[derive(Clone, Debug, Default)]
pub(super) struct SpanningTimers(Arc<Mutex<HashMap<String, (Spanning, Timestamp)>>>);

impl SpanningTimers {
    /// Adds the hint to `status` or removes it, if that is due after this report.
    pub(super) fn update_hint(
        &self,
        uid: &str,
        status: &mut RaftGroupsStatus,
        reported: Spanning,
        now: Timestamp,
    ) {
        let seconds_since = |since: Timestamp| now.as_second() - since.as_second();
        let mut timers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        timers.retain(|cluster, (spanning, since)| {
            seconds_since(*since) < FORGET_AFTER_SECONDS
                && (cluster != uid || *spanning == reported)
        });
        let (delay_seconds, hint) = match (reported, &status.hint) {
            (Spanning::Many, None) => (SHOW_AFTER_SECONDS, Some(SPANNING_HINT)),
            (Spanning::Few, Some(_)) => (HIDE_AFTER_SECONDS, None),
            _ => return,
        };
        let (_, since) = timers.entry(uid.to_owned()).or_insert((reported, now));
        if seconds_since(*since) >= delay_seconds {
            status.hint = hint.map(str::to_owned);
        }
    }
}

#[cfg(test)]
mod tests {
    use Spanning::{Few, Many, Moderate};

    use super::*;

    /// Whether the status has the hint after each report, given with its time in seconds.
    fn shown<const N: usize>(reports: [(i64, Spanning); N]) -> [bool; N] {
        let (timers, mut status) = (SpanningTimers::default(), RaftGroupsStatus::default());
        reports.map(|(seconds, reported)| {
            let now = Timestamp::from_second(seconds).expect("it is in range");
            timers.update_hint("uid", &mut status, reported, now);
            status.hint.is_some()
        })
    }

    #[test]
    fn bursts_of_spanning_requests_give_no_hint() {
        assert_eq!(shown([(0, Many), (50, Many), (60, Moderate), (70, Many)]), [false; 4]);
    }

    #[test]
    fn hint_comes_after_a_minute_and_goes_after_ten_quiet_minutes() {
        let reports = [
            (0, Many),
            (60, Many),
            (70, Few),
            (600, Moderate),
            (700, Few),
            (1_290, Few),
            (1_300, Few),
        ];
        assert_eq!(shown(reports), [false, true, true, true, true, true, false]);
    }
}
