//! Converts the report of a standby's pod to the standby's status.

use flin_crds::StandbyPhase::{Following, Loading, Pending, Promoted, Promoting};
use flin_crds::{Promotion, StandbyStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use serde::Deserialize;

/// The report that the pod prints after each change and leaves as its result.
#[derive(Deserialize)]
pub(super) struct Report {
    pub(super) promoted: bool,
    source: Option<String>,
    data_time: Option<Time>,
    problem: Option<String>,
    reloaded_because: Option<String>,
    left_behind: Option<String>,
    waiting: Option<String>,
    successor: Option<String>,
}

impl Report {
    /// Returns the status that follows `prior`. `promotion` is the promotion that the pod runs.
    pub(super) fn into_status(
        self,
        prior: StandbyStatus,
        promotion: Option<Promotion>,
    ) -> StandbyStatus {
        // Truncate to whole seconds, which is all that the status stores.
        let time = self.data_time.and_then(|time| Timestamp::from_second(time.0.as_second()).ok());
        let (phase, summary) = match (time, promotion) {
            (Some(time), _) if self.promoted => {
                (Promoted, &*format!("promoted with the data as of {time}"))
            }
            (None, _) if prior.phase == Pending => (Pending, "the cluster keeps its own data"),
            (None, Some(_)) => (Promoting, "the promotion is waiting for a complete backup"),
            (None, None) => (Loading, "the standby cannot be promoted yet"),
            (Some(_), None) => (Following, "the standby can be promoted"),
            (Some(_), Some(Promotion::Planned)) if self.waiting.is_none() => {
                (Promoting, "waiting for the source's demotion to appear in the archive")
            }
            (Some(_), Some(_)) => (Promoting, "the standby is being promoted"),
        };

        let left_behind = self.left_behind.filter(|_| phase == Promoted);
        let mut message = summary.to_owned();
        message.extend(left_behind.iter().map(|writes| format!("; left behind: {writes}")));
        message.extend(self.waiting.iter().map(|event| format!("; waiting for {event}")));
        message.extend(self.problem.iter().map(|problem| format!("; {problem}")));

        StandbyStatus {
            phase,
            message,
            problem: self.problem,
            source: self.source.or(prior.source),
            successor: self.successor,
            followed_until: time.filter(|_| phase != Promoted).map(Time),
            promoted_as_of: time.filter(|_| phase == Promoted).map(Time),
            left_behind,
            reloaded_because: self.reloaded_because.or(prior.reloaded_because),
        }
    }
}
