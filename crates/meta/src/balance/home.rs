//! Keeps the home set of partitions in a dedicated group (docs/internals/placement.md).
//!
//! All other partitions are *free*. They are planned as if the home set did not exist, except that
//! the home set's nodes get smaller shares. Each group then takes the first of these steps that
//! applies:
//!
//! 1. A group with both kinds of partitions is split.
//! 2. A group with home partitions moves to the nodes of the group that has most of the home set.
//! 3. Groups with home partitions that are on those nodes are merged.
//!
//! No step takes a home partition away from the group that has most of them, so that group's nodes
//! only change because of a repair, a drain or zone constraints.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use flin_shares::Shares;
use flin_storage::ids::{GroupId, NodeId, PartitionId};

use super::goals::Candidates;
use super::outline::{Expected, GroupPart, Outline, pairs};
use crate::{ClusterState, PlannedHandover};

/// The home set and its target location.
pub(super) struct Home<'a> {
    pub(super) partitions: &'a BTreeSet<PartitionId>,
    /// The group that owns most of these partitions.
    group: GroupId,
    /// The nodes that this group should end up on.
    nodes: BTreeSet<NodeId>,
}

/// Returns the group that will own most of `partitions` once the running handovers have finished.
pub(crate) fn group_owning_most(
    state: &ClusterState,
    partitions: &BTreeSet<PartitionId>,
) -> Option<GroupId> {
    // Use the partition id as the tiebreaker, because a split changes the group id.
    let rank = |expected: &Expected| {
        let owned = &expected.partitions & partitions;
        Some((owned.len(), Reverse(*owned.first()?), expected.group))
    };
    Expected::all(state).iter().filter_map(rank).max().map(|(_, _, group)| group)
}

impl<'a> Home<'a> {
    /// Returns the home set, or `None` if the planner does not need to keep one together.
    pub(super) fn of(state: &'a ClusterState, candidates: &Candidates) -> Option<Self> {
        let partitions = &state.workload.home;
        if partitions.is_empty() || !state.groups_follow_workload() {
            return None;
        }

        let group = group_owning_most(state, partitions)?;
        let nodes = candidates.choose(state, &[group]).remove(&group)?;
        Some(Home { partitions, group, nodes })
    }

    /// Returns each node's share of the `free` partitions.
    pub(super) fn shares(&self, candidates: &Candidates, free: usize) -> Shares {
        let held = |node| if self.nodes.contains(node) { self.partitions.len() } else { 0 };
        let others: Vec<_> = candidates.nodes.iter().map(held).collect();
        Shares::on_top_of(&others, &candidates.zones, free, candidates.replicas)
    }

    /// Adds the home set to an `outline` that covers only the free partitions of `groups`.
    pub(super) fn add_to(&self, outline: &mut Outline, state: &ClusterState, groups: &[Expected]) {
        let mut arrived = Vec::new();
        let mut members = 0;

        for expected in groups {
            let partitions = &expected.partitions & self.partitions;
            if partitions.is_empty() {
                continue;
            }
            members += 1;

            if partitions.len() < expected.size() {
                outline.split_first(separate(expected, &partitions));
            } else if expected.nodes == self.nodes && state.is_idle(expected.group) {
                arrived.push(expected);
            }

            // The order matters, because a repair that cannot wait for the split moves the whole
            // group to the nodes of its first part.
            let parts = outline.parts.entry(expected.group).or_default();
            let is_larger = |part: &GroupPart| part.partitions.len() > partitions.len();
            let position =
                if expected.group == self.group { 0 } else { parts.partition_point(is_larger) };
            parts.insert(position, GroupPart { partitions, nodes: self.nodes.clone() });
        }

        let merge = |(large, small): (&Expected, &Expected)| {
            small.hand_over(small.size(), Some(large.group))
        };
        outline.handovers.extend(pairs(arrived.into_iter()).into_iter().map(merge));
        outline.handovers_waiting += members - 1;
        outline.groups += 1;
    }
}

/// Returns the split that separates a group's `tied` and free partitions. A handover pauses the
/// partitions that it transfers, so the smaller side goes to the new group.
fn separate(group: &Expected, tied: &BTreeSet<PartitionId>) -> PlannedHandover {
    let free = &group.partitions - tied;
    let partitions = if free.len() <= tied.len() { free } else { tied.clone() };
    PlannedHandover { source: group.group, target: None, partitions }
}
