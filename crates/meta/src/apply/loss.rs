//! Applies the permanent loss of nodes.

use std::collections::{BTreeMap, BTreeSet};

use crate::apply::{Effect, Result, groups, handovers, members, set};
use crate::{ClusterState, MemberState, Rejected};
use flin_storage::ids::{FeatureLevel, GroupId, NodeId};

/// Marks the members in `gone` as replaced, and recreates the groups in `empty`. Groups with a
/// surviving replica are left alone here, because their leaders report the voters and the balancer
/// adds the missing replicas.
pub(super) fn accept(
    cluster: &mut ClusterState,
    gone: &BTreeSet<NodeId>,
    empty: &BTreeMap<GroupId, NodeId>,
) -> Result {
    members::check_members_exist(cluster, gone)?;

    // A repeated change refers to groups that the first attempt has already dissolved.
    let mut empty = empty.clone();
    empty.retain(|group, _| !cluster.is_dissolved(*group));
    for (group, node) in &empty {
        check_empty(cluster, *group, gone)?;
        if gone.contains(node) || !cluster.serves(*node) {
            return Err(Rejected::NotServing(*node));
        }
    }

    let new_ids = cluster.feature_level >= FeatureLevel::THIRD;
    if new_ids {
        groups::check_ids(cluster, empty.len())?;
    }

    let mut effect = if empty.is_empty() { Effect::Nothing } else { Effect::Changed };
    for member in gone {
        if let Some(member) = cluster.members.get_mut(member)
            && set(&mut member.state, MemberState::Replaced) == Effect::Changed
        {
            effect = Effect::Changed;
        }
    }

    for (group, node) in empty {
        if new_ids {
            recreate_with_new_id(cluster, group, node);
        } else {
            recreate_with_same_id(cluster, group, node);
        }
    }
    Ok(effect)
}

/// Recreates a lost group under a new id. The lost log may have contained handovers, and the new id
/// ensures that no leftover records of them apply to the new log.
fn recreate_with_new_id(cluster: &mut ClusterState, group: GroupId, node: NodeId) {
    if let Some((id, _)) = cluster.handover_of(group) {
        handovers::finish(cluster, id, false);
    }
    let partitions = cluster.partitions_of(group).clone();
    if !partitions.is_empty() {
        groups::create(cluster, &[node], &partitions);
    }
    groups::dissolve_if_empty(cluster, group);
}

fn recreate_with_same_id(cluster: &mut ClusterState, group: GroupId, node: NodeId) {
    let placed = groups::place_replica(cluster, node);
    cluster.jobs.remove(&group);
    cluster.begun_anew.insert(group, placed.replica);
    // Positions in the new log start low again, so forget the last reported position.
    cluster.known.remove(&group);
    if let Some(replicas) = cluster.replicas_mut(group) {
        *replicas = vec![placed];
    }
}

/// Checks that a group exists and has no surviving replica.
fn check_empty(cluster: &ClusterState, group: GroupId, gone: &BTreeSet<NodeId>) -> Result<()> {
    let replicas = cluster.replicas_of(group);
    // The meta group is committing this change, so it must have survived.
    if replicas.is_empty() || group == GroupId::META {
        return Err(Rejected::UnknownGroup(group));
    }
    let holder = replicas.iter().find(|placed| !gone.contains(&placed.node));
    holder.map_or(Ok(()), |placed| Err(Rejected::StillHeld { group, node: placed.node }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apply::tests::{begun, refused, run};
    use crate::{Change, Placement};
    use flin_storage::ids::ReplicaId;
    use flin_storage::membership::Configuration;

    fn accept(gone: &[u64], empty: &[(u16, u64)]) -> Change {
        Change::AcceptLoss {
            gone: gone.iter().copied().map(NodeId).collect(),
            empty: empty.iter().map(|(group, node)| (GroupId(*group), NodeId(*node))).collect(),
        }
    }

    /// Returns a cluster with four members, where nodes 1, 2 and 3 host the first partition.
    fn four() -> ClusterState {
        let cluster = begun(8, 3, 4);
        let nodes: Vec<_> =
            cluster.replicas_of(GroupId(1)).iter().map(|placed| placed.node.0).collect();
        assert_eq!(nodes, [1, 2, 3]);
        cluster
    }

    #[test]
    fn members_that_are_gone_never_come_back() {
        let mut cluster = four();
        assert_eq!(run(&mut cluster, accept(&[1, 2], &[])), Ok(true));
        assert_eq!(run(&mut cluster, accept(&[1, 2], &[])), Ok(false));
        let state = |node| cluster.members[&NodeId(node)].state;
        assert_eq!((state(1), state(3)), (MemberState::Replaced, MemberState::Serving));
        assert_eq!(cluster.placement, four().placement, "the groups have not reported yet");
        assert!(refused(&mut cluster, accept(&[9], &[])).contains("node 9 is no member"));
    }

    #[test]
    fn group_without_surviving_replicas_is_recreated_with_a_single_voter() {
        let mut cluster = four();
        let group = GroupId(1);
        let replica = cluster.next_replica_id;
        assert_eq!(run(&mut cluster, accept(&[1, 2, 3], &[(1, 4)])), Ok(true));
        assert_eq!(cluster.replicas_of(GroupId(1)), [Placement { replica, node: NodeId(4) }]);
        assert!(cluster.next_replica_id > replica);
        let alone = Configuration::from_voters([(replica, NodeId(4))]);
        assert_eq!(
            cluster.initial_replica_state(group, replica).map(|birth| birth.configuration),
            Some(alone)
        );

        // Once other replicas have joined, a replica with this id that has no data must wait for a
        // snapshot.
        cluster
            .replicas_mut(group)
            .unwrap()
            .push(Placement { replica: ReplicaId(replica.0 + 1), node: NodeId(5) });
        assert_eq!(cluster.initial_replica_state(group, replica), None);
        assert_eq!(cluster.initial_replica_state(group, ReplicaId(replica.0 + 1)), None);
    }

    #[test]
    fn group_with_a_surviving_replica_is_not_recreated() {
        let mut cluster = four();
        let held = refused(&mut cluster, accept(&[1, 2], &[(1, 4)]));
        assert!(held.contains("node 3 holds a replica of group 1"), "{held}");
        assert!(refused(&mut cluster, accept(&[1, 2, 3], &[(1, 3)])).contains("node 3"));
        assert!(refused(&mut cluster, accept(&[1, 2, 3], &[(0, 4)])).contains("no group 0"));
        assert!(refused(&mut cluster, accept(&[1, 2, 3], &[(99, 4)])).contains("no group 99"));
        assert_eq!(cluster, four());
    }
}
