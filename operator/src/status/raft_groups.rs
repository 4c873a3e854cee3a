//! `status.raftGroups`, and the events for its changes.

use flin_crds::{FlinClusterStatus, RaftGroupsStatus, reason};

use super::event::{ClusterEvent, truncated};
use crate::nodes::Report;
use crate::units::as_i32;

/// The Raft groups as last reported. The hint is carried over while there are groups to span; the
/// pass decides when it changes.
pub(super) fn status(
    prior: Option<&FlinClusterStatus>,
    report: Option<&Report>,
) -> Option<RaftGroupsStatus> {
    let prior = prior.and_then(|prior| prior.raft_groups.as_ref());
    let Some(report) = report.filter(|report| report.formed) else { return prior.cloned() };
    let groups = &report.raft_groups;
    Some(RaftGroupsStatus {
        count: as_i32(groups.count),
        uneven: groups.uneven.clone(),
        hint: prior.and_then(|prior| prior.hint.clone()).filter(|_| groups.count > 1),
    })
}

/// The events for a change from `old` to `new`.
pub(super) fn events(old: &FlinClusterStatus, new: &FlinClusterStatus) -> Vec<ClusterEvent> {
    let (Some(old), Some(new)) = (&old.raft_groups, &new.raft_groups) else { return Vec::new() };
    let mut events = Vec::new();
    let (from, to) = (old.count, new.count);
    if from != to {
        let reason = if to > from { "RaftGroupsSplit" } else { "RaftGroupsMerged" };
        let note = format!("the number of Raft groups changed from {from} to {to}");
        // Kubernetes merges events with the same reason and action.
        events.push(ClusterEvent::normal(reason, note).about(format!("RaftGroups{from}To{to}")));
    }
    for (reason, before, now) in [
        (reason::TOO_FEW_RAFT_GROUPS, &old.uneven, &new.uneven),
        ("RequestsSpanRaftGroups", &old.hint, &new.hint),
    ] {
        if let (None, Some(message)) = (before, now) {
            events.push(ClusterEvent::normal(reason, truncated(message)));
        }
    }
    events
}
