//! Changes preferred leaders so that every node leads its share of the load.

use std::collections::BTreeMap;

use crate::{ClusterState, Placement, leadership};
use flin_storage::ids::{GroupId, NodeId, ReplicaId};

/// Returns the fewest changes of preferred leaders that make every serving node lead the same
/// weight of partitions, as far as its replicas and the group sizes allow. Groups that are busy or
/// have no majority keep their leaders. The meta group's preferred leader only changes if it is not
/// serving.
pub(super) fn changes(state: &ClusterState) -> BTreeMap<GroupId, ReplicaId> {
    let nodes: Vec<_> = state.serving().collect();
    let number = |node: NodeId| nodes.binary_search(&node).ok();

    let mut elsewhere = vec![0_usize; nodes.len()];
    let mut groups = Vec::new();
    let mut sets: Vec<Vec<usize>> = Vec::new();
    for group in state.data_groups() {
        let serving = state.replicas_of(group).iter().filter_map(|p| number(p.node));
        if keeps_leader(state, group) {
            let leader = state.preferred_leader(group).and_then(number);
            leader.into_iter().for_each(|leader| elsewhere[leader] += state.leader_weight(group));
        } else if serving.clone().next().is_some() {
            groups.push(group);
            sets.push(serving.collect());
        }
    }

    let weights: Vec<_> = groups.iter().map(|group| state.leader_weight(*group)).collect();
    leadership::elect(&elsewhere, &mut sets, &weights, |set| {
        state.preferred_leader(groups[set]).and_then(number).is_some()
    });

    let chosen = groups.iter().zip(&sets).map(|(group, set)| (*group, nodes[set[0]]));
    chosen
        .chain(meta_leader(state).map(|node| (GroupId::META, node)))
        .filter(|(group, node)| state.preferred_leader(*group) != Some(*node))
        .filter_map(|(group, node)| Some((group, replica_on(state, group, node)?.replica)))
        .collect()
}

fn keeps_leader(state: &ClusterState, group: GroupId) -> bool {
    !state.is_idle(group) || !state.has_quorum(group)
}

/// Returns the first serving node of the meta group, or `None` if the group must keep its leader.
fn meta_leader(state: &ClusterState) -> Option<NodeId> {
    let nodes = state.meta.iter().map(|placement| placement.node);
    nodes.filter(|_| !keeps_leader(state, GroupId::META)).find(|node| state.serves(*node))
}

fn replica_on(state: &ClusterState, group: GroupId, node: NodeId) -> Option<Placement> {
    state.replicas_of(group).iter().copied().find(|placement| placement.node == node)
}
