//! Builds `status.raftGroups` and `status.keyFamilies`, and the events for changes to the Raft
//! groups.

use flin_crds::{FlinClusterStatus, RaftGroupsStatus, reason};

use super::event::{ClusterEvent, truncated};
use crate::nodes::{RaftGroups, Report};
use crate::units::saturating_i32;
use crate::version::LAST_RELEASE_LEVEL;

/// Returns the status of the Raft groups as last reported.
pub(super) fn status(
    prior: Option<&FlinClusterStatus>,
    report: Option<&Report>,
) -> Option<RaftGroupsStatus> {
    let Some(report) = report.filter(|report| report.formed) else {
        return prior?.raft_groups.clone();
    };

    let groups = &report.raft_groups;
    Some(RaftGroupsStatus {
        count: saturating_i32(groups.count),
        uneven: groups.uneven.clone(),
        uneven_reason: groups.uneven.as_ref().map(|_| uneven_reason(groups).to_owned()),
        hint: Some(groups.advice.join("; ")).filter(|hint| !hint.is_empty()),
        last_scale_up: groups.last_scale_up.clone(),
    })
}

/// Returns the key families as last reported. Reports from below the feature level that introduces
/// key families are ignored. At such a level, a standby cannot yet report the families that it will
/// have.
pub(super) fn key_families(
    prior: Option<&FlinClusterStatus>,
    report: Option<&Report>,
) -> Option<Vec<String>> {
    match report.filter(|report| report.formed && report.feature_level >= LAST_RELEASE_LEVEL) {
        Some(report) => Some(report.key_families.clone()),
        None => prior?.key_families.clone(),
    }
}

/// Returns the reason for the Rebalancing condition while the layout is uneven.
pub(super) fn uneven_reason(groups: &RaftGroups) -> &'static str {
    known_reason(&groups.uneven_reason)
}

/// Maps a reported reason to a known one.
fn known_reason(name: &str) -> &'static str {
    let known = [reason::KEYS_USED_TOGETHER, reason::SPLIT_FOR_SPACE, reason::SPLIT_FOR_LOAD];
    known.into_iter().find(|reason| *reason == name).unwrap_or(reason::TOO_FEW_RAFT_GROUPS)
}

/// Returns the events for the change from `old` to `new`.
pub(super) fn events(old: &FlinClusterStatus, new: &FlinClusterStatus) -> Vec<ClusterEvent> {
    let (Some(old), Some(new)) = (&old.raft_groups, &new.raft_groups) else { return Vec::new() };
    let mut events = Vec::new();

    let from = old.count;
    let to = new.count;
    if from != to {
        let reason = if to > from { "RaftGroupsSplit" } else { "RaftGroupsMerged" };
        let note = format!("the number of Raft groups changed from {from} to {to}");
        // Include the counts in the action, because Kubernetes merges events that have the same
        // reason and action.
        events.push(ClusterEvent::normal(reason, note).about(format!("RaftGroups{from}To{to}")));
    }

    let reason_of = |status: &RaftGroupsStatus| {
        let name = status.uneven_reason.as_deref().unwrap_or_default();
        status.uneven.as_ref().map(|_| known_reason(name))
    };
    if let (Some(reason), Some(message)) = (reason_of(new), &new.uneven)
        && reason_of(old) != Some(reason)
    {
        events.push(ClusterEvent::normal(reason, truncated(message)));
    }

    if let Some(hint) = new.hint.as_ref().filter(|_| new.hint != old.hint) {
        let is_spanning = hint.contains("span Raft groups");
        let reason = if is_spanning { "RequestsSpanRaftGroups" } else { "ScalingAdvice" };
        events.push(ClusterEvent::normal(reason, truncated(hint)));
    }
    events
}
