//! What the balancer wants for the groups that hold data, before limits and unreachable nodes are
//! considered.

use std::collections::{BTreeMap, BTreeSet};

use super::goals::Goals;
use crate::{ClusterState, PlannedHandover};
use flin_storage::ids::{GroupId, NodeId, PartitionId};

/// The most hand-overs that are open at a time.
pub const HANDOVERS_MAX: usize = 32;

/// Where partitions should end, and the hand-overs on the way.
#[derive(Debug, Default)]
pub(super) struct Outline {
    /// The parts of each group, the largest first. A group with several parts is split before it
    /// moves.
    pub(super) parts: BTreeMap<GroupId, Vec<Part>>,
    /// The next hand-overs, the most useful first; no group is named twice. Their groups may still
    /// be busy.
    pub(super) handovers: Vec<PlannedHandover>,
    /// An estimate of all hand-overs that have not begun.
    pub(super) handovers_waiting: usize,
    /// The number of groups in the end.
    pub(super) groups: usize,
}

/// Partitions of one group that should end on the same nodes.
#[derive(Clone, Debug)]
pub(super) struct Part {
    pub(super) partitions: BTreeSet<PartitionId>,
    pub(super) nodes: BTreeSet<NodeId>,
}

/// A group as it will be once its hand-over or its move has succeeded.
#[derive(Clone, Debug)]
pub(super) struct Expected {
    pub(super) group: GroupId,
    /// At least one.
    pub(super) partitions: BTreeSet<PartitionId>,
    pub(super) nodes: BTreeSet<NodeId>,
}

impl Expected {
    /// All groups that will have partitions, in order.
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

    /// The same `groups` without the `excluded` partitions, as far as they have others.
    pub(super) fn without(groups: &[Expected], excluded: &BTreeSet<PartitionId>) -> Vec<Expected> {
        let reduce = |one: &Expected| Expected {
            group: one.group,
            partitions: &one.partitions - excluded,
            nodes: one.nodes.clone(),
        };
        groups.iter().map(reduce).filter(|one| one.size() > 0).collect()
    }

    /// The hand-over of its last `count` partitions.
    pub(super) fn hand_over(&self, count: usize, target: Option<GroupId>) -> PlannedHandover {
        let partitions = self.partitions.iter().rev().take(count).copied().collect();
        PlannedHandover { source: self.group, target, partitions }
    }
}

impl Outline {
    /// Keeps every group as it is, and moves it to its nodes in `goals`.
    pub(super) fn whole(groups: &[Expected], mut goals: Goals) -> Outline {
        let part = |one: &Expected| {
            let nodes = goals.remove(&one.group).unwrap_or_else(|| one.nodes.clone());
            (one.group, vec![Part { partitions: one.partitions.clone(), nodes }])
        };
        let parts = groups.iter().map(part).collect();
        Outline { parts, groups: groups.len(), ..Outline::default() }
    }

    /// Makes `split` the next hand-over of its group, in place of any other.
    pub(super) fn split_first(&mut self, split: PlannedHandover) {
        self.handovers.retain(|other| other.groups().all(|group| group != split.source));
        self.handovers.insert(0, split);
        self.handovers_waiting += 1;
    }

    /// How many partitions each serving node holds in the end.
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

/// Pairs of groups with the same nodes, the larger one first. No group is in two pairs.
pub(super) fn pairs<'a>(
    groups: impl Iterator<Item = &'a Expected>,
) -> Vec<(&'a Expected, &'a Expected)> {
    let mut groups: Vec<_> = groups.collect();
    groups.sort_by_key(|one| (&one.nodes, std::cmp::Reverse(one.size())));
    let alike = groups.chunk_by(|one, next| one.nodes == next.nodes);
    alike.flat_map(|alike| alike.chunks_exact(2)).map(|pair| (pair[0], pair[1])).collect()
}
