//! Scenario tests for splitting and merging groups.

use super::simulation::Simulation;
use super::*;
use crate::Change;

fn fresh(nodes: usize, seed: u64) -> Simulation {
    Simulation::fresh(64, 3, &vec![""; nodes], seed)
}

fn leads(simulation: &Simulation) -> Vec<usize> {
    simulation.count(|placed, node| placed[0].node == node)
}

#[test]
fn scaling_up_and_back_down_moves_little_and_ends_with_one_group() {
    for seed in 0..20 {
        let mut simulation = fresh(3, seed);
        simulation.called_off_percent = 30;
        for (nodes, groups) in [(5, 5), (3, 1), (4, 4), (3, 1)] {
            simulation.scale(nodes);
            let needed = simulation.additions_needed();
            let moved = simulation.settle();
            assert!(moved * 10 <= needed * 11, "seed {seed}: {moved} moves, {needed} needed");
            assert_eq!(simulation.sizes().len(), groups, "seed {seed}");
            assert!(
                groups == 1 || leads(&simulation).iter().all(|leads| *leads >= 11),
                "seed {seed}"
            );
            simulation.assert_regrouped();
            simulation.remove_empty();
        }
        assert_eq!(simulation.state.moved.replicas, simulation.added as u64);
    }
}

#[test]
fn every_node_leads_about_its_share_after_scaling_out() {
    for (partitions, nodes) in [15, 64, 256]
        .into_iter()
        .flat_map(|partitions| (4..=9).map(move |nodes| (partitions, nodes)))
    {
        let mut simulation = Simulation::fresh(partitions, 3, &[""; 3], nodes as u64);
        simulation.scale(nodes);
        simulation.settle();
        simulation.assert_regrouped();

        let leads = leads(&simulation);
        let share = usize::from(partitions).div_ceil(nodes);
        assert!(leads.iter().all(|leads| (1..=share * 3 / 2 + 1).contains(leads)), "{leads:?}");
    }
}

#[test]
fn new_five_node_cluster_starts_with_a_ring_of_groups_that_own_their_partitions() {
    let state = fresh(5, 0).state;
    let describe = |group: GroupId| {
        let replicas = state.replicas_of(group);
        let birth = state.initial_replica_state(group, replicas[0].replica).unwrap();
        assert_eq!(&birth.partitions, state.partitions_of(group));
        let nodes: Vec<_> = replicas.iter().map(|placed| placed.node.0).collect();
        format!("{group} {nodes:?} from {}", birth.partitions.first().unwrap())
    };

    let expected = [
        "1025 [1, 2, 3] from 0",
        "1026 [2, 3, 4] from 12",
        "1027 [3, 4, 5] from 25",
        "1028 [4, 5, 1] from 38",
        "1029 [5, 1, 2] from 51",
    ];
    assert_eq!(state.data_groups().map(describe).collect::<Vec<_>>(), expected);
    assert!((1..=64).all(|group| state.is_dissolved(GroupId(group))));
    assert_eq!(fresh(3, 0).sizes(), [64]);
}

#[test]
fn nodes_that_join_one_after_the_other_leave_few_groups() {
    for steps in 0..12 {
        let mut simulation = fresh(3, steps);
        simulation.scale(4);
        for _ in 0..steps {
            simulation.follow();
            simulation.end_one();
        }
        simulation.scale(5);
        simulation.settle();
        simulation.assert_regrouped();
        assert!(simulation.sizes().len() <= 8, "after {steps}: {:?}", simulation.sizes());
    }
}

#[test]
fn reverting_a_scale_change_halfway_ends_with_one_group() {
    for steps in 0..16 {
        let mut simulation = fresh(3, steps);
        simulation.scale(5);
        for _ in 0..steps {
            simulation.follow();
            simulation.end_one();
        }
        simulation.scale(3);
        simulation.settle();
        assert_eq!(simulation.sizes(), [64], "after {steps}");
    }
}

#[test]
fn reversed_drain_rolls_back_group_moves() {
    let mut simulation = fresh(4, 7);
    simulation.scale(3);
    assert_eq!(simulation.follow().moves.len(), 3);
    simulation.scale(4);
    let plan = simulation.plan();
    assert_eq!((plan.undo.len(), plan.handovers), (3, Vec::new()));
}

#[test]
fn an_upgraded_cluster_merges_64_groups_in_6_rounds() {
    let mut simulation = Simulation::new(64, 3, &[""; 3], 7);
    assert_eq!(simulation.plan().handovers_left, 0);
    simulation.upgrade();
    let plan = simulation.plan();
    assert_eq!((plan.handovers_left, plan.groups_wanted, plan.balanced), (63, 1, false));
    for merges in [32, 16, 8, 4, 2, 1] {
        let plan = simulation.follow();
        assert_eq!((plan.handovers.len(), plan.replicas_left), (merges, 0));
        while simulation.end_one_handover() {}
    }
    simulation.assert_regrouped();
}

#[test]
fn an_upgraded_cluster_of_five_merges_without_moving_data() {
    let mut simulation = Simulation::new(256, 3, &[""; 5], 7);
    simulation.upgrade();
    assert_eq!(simulation.settle(), 0);
    simulation.assert_regrouped();
}

#[test]
fn split_waits_for_a_down_node_and_reports_it() {
    let mut simulation = fresh(3, 7);
    simulation.scale(4);
    simulation.down = [NodeId(2)].into();
    let plan = simulation.plan();
    assert_eq!((plan.moves, plan.handovers, plan.balanced), (vec![], vec![], false));
    let reason = "splits and merges are waiting for node 2, which is not responding";
    assert_eq!(plan.blocked.as_deref(), Some(reason));
}

#[test]
fn group_on_a_lost_node_is_repaired_unsplit_and_rebalanced_afterwards() {
    let mut simulation = fresh(5, 7);
    simulation.change(Change::SetLost { node: NodeId(5), lost: true }).unwrap();
    let plan = simulation.plan();
    assert_eq!((plan.moves.len(), plan.handovers.len()), (3, 0));
    simulation.settle();
    simulation.assert_regrouped();
    assert_eq!(simulation.state.holds(NodeId(5)), 0);
}

#[test]
fn started_move_is_not_rolled_back_while_nothing_else_changes() {
    let counts = [None, Some(1), Some(2), Some(7)];
    for (lost, count) in (1..=5).flat_map(|lost| counts.map(|count| (NodeId(lost), count))) {
        let mut simulation = fresh(5, lost.0);
        simulation.scale(6);
        simulation.change(Change::SetLost { node: lost, lost: true }).unwrap();
        simulation.set_group_count(count).unwrap();
        simulation.follow();
        assert_eq!(simulation.follow().undo, [], "node {lost} lost, {count:?} groups");
        simulation.settle();
        simulation.assert_regrouped();
    }
}

#[test]
fn a_draining_node_that_is_down_is_emptied_without_splits() {
    let mut simulation = fresh(5, 7);
    simulation.scale(4);
    simulation.down = [NodeId(5)].into();
    simulation.settle();
    simulation.assert_regrouped();
}

#[test]
fn only_the_partitions_that_will_move_are_counted() {
    let mut simulation = fresh(3, 7);
    simulation.scale(4);
    for _ in 0..2 {
        let bytes = [(GroupId(1025), 6_400)].into();
        let plan = plan_moves(&simulation.state, &BalancerInput { bytes, down: BTreeSet::new() });
        assert_eq!((plan.replicas_left, plan.bytes_left), (48, 4_800));
        assert_eq!((plan.handovers_left, plan.groups_wanted), (3, 4));
        simulation.follow();
    }
}

#[test]
fn plan_reports_when_group_ids_run_out() {
    let mut simulation = fresh(3, 7);
    simulation.state.next_group_id = GroupId(u16::MAX - 1);
    simulation.scale(5);
    simulation.settle();
    assert!(simulation.plan().blocked.is_some_and(|reason| reason.contains("used up")));
}

#[test]
fn fixed_group_count_can_be_changed_and_data_stays_balanced_where_possible() {
    let mut simulation = fresh(5, 7);
    for (count, even) in [(2, false), (10, true), (5, true), (64, true), (48, true), (1, false)] {
        simulation.set_group_count(Some(count)).unwrap();
        assert_eq!(simulation.plan().groups_wanted, u32::from(count));
        simulation.settle();
        simulation.assert_regrouped();
        assert_eq!(simulation.plan().uneven.is_none(), even, "{count}: {:?}", simulation.held());
    }
    let reason = "with raftGroups 1, the 5 nodes hold from 0 to 64 partitions: set it to 5, or \
        unset it so that it follows the number of nodes";
    assert_eq!(simulation.plan().uneven.unwrap().message, reason);
    simulation.set_group_count(None).unwrap();
    simulation.settle();
    assert_eq!(simulation.sizes().len(), 5);
}

#[test]
fn the_largest_new_clusters_have_about_a_group_for_each_node() {
    let simulation = Simulation::fresh(1024, 3, &[""; 100], 7);
    simulation.assert_settled();
    assert_eq!(simulation.sizes().len(), 100);

    let zones: Vec<_> = (0..100).map(|node| ["a", "b", "c"][node % 3]).collect();
    let mut simulation = Simulation::fresh(1024, 3, &zones, 7);
    simulation.settle();
    simulation.assert_regrouped();
    assert!(simulation.sizes().len() <= 140, "{}", simulation.sizes().len());
}

#[test]
fn fifty_nodes_grow_to_a_hundred_with_few_moves_and_groups() {
    let mut simulation = Simulation::fresh(1024, 3, &[""; 50], 7);
    simulation.state.rebalance.max_moves = 64;
    simulation.scale(100);
    let needed = simulation.additions_needed();
    let moved = simulation.settle();
    assert!(moved * 10 <= needed * 11, "{moved} of {needed}");
    assert!(simulation.sizes().len() <= 125, "{}", simulation.sizes().len());
    simulation.assert_regrouped();
}
