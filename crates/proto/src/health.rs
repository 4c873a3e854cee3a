//! Describes a cluster's health problems, so that `flin cluster status`, `flin top` and the console
//! all use the same wording.

use crate::admin::member::State;
use crate::admin::{Cluster, Member};

/// A cluster problem that needs attention.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct Problem {
    /// A description of the problem, in lower case.
    pub what: String,
    /// Advice on fixing the problem, in complete sentences.
    pub advice: &'static str,
}

const NO_MAJORITY: &str =
    "Bring the missing nodes back. If their disks are lost for good, run `flin cluster recover`.";

impl Cluster {
    /// Returns all problems that need attention. A replica move only counts as a problem if it is
    /// stalled.
    pub fn problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        let mut add = |what, advice| problems.push(Problem { what, advice });
        let partitions = pluralize(self.partitions, "partition");

        if !self.formed {
            let advice = "Wait until all of its initial nodes are running.";
            add("it is still forming and serves no clients".to_owned(), advice);
        }
        if !self.meta_led {
            add("the meta group has no leader".to_owned(), NO_MAJORITY);
        }
        if self.leaderless > 0 {
            add(format!("{} of {partitions} without a leader", self.leaderless), NO_MAJORITY);
        }
        if self.under_replicated > 0 {
            let factor = pluralize(self.replication_factor, "live replica");
            let advice = "Do not stop another node until they have all their replicas again.";
            add(
                format!("{} of {partitions} with fewer than {factor}", self.under_replicated),
                advice,
            );
        }

        // A member that was replaced is not expected to come back.
        let is_missed = |member: &&Member| !member.alive && member.state() != State::Replaced;
        let silent: Vec<_> =
            self.members.iter().filter(is_missed).map(|member| member.name.as_str()).collect();
        if !silent.is_empty() {
            let advice = "Check that they are running and reachable, and read their logs.";
            add(format!("not responding: {}", silent.join(", ")), advice);
        }

        if let Some(rebalance) = self.rebalance.as_ref().filter(|state| !state.stalled.is_empty()) {
            let advice = "It resumes automatically once the cause is fixed. `flin cluster \
                rebalance` lists all transfers.";
            add(rebalance.stalled.clone(), advice);
        }

        problems
    }
}

fn pluralize(count: u32, thing: &str) -> String {
    format!("{count} {thing}{}", if count == 1 { "" } else { "s" })
}
