//! Weights partitions by their load, if doing so relieves the busiest leader.

use std::collections::BTreeSet;

use flin_storage::ids::{NodeId, PartitionId};

use super::usage::Usage;
use crate::{ClusterState, Workload, leadership};

/// The minimum operation rate and history length at which the load is worth balancing.
const OPERATIONS_MIN: f64 = 200.0;
const OBSERVED_MIN_S: u64 = 30;

/// New weights are only adopted if they reduce the busiest leader's load to at most this share of
/// its current load.
const REMAINING_LOAD_MAX: f64 = 0.8;

/// The weight that a partition with average load gets for that load. Every partition also has a
/// base weight of 1, so that idle partitions are still spread by count.
const LOAD_WEIGHT: f64 = 9.0;

pub(super) fn update(workload: &mut Workload, state: &ClusterState, usage: &Usage) {
    let total = usage.operations();
    if total < OPERATIONS_MIN || usage.observed_s < OBSERVED_MIN_S || !usage.may_balance_load(state)
    {
        return;
    }

    let scale = LOAD_WEIGHT * f64::from(state.partitions) / total;
    let weights =
        usage.partitions.iter().map(|partition| 1 + (partition.operations * scale).round() as u16);
    let weighted =
        Workload { weights: weights.collect(), load_balanced_s: usage.now_s, ..workload.clone() };

    let before = Projection::of(state, &BTreeSet::new()).busiest(usage);
    let hot = match state.groups_follow_workload() {
        true => weighted.hot_partitions(state.serving().count()),
        false => BTreeSet::new(),
    };
    let after = Projection::of(state, &hot).with_elected_leaders(&weighted).busiest(usage);

    if after <= before * REMAINING_LOAD_MAX {
        *workload = weighted;
    }
}

/// A projection of the groups as the planner would arrange them. Nodes are numbered from 0.
struct Projection {
    nodes: usize,
    partitions: Vec<BTreeSet<PartitionId>>,
    /// The nodes of each group, with the leader first.
    replicas: Vec<Vec<usize>>,
}

impl Projection {
    /// Projects the current groups, with each `hot` partition split off into its own group.
    fn of(state: &ClusterState, hot: &BTreeSet<PartitionId>) -> Self {
        let nodes: Vec<NodeId> = state.serving().collect();
        let mut projection =
            Projection { nodes: nodes.len(), partitions: Vec::new(), replicas: Vec::new() };

        for group in state.data_groups() {
            let placed = state.replicas_of(group).iter();
            let replicas: Vec<_> =
                placed.filter_map(|p| nodes.binary_search(&p.node).ok()).collect();
            let owned = state.partitions_of(group);
            let singles = owned.intersection(hot).map(|partition| [*partition].into());

            for partitions in singles.chain([owned - hot]) {
                if !partitions.is_empty() && !replicas.is_empty() {
                    projection.partitions.push(partitions);
                    projection.replicas.push(replicas.clone());
                }
            }
        }
        projection
    }

    fn with_elected_leaders(mut self, workload: &Workload) -> Self {
        let weights: Vec<_> = self.partitions.iter().map(|set| workload.weight_of(set)).collect();
        leadership::balance(&vec![0; self.nodes], &mut self.replicas, &weights);
        self
    }

    /// Returns the operation rate that the busiest node leads.
    fn busiest(&self, usage: &Usage) -> f64 {
        let mut led = vec![0.0; self.nodes];
        for (partitions, replicas) in self.partitions.iter().zip(&self.replicas) {
            led[replicas[0]] += usage.sum(partitions).operations;
        }
        led.into_iter().fold(0.0, f64::max)
    }
}
