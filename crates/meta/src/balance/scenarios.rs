//! Scenario tests for replica moves and leader changes.

use super::simulation::Simulation;
use super::*;
use crate::{Change, Placement};
use flin_storage::ids::NodeId;

#[test]
fn scaling_up_and_back_down_moves_only_the_minimum() {
    let mut simulation = Simulation::new(64, 3, &[""; 3], 7);
    for (scale, needed) in [(5, 76), (3, 76), (4, 48), (3, 48)] {
        (simulation.state.members.len()..scale).for_each(|_| simulation.join(""));
        let surplus: Vec<_> = simulation.state.members.keys().skip(scale).map(|n| n.0).collect();
        simulation.drain(surplus).expect("enough remain");
        assert_eq!(simulation.settle(), needed, "to {scale}");
        simulation.assert_settled();
        simulation.remove_empty();
        assert_eq!(simulation.state.members.len(), scale);
    }
    assert_eq!(simulation.state.moved.replicas, 248);
    assert_eq!(simulation.state.moved.bytes, 2_480);
}

/// Returns a cluster with 1024 partitions that has just grown from 50 to 100 nodes.
fn large(zone: impl Fn(usize) -> &'static str) -> Simulation {
    let zones: Vec<_> = (0..50).map(&zone).collect();
    let mut simulation = Simulation::new(1024, 3, &zones, 7);
    (50..100).for_each(|node| simulation.join(zone(node)));
    simulation
}

#[test]
fn planner_handles_the_largest_clusters() {
    let simulation = large(|_| "");
    assert_eq!(simulation.additions_planned(), simulation.additions_needed());

    let simulation = large(|node| ["a", "b", "c"][node % 3]);
    let planned = simulation.additions_planned();
    let needed = simulation.additions_needed();
    assert!(planned * 10 <= needed * 11, "{planned} of {needed}");

    let mut simulation = large(|node| ["a", "b", "c", "d"][node % 4]);
    simulation.drain((60..80).chain([1, 2, 3])).expect("enough remain");
    let planned = simulation.additions_planned();
    let needed = simulation.additions_needed();
    assert!(planned * 10 <= needed * 11, "{planned} of {needed}");
}

#[test]
fn few_groups_end_up_entirely_on_new_nodes() {
    let mut simulation = Simulation::new(64, 3, &[""; 5], 7);
    (0..3).for_each(|_| simulation.join(""));
    simulation.settle();
    let new = |placed: &&[Placement]| placed.iter().filter(|p| p.node.0 > 5).count() == 3;
    assert!(simulation.placement().filter(new).count() < 8);
}

#[test]
fn reversed_drain_rolls_back_running_moves() {
    let mut simulation = Simulation::new(64, 3, &[""; 4], 7);
    simulation.drain([4]).expect("three remain");
    simulation.follow();
    assert_eq!(simulation.state.jobs.len(), 4);

    simulation.drain([]).expect("nobody leaves");
    let plan = simulation.plan();
    let jobs: Vec<_> = simulation.state.jobs.iter().map(|(group, job)| (*group, job.id)).collect();
    assert_eq!((plan.undo, plan.moves), (jobs, Vec::new()));

    while !simulation.state.jobs.is_empty() {
        simulation.follow();
        simulation.end_one_job();
    }
    simulation.settle();
    simulation.assert_settled();
    assert!(simulation.added <= 8, "{} replicas were moved unnecessarily", simulation.added);
}

#[test]
fn moves_to_a_lost_node_are_rolled_back_and_its_replicas_are_recreated() {
    let mut simulation = Simulation::new(16, 3, &[""; 4], 7);
    simulation.join("");
    simulation.follow();
    let added = simulation.state.jobs.values().filter_map(|job| job.add);
    assert!(added.clone().count() > 0 && added.clone().all(|added| added.node == NodeId(5)));

    simulation.change(Change::SetLost { node: NodeId(5), lost: true }).expect("it serves");
    assert_eq!(simulation.plan().undo.len(), simulation.state.jobs.len());

    simulation.change(Change::SetLost { node: NodeId(4), lost: true }).expect("it serves");
    simulation.settle();
    simulation.assert_settled();
    assert_eq!(simulation.state.holds(NodeId(4)) + simulation.state.holds(NodeId(5)), 0);
}

#[test]
fn the_meta_group_moves_first() {
    let mut simulation = Simulation::new(16, 3, &[""; 5], 7);
    simulation.drain([2]).expect("four remain");
    let first = simulation.plan().moves[0];
    assert_eq!((first.group, first.remove), (GroupId::META, Some(ReplicaId(2))));
    assert!(first.add == Some(NodeId(4)) || first.add == Some(NodeId(5)));
}

#[test]
fn replica_count_follows_the_replication_factor_up_and_down() {
    let mut simulation = Simulation::new(16, 1, &[""; 3], 7);
    for (replication_factor, added) in [(3, 34), (1, 0)] {
        simulation
            .change(Change::SetReplicationFactor { replication_factor })
            .expect("three serve");
        let moves = simulation.plan().moves;
        assert!(moves.iter().all(|m| m.add.is_some() != m.remove.is_some()), "{moves:?}");
        assert_eq!(simulation.settle(), added);
        simulation.assert_settled();
    }
}

#[test]
fn paused_moves_wait_and_are_reported() {
    let mut simulation = Simulation::new(64, 3, &[""; 3], 7);
    simulation.join("");
    simulation.pause(true).expect("a good setting");
    let plan = simulation.plan();
    assert_eq!((plan.moves.len(), plan.replicas_left, plan.balanced), (0, 48, false));
    assert_eq!(plan.blocked.as_deref(), Some("moves are paused, 48 replicas are waiting"));
    assert_eq!(simulation.settle(), 0);
}

#[test]
fn lost_node_keeps_its_replicas_if_there_is_no_spare_capacity() {
    let mut simulation = Simulation::new(8, 3, &[""; 3], 7);
    simulation.change(Change::SetLost { node: NodeId(3), lost: true }).expect("it serves");
    let plan = simulation.plan();
    assert_eq!((plan.moves.len(), plan.replicas_left), (0, 9));
    let reason = "replicationFactor 3 needs that many serving nodes, but there are 2";
    assert_eq!(plan.blocked.as_deref(), Some(reason));
    assert!(plan.leaders.values().all(|replica| {
        simulation.state.groups().any(|group| {
            let node = simulation.state.node_of(group, *replica);
            node.is_some_and(|node| simulation.state.serves(node))
        })
    }));
}

#[test]
fn groups_without_a_majority_do_not_keep_others_from_being_repaired() {
    let mut simulation = Simulation::new(40, 3, &[""; 6], 7);
    simulation.drain([6]).expect("five remain");
    simulation.follow();
    for node in [1, 2] {
        simulation.change(Change::SetLost { node: NodeId(node), lost: true }).expect("it serves");
    }

    simulation.settle();
    let plan = simulation.plan();
    assert!(plan.blocked.is_some_and(|reason| reason.contains("lost most of their replicas")));
    let state = &simulation.state;
    let without_majority = state.groups().filter(|group| !state.has_quorum(*group)).count();
    assert!(without_majority > 1);
    for group in state.groups().filter(|group| state.has_quorum(*group)) {
        assert!(state.replicas_of(group).iter().all(|p| state.serves(p.node)), "group {group}");
    }

    for node in [1, 2] {
        simulation.change(Change::SetLost { node: NodeId(node), lost: false }).expect("it is back");
    }
    simulation.settle();
    simulation.assert_settled();
}

#[test]
fn remaining_bytes_count_the_replicas_still_to_be_added() {
    let mut simulation = Simulation::new(8, 3, &[""; 3], 7);
    simulation.join("");
    let input = BalancerInput {
        bytes: (0..9).map(|group| (GroupId(group), 100)).collect(),
        down: BTreeSet::new(),
    };

    let plan = plan_moves(&simulation.state, &input);
    assert_eq!((plan.replicas_left, plan.bytes_left), (6, 600));

    simulation.follow();
    let plan = plan_moves(&simulation.state, &input);
    assert_eq!((plan.replicas_left, plan.bytes_left), (6, 600));

    simulation.end_one_job();
    let plan = plan_moves(&simulation.state, &input);
    assert_eq!((plan.replicas_left, plan.bytes_left), (5, 500));
}

#[test]
fn leaders_wait_for_replicas_and_then_change_as_little_as_possible() {
    let mut simulation = Simulation::new(30, 3, &[""; 3], 7);
    simulation.join("");
    assert!(simulation.plan().leaders.is_empty());
    let led_before = |state: &ClusterState| -> Vec<_> {
        state.data_groups().map(|group| state.preferred_leader(group)).collect()
    };

    while !simulation.plan().moves.is_empty() || !simulation.state.jobs.is_empty() {
        simulation.follow();
        simulation.end_one_job();
    }

    let before = led_before(&simulation.state);
    let mut leads = simulation.count(|placed, node| placed[0].node == node);
    leads.sort_unstable_by(|a, b| b.cmp(a));
    let needed: usize =
        leads.iter().zip([8, 8, 7, 7]).map(|(leads, share)| leads.saturating_sub(share)).sum();

    simulation.follow();
    let changed = before.iter().zip(led_before(&simulation.state)).filter(|(a, b)| *a != b).count();
    assert_eq!(changed, needed);
    simulation.assert_settled();
}
