//! Describes the balancer's goal for the data groups, before limits and unreachable nodes are taken
//! into account.

use std::collections::{BTreeMap, BTreeSet};

use super::goals::Goals;
use crate::{ClusterState, PlannedHandover};
use flin_storage::ids::{GroupId, NodeId, PartitionId};

/// The maximum number of handovers that can be open at the same time.
pub const HANDOVERS_MAX: usize = 32;

/// The nodes that partitions should end up on, and the handovers that are needed to get there.
#[derive(Debug, Default)]
pub(super) struct Outline {
    /// The parts of each group, largest first. A group with several parts is split before it moves.
    pub(super) parts: BTreeMap<GroupId, Vec<GroupPart>>,
    /// The next handovers, most useful first. No group appears twice, but the groups may still be
    /// busy.
    pub(super) handovers: Vec<PlannedHandover>,
    /// The estimated total number of handovers that have not started yet.
    pub(super) handovers_waiting: usize,
    /// The final number of groups.
    pub(super) groups: usize,
}

/// The partitions of one group that should end up on the same nodes.
#[derive(Clone, Debug)]
pub(super) struct GroupPart {
    pub(super) partitions: BTreeSet<PartitionId>,
    pub(super) nodes: BTreeSet<NodeId>,
}

/// A group as it will be once its running handover or move has succeeded.
#[derive(Clone, Debug)]
pub(super) struct Expected {
    pub(super) group: GroupId,
    /// The group's partitions. There is at least one.
    pub(super) partitions: BTreeSet<PartitionId>,
    pub(super) nodes: BTreeSet<NodeId>,
}

impl Expected {
    /// Returns all groups that will have partitions, in id order.
    pub(super) fn all(state: &ClusterState) -> Vec<Expected> {
        let expected = state.data_groups().map(|group| Expected::of(state, group));
        expected.filter(|expected| expected.size() > 0).collect()
    }

    fn of(state: &ClusterState, group: GroupId) -> Expected {
        let owned = state.partitions_of(group);
        let partitions = match state.handover_of(group) {
            Some((_, open)) if open.source == group => owned - &open.partitions,
            Some((_, open)) => owned | &open.partitions,
            None => owned.clone(),
        };
        let mut nodes = state.nodes_of(group);
        if let Some(job) = state.jobs.get(&group).filter(|job| !job.undo) {
            nodes.retain(|node| job.remove.is_none_or(|removed| removed.node != *node));
            nodes.extend(job.add.map(|added| added.node));
        }
        Expected { group, partitions, nodes }
    }

    pub(super) fn size(&self) -> usize {
        self.partitions.len()
    }

    /// Returns `groups` without the `excluded` partitions, omitting any group that has no other
    /// partitions.
    pub(super) fn without(groups: &[Expected], excluded: &BTreeSet<PartitionId>) -> Vec<Expected> {
        let reduce = |expected: &Expected| Expected {
            group: expected.group,
            partitions: &expected.partitions - excluded,
            nodes: expected.nodes.clone(),
        };
        groups.iter().map(reduce).filter(|expected| expected.size() > 0).collect()
    }

    /// Returns a handover of the group's last `count` partitions.
    pub(super) fn hand_over(&self, count: usize, target: Option<GroupId>) -> PlannedHandover {
        let partitions = self.partitions.iter().rev().take(count).copied().collect();
        PlannedHandover { source: self.group, target, partitions }
    }
}

impl Outline {
    /// Creates an outline that keeps every group whole, and moves it to its nodes in `goals`.
    pub(super) fn whole(groups: &[Expected], mut goals: Goals) -> Outline {
        let part = |expected: &Expected| {
            let nodes = goals.remove(&expected.group).unwrap_or_else(|| expected.nodes.clone());
            (expected.group, vec![GroupPart { partitions: expected.partitions.clone(), nodes }])
        };
        let parts = groups.iter().map(part).collect();
        Outline { parts, groups: groups.len(), ..Outline::default() }
    }

    /// Makes `split` the next handover of its group, replacing any other handover for that group.
    pub(super) fn split_first(&mut self, split: PlannedHandover) {
        self.handovers.retain(|other| other.groups().all(|group| group != split.source));
        self.handovers.insert(0, split);
        self.handovers_waiting += 1;
    }

    /// Returns the number of partitions that each serving node will end up with.
    pub(super) fn loads(&self, state: &ClusterState) -> BTreeMap<NodeId, usize> {
        let mut loads: BTreeMap<_, _> = state.serving().map(|node| (node, 0)).collect();
        for part in self.parts.values().flatten() {
            for node in &part.nodes {
                loads.entry(*node).and_modify(|load| *load += part.partitions.len());
            }
        }
        loads
    }
}

/// Pairs up groups that are on the same nodes, with the larger group first. No group is in more
/// than one pair.
pub(super) fn pairs<'a>(
    groups: impl Iterator<Item = &'a Expected>,
) -> Vec<(&'a Expected, &'a Expected)> {
    let mut groups: Vec<_> = groups.collect();
    groups.sort_by_key(|expected| (&expected.nodes, std::cmp::Reverse(expected.size())));
    let alike = groups.chunk_by(|expected, next| expected.nodes == next.nodes);
    alike.flat_map(|alike| alike.chunks_exact(2)).map(|pair| (pair[0], pair[1])).collect()
}
