//! Starts, renews and ends the hold, which keeps a group with much ordered work from being spread.
//!
//! Only a group that owns most partitions can be held. Without such a group, pipelines already span
//! groups. The held partitions join the home set, but they all come from this one group, so a hold
//! never gathers partitions.

use std::collections::BTreeSet;

use flin_storage::ids::{FeatureLevel, GroupId, PartitionId};

use super::history::WINDOW_S;
use super::home::{has_full_disk, has_saturated_leader};
use super::ties::{is_renewal_due, renewed};
use super::usage::Usage;
use crate::balance::group_owning_most;
use crate::workload::DAY_S;
use crate::{ClusterState, Workload};

pub(super) fn update(
    workload: &mut Workload,
    state: &ClusterState,
    usage: &Usage,
    is_balanced: bool,
) {
    let earlier = workload.hold.take();
    let Some(group) = main_group(state) else { return };
    if !state.allows(FeatureLevel::SIXTH)
        || state.raft_groups.is_some()
        || has_full_disk(state, usage, group)
    {
        return;
    }

    let is_active = usage.ordered_groups.contains(&group);
    let Some(period) = earlier else {
        // A new hold neither stops a scale-up halfway, nor attracts the home set of another group.
        let is_settled = is_balanced
            && group_owning_most(state, &workload.home).is_none_or(|home| home == group);
        if is_active && (is_settled || !state.groups_follow_workload()) {
            workload.hold = Some(renewed(None, false, usage.now_s));
        }
        return;
    };

    if is_active {
        let is_due = is_renewal_due(period, usage.now_s);
        workload.hold = Some(if is_due { renewed(earlier, false, usage.now_s) } else { period });
        return;
    }

    // Like a tie, a hold only expires with a full history.
    let idle_s = usage.now_s.saturating_sub(period.until_s);
    let has_expired = usage.observed_s >= WINDOW_S && idle_s > period.used_s().min(DAY_S);
    if !has_expired && !has_saturated_leader(state, usage, group) {
        workload.hold = earlier;
    }
}

/// Returns the partitions that the hold of `workload` keeps together.
pub(super) fn partitions(workload: &Workload, state: &ClusterState) -> BTreeSet<PartitionId> {
    match main_group(state) {
        Some(group) if workload.hold.is_some() => state.partitions_of(group).clone(),
        _ => BTreeSet::new(),
    }
}

/// Returns the group that owns more than half of the partitions, if there is one.
fn main_group(state: &ClusterState) -> Option<GroupId> {
    let half = usize::from(state.partitions) / 2;
    state.data_groups().find(|group| state.partitions_of(*group).len() > half)
}
