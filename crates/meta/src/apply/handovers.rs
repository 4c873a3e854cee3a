//! Starts and finishes partition handovers, which split and merge groups.

use std::collections::BTreeSet;

use crate::apply::moves::{check_idle, check_revision};
use crate::apply::{Effect, Result, groups};
use crate::groups::Origin;
use crate::{ClusterState, Handover, PlannedHandover, Rejected};
use flin_storage::ids::HandoverId;

pub(super) fn start(
    cluster: &mut ClusterState,
    based_on: u64,
    handovers: &[PlannedHandover],
) -> Result {
    check_revision(cluster, based_on)?;
    if handovers.is_empty() {
        return Ok(Effect::Nothing);
    }
    if cluster.rebalance.paused {
        return Err(Rejected::Paused);
    }

    let mut named = BTreeSet::new();
    for planned in handovers {
        for group in planned.groups() {
            cluster.placement.get(group).ok_or(Rejected::UnknownGroup(group))?;
            check_idle(cluster, group)?;
            if !named.insert(group) {
                return Err(Rejected::GroupHandsOver(group));
            }
        }
        check_handover(cluster, planned)?;
    }
    groups::check_ids(
        cluster,
        handovers.iter().filter(|planned| planned.target.is_none()).count(),
    )?;

    handovers.iter().for_each(|planned| begin(cluster, planned));
    Ok(Effect::Changed)
}

fn check_handover(cluster: &ClusterState, wanted: &PlannedHandover) -> Result<()> {
    let group = wanted.source;
    let owned = cluster.partitions_of(group);
    if wanted.partitions.is_empty() {
        return Err(Rejected::EmptyHandover(group));
    }
    if let Some(partition) = wanted.partitions.difference(owned).next() {
        return Err(Rejected::NotOwner { group, partition: *partition });
    }
    match wanted.target {
        None if wanted.partitions.len() == owned.len() => Err(Rejected::SplitTakesAll(group)),
        Some(target) if cluster.nodes_of(target) != cluster.nodes_of(group) => {
            Err(Rejected::DifferentNodes { group, target })
        }
        _ => Ok(()),
    }
}

/// Starts a handover that has already been validated.
fn begin(cluster: &mut ClusterState, wanted: &PlannedHandover) {
    let source = wanted.source;
    let target = wanted.target.unwrap_or_else(|| {
        let nodes: Vec<_> = cluster.replicas_of(source).iter().map(|placed| placed.node).collect();
        groups::create(cluster, &nodes, &BTreeSet::new())
    });

    let id = cluster.next_handover_id;
    cluster.next_handover_id = HandoverId(id.0 + 1);
    let partitions = wanted.partitions.clone();
    cluster.handovers.insert(id, Handover { source, target, partitions });
}

/// Finishes a handover with the outcome that its groups' logs have decided.
pub(super) fn finish(cluster: &mut ClusterState, id: HandoverId, taken: bool) -> Effect {
    let Some(handover) = cluster.handovers.remove(&id) else { return Effect::Nothing };
    match (taken, cluster.is_merge(&handover)) {
        (false, _) => cluster.regrouped.called_off += 1,
        (true, false) => cluster.regrouped.splits += 1,
        (true, true) => cluster.regrouped.merges += 1,
    }

    if taken && let Some(target) = cluster.placement.get_mut(handover.target) {
        target.taken = id;
        cluster.placement.transfer(&handover.partitions, handover.target);
    }

    for group in [handover.source, handover.target] {
        if let Some(group) = cluster.placement.get_mut(group)
            && group.origin == Origin::Genesis
        {
            group.origin = Origin::Regrouped;
        }
        groups::dissolve_if_empty(cluster, group);
    }
    Effect::Changed
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apply::tests::{begun, refused, run};
    use crate::{Change, Move, Position, Regrouped};
    use flin_storage::ids::{FeatureLevel, GroupId, NodeId, PartitionId};

    const NEW: GroupId = GroupId(1025);

    fn partitions(ids: &[u16]) -> BTreeSet<PartitionId> {
        ids.iter().copied().map(PartitionId).collect()
    }

    fn planned_handover(source: u16, target: Option<u16>, ids: &[u16]) -> PlannedHandover {
        let source = GroupId(source);
        let target = target.map(GroupId);
        PlannedHandover { source, target, partitions: partitions(ids) }
    }

    fn start(cluster: &ClusterState, handovers: &[PlannedHandover]) -> Change {
        Change::StartHandovers { based_on: cluster.revision, handovers: handovers.to_vec() }
    }

    fn begin(cluster: &mut ClusterState, handover: PlannedHandover) {
        let change = start(cluster, &[handover]);
        assert_eq!(run(cluster, change), Ok(true));
    }

    fn finish(id: u64, taken: bool) -> Change {
        Change::FinishHandover { id: HandoverId(id), taken }
    }

    /// Returns an upgraded cluster with four partitions on three nodes, in which group 1 has taken
    /// over the partition of group 2.
    fn merged() -> ClusterState {
        let mut cluster = ClusterState { feature_level: FeatureLevel::THIRD, ..begun(4, 3, 3) };
        cluster.known.insert(GroupId(2), Position::default());
        begin(&mut cluster, planned_handover(2, Some(1), &[1]));
        assert!(cluster.is_merge(&cluster.handovers[&HandoverId(1)]));
        assert_eq!(cluster.group_of(PartitionId(1)), GroupId(2));
        assert_eq!(run(&mut cluster, finish(1, true)), Ok(true));
        cluster
    }

    #[test]
    fn a_merge_dissolves_its_source() {
        let mut cluster = merged();
        assert_eq!(cluster.groups().map(|group| group.0).collect::<Vec<_>>(), [0, 1, 3, 4]);
        assert_eq!(cluster.partitions_of(GroupId(1)), &partitions(&[0, 1]));
        assert_eq!(cluster.group_of(PartitionId(1)), GroupId(1));
        assert_eq!(cluster.last_received_handover(GroupId(1)), HandoverId(1));
        let dissolved = [0, 1, 2, 5, 1025].map(|group| cluster.is_dissolved(GroupId(group)));
        assert_eq!(dissolved, [false, false, true, false, false]);
        assert!(cluster.known.is_empty());
        assert_eq!(cluster.holds(NodeId(1)), 5);
        assert_eq!(run(&mut cluster, finish(1, true)), Ok(false));
    }

    #[test]
    fn a_group_of_the_genesis_has_no_birth_after_a_handover() {
        let cluster = merged();
        let birth =
            |group| cluster.initial_replica_state(group, cluster.replicas_of(group)[0].replica);
        assert_eq!(birth(GroupId(1)), None);
        assert_eq!(birth(GroupId(3)).unwrap().partitions, partitions(&[2]));
    }

    #[test]
    fn split_creates_a_group_that_starts_without_partitions() {
        let mut cluster = merged();
        begin(&mut cluster, planned_handover(1, None, &[1]));
        let (id, handover) = cluster.handover_of(NEW).unwrap();
        assert_eq!((id, cluster.is_merge(handover)), (HandoverId(2), false));
        assert_eq!(cluster.nodes_of(NEW), cluster.nodes_of(GroupId(1)));
        assert_eq!(cluster.preferred_leader(NEW), cluster.preferred_leader(GroupId(1)));
        assert_eq!(cluster.holds(NodeId(1)), 6);

        assert_eq!(run(&mut cluster, finish(2, true)), Ok(true));
        assert_eq!(cluster.partitions_of(NEW), &partitions(&[1]));
        assert_eq!(cluster.regrouped, Regrouped { splits: 1, merges: 1, called_off: 0 });
        let replica = cluster.replicas_of(NEW)[0].replica;
        let birth = cluster.initial_replica_state(NEW, replica).unwrap();
        assert_eq!(birth.configuration, cluster.first_configuration(NEW));
        assert!(birth.partitions.is_empty());
        cluster.replicas_mut(NEW).unwrap().pop();
        assert_eq!(cluster.initial_replica_state(NEW, replica), None);
    }

    #[test]
    fn cancelled_split_dissolves_its_target_and_keeps_its_ids() {
        let mut cluster = merged();
        begin(&mut cluster, planned_handover(1, None, &[1]));
        assert_eq!(run(&mut cluster, finish(2, false)), Ok(true));
        assert!(cluster.is_dissolved(NEW));
        assert_eq!(cluster.placement, merged().placement);
        begin(&mut cluster, planned_handover(1, None, &[1]));
        assert_eq!(cluster.handovers[&HandoverId(3)].target, GroupId(1026));
    }

    #[test]
    fn a_bad_handover_is_rejected_with_the_reason() {
        let nothing = |_: &mut ClusterState| {};
        let busy = |cluster: &mut ClusterState| begin(cluster, planned_handover(3, Some(4), &[2]));
        let moved = |cluster: &mut ClusterState| {
            cluster.replication_factor = 1;
            let remove = Some(cluster.replicas_of(GroupId(3))[0].replica);
            let moves = vec![Move { group: GroupId(3), add: None, remove }];
            run(cluster, Change::StartMoves { based_on: cluster.revision, moves }).unwrap();
        };
        let apart = |cluster: &mut ClusterState| {
            cluster.replicas_mut(GroupId(3)).unwrap().pop();
        };

        let split = planned_handover(1, None, &[1]);
        let merge = planned_handover(1, Some(3), &[1]);
        type Prepare<'a> = &'a dyn Fn(&mut ClusterState);
        let cases: [(Prepare<'_>, Vec<PlannedHandover>, &str); 13] = [
            (&nothing, vec![planned_handover(2, None, &[1])], "there is no group 2"),
            (&nothing, vec![planned_handover(1, Some(0), &[1])], "there is no group 0"),
            (&nothing, vec![planned_handover(1, None, &[])], "names no partition"),
            (&nothing, vec![planned_handover(1, None, &[2])], "group 1 does not own partition 2"),
            (&nothing, vec![planned_handover(1, None, &[0, 1])], "must leave it a partition"),
            (
                &nothing,
                vec![planned_handover(1, Some(1), &[1])],
                "group 1 is being split or merged",
            ),
            (&nothing, vec![split.clone(), merge.clone()], "group 1 is being split or merged"),
            (&busy, vec![merge.clone()], "group 3 is being split or merged"),
            (&moved, vec![merge.clone()], "group 3 can only be moved once"),
            (&apart, vec![merge], "groups 1 and 3 are on different nodes"),
            (&|c| c.rebalance.paused = true, vec![split.clone()], "paused"),
            (&|c| c.next_group_id = GroupId(u16::MAX), vec![split.clone()], "used up"),
            (&|c| c.feature_level = FeatureLevel::SECOND, vec![split], "needs feature level 3"),
        ];

        for (prepare, handovers, reason) in cases {
            let mut cluster = merged();
            prepare(&mut cluster);
            let change = start(&cluster, &handovers);
            let message = refused(&mut cluster, change);
            assert!(message.contains(reason), "{message}, not {reason}");
        }
    }

    #[test]
    fn a_group_in_a_handover_is_not_moved() {
        let mut cluster = merged();
        cluster.replication_factor = 1;
        begin(&mut cluster, planned_handover(1, None, &[1]));
        for group in [GroupId(1), NEW] {
            let remove = Some(cluster.replicas_of(group)[0].replica);
            let moves = vec![Move { group, add: None, remove }];
            let change = Change::StartMoves { based_on: cluster.revision, moves };
            assert_eq!(run(&mut cluster, change), Err(Rejected::GroupHandsOver(group)));
        }
    }

    #[test]
    fn a_lost_group_begins_anew_under_a_new_id_without_its_handover() {
        let mut cluster = merged();
        begin(&mut cluster, planned_handover(1, None, &[1]));
        cluster.members.insert(NodeId(4), cluster.members[&NodeId(1)].clone());
        let loss = Change::AcceptLoss {
            gone: [1, 2, 3].map(NodeId).into(),
            empty: [(GroupId(1), NodeId(4)), (NEW, NodeId(4))].into(),
        };

        assert_eq!(run(&mut cluster, loss.clone()), Ok(true));
        assert_eq!(cluster.data_groups().map(|group| group.0).collect::<Vec<_>>(), [3, 4, 1026]);
        assert!(cluster.handovers.is_empty());
        let replica = cluster.replicas_of(GroupId(1026))[0].replica;
        assert_eq!(
            cluster.initial_replica_state(GroupId(1026), replica).unwrap().partitions,
            partitions(&[0, 1])
        );
        assert_eq!(run(&mut cluster, loss), Ok(false));
    }
}
