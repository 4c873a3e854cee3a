//! Plans the command that applies `spec.raftGroups`. The nodes then split and merge Raft groups on
//! their own.

use flin_proto::admin::member::State;

use super::input::PlanInput;
use crate::capacity::{self, Distribution};
use crate::nodes::{AdminCommand, Report};
use crate::rejection::Rejection;

/// The plan for `spec.raftGroups` in this pass. It is empty if the nodes already have that setting.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RaftGroupsPlan {
    /// The command to send to the nodes.
    pub command: Option<AdminCommand>,
    /// What the change is waiting for.
    pub waiting: Option<String>,
    /// Why the change is rejected.
    pub rejection: Option<Rejection>,
}

/// Plans the change. `is_taking_node_out` means that the operator is taking a node out of service.
pub(super) fn plan(input: PlanInput<'_>, is_taking_node_out: bool) -> RaftGroupsPlan {
    let PlanInput { cluster, report, .. } = input;
    let desired = cluster.raft_groups;
    let differs = |report: &&Report| report.raft_groups.fixed != desired && !cluster.spec.paused;
    let Some(report) = report.filter(differs) else { return RaftGroupsPlan::default() };
    let waiting = |reason: &str| {
        let value = desired.map_or_else(|| "not set".to_owned(), |count| count.to_string());
        let waiting = Some(format!("spec.raftGroups is {value}: waiting for {reason}"));
        RaftGroupsPlan { waiting, ..RaftGroupsPlan::default() }
    };

    if is_taking_node_out {
        return waiting("a node's restart or maintenance to finish");
    }
    if !report.meta_led {
        return waiting("the meta group to have a leader");
    }
    if let Some(rejection) = desired.and_then(|count| capacity_rejection(report, count)) {
        return RaftGroupsPlan { rejection: Some(rejection), ..RaftGroupsPlan::default() };
    }

    // The waiting message is shown only if the command fails.
    let command = Some(AdminCommand::SetRaftGroups(desired));
    RaftGroupsPlan { command, ..waiting("the nodes to accept it") }
}

/// Rejects a reduction in the number of Raft groups if the data would not fit. Fewer groups put the
/// data on fewer nodes.
fn capacity_rejection(report: &Report, raft_groups: u32) -> Option<Rejection> {
    if raft_groups >= report.raft_groups.count {
        return None;
    }
    let serving: Vec<_> =
        report.members.iter().filter(|member| member.state() == State::Serving).collect();
    let distribution = Distribution { raft_groups: Some(raft_groups), ..Distribution::of(report) };
    let shortage = capacity::check(report, &serving, distribution).err()?;
    Some(Rejection::RaftGroupsCapacity { raft_groups, shortage })
}
