//! Defines the workload information that the cluster state records for the planner
//! (docs/internals/placement.md).
//!
//! None of this information affects atomicity or durability. [`adapt`](crate::adapt) derives it
//! from measurements. Times are in seconds since 1970, on the clock of the meta group's leader.

use std::collections::BTreeSet;

use flin_storage::ids::{NodeId, PartitionId};
use serde::{Deserialize, Serialize};

use crate::partition_ranges;

/// A duration that is longer than any daily cycle. No unused tie lasts longer than this.
pub(crate) const DAY_S: u64 = 25 * 3_600;

/// An unused tie expires after this many times as long as it was in use.
const TIE_IDLE_FACTOR: u64 = 10;

/// The facts about the workload that guide the placement of partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Workload {
    /// The partitions that transactions and scripts steadily use together. A partition is in at
    /// most one tie.
    pub ties: Vec<Tie>,
    /// The period of the ordered work that holds the group with most partitions, if it is held.
    /// Only set from feature level 6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold: Option<TiePeriod>,
    /// The tied or held partitions that the planner keeps together in the home group.
    #[serde(with = "partition_ranges")]
    pub home: BTreeSet<PartitionId>,
    /// The reason why the remaining tied partitions are not in `home`.
    pub separation: Option<Separation>,
    /// The relative load of each partition, which is at least 1. Empty as long as all partitions
    /// count as equally busy.
    pub weights: Vec<u16>,
    /// The time at which the layout was last changed because of load.
    pub load_balanced_s: u64,
    /// The last time that a single leader could not keep up with the tied partitions. Only set if
    /// partitions were released from the home group for that reason.
    pub overloaded_s: Option<u64>,
}

/// A set of partitions that had joint work during the same period.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Tie {
    /// The tied partitions.
    #[serde(with = "partition_ranges")]
    pub partitions: BTreeSet<PartitionId>,
    /// The period during which the partitions had joint work.
    pub period: TiePeriod,
}

/// The period during which partitions had joint work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TiePeriod {
    /// The time at which the joint work began.
    pub since_s: u64,
    /// The time at which the joint work was last recorded. This can lag by up to 10% of the period.
    pub until_s: u64,
    /// Whether a script cannot finish at all without the tie, however rarely it runs.
    pub is_required: bool,
}

/// The reason why tied partitions are spread over several groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Separation {
    /// The ties have not lasted long enough to justify the moves.
    TooRecent,
    /// The disks of one group cannot hold all tied partitions.
    Space,
    /// A single leader cannot handle the load of all tied partitions.
    Load,
}

/// A summary of the cluster before its last scale-up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ScaleUp {
    /// The number of serving nodes.
    pub nodes: usize,
    /// The id of the first node that was added.
    pub first_new_node: NodeId,
    /// The distribution of work and data.
    pub peak: Peak,
}

/// The largest shares of work and data on any single node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Peak {
    /// The share of the work that the busiest node leads, based on partition weights.
    pub led_percent: usize,
    /// The share of the partitions that the fullest node stores.
    pub held_percent: usize,
}

impl Workload {
    /// Returns all tied partitions.
    pub fn tied(&self) -> BTreeSet<PartitionId> {
        self.ties.iter().flat_map(|tie| &tie.partitions).copied().collect()
    }

    /// Adds a tie, and removes its partitions from any existing ties.
    pub(crate) fn add_tie(&mut self, new: Tie) {
        for tie in &mut self.ties {
            tie.partitions.retain(|partition| !new.partitions.contains(partition));
        }

        self.ties.push(new);
        self.ties.retain(|tie| !tie.partitions.is_empty());
    }

    /// Returns the combined relative load of `partitions`.
    pub(crate) fn weight_of<'p>(
        &self,
        partitions: impl IntoIterator<Item = &'p PartitionId>,
    ) -> usize {
        let weight = |partition: &PartitionId| self.weights.get(usize::from(partition.0));
        partitions.into_iter().map(|partition| weight(partition).map_or(1, |w| (*w).into())).sum()
    }

    /// Returns the partitions outside the home group that are busy enough to get their own leader.
    /// Such a partition has at least three times the average load, and at least a third of the load
    /// that each of the `nodes` should lead.
    pub(crate) fn hot_partitions(&self, nodes: usize) -> BTreeSet<PartitionId> {
        let total: usize = self.weights.iter().copied().map(usize::from).sum();
        let is_hot =
            |weight: usize| weight * self.weights.len() >= 3 * total && 3 * weight * nodes >= total;

        let weights = (0..).map(PartitionId).zip(&self.weights);
        let hot = weights.filter(|(_, weight)| is_hot(usize::from(**weight)));
        hot.map(|(partition, _)| partition).filter(|hot| !self.home.contains(hot)).collect()
    }
}

impl TiePeriod {
    /// Returns the period to use for ties that are restored from a backup, which count as long
    /// established.
    pub fn established(now_s: u64) -> Self {
        let since_s = now_s.saturating_sub(DAY_S / TIE_IDLE_FACTOR);
        TiePeriod { since_s, until_s: now_s, is_required: false }
    }

    /// Returns how long the tie has been in use.
    pub(crate) fn used_s(self) -> u64 {
        self.until_s.saturating_sub(self.since_s)
    }

    /// Returns whether the tie has been unused for long enough to expire.
    pub(crate) fn has_expired(self, now_s: u64) -> bool {
        let earned_s = self.used_s().saturating_mul(TIE_IDLE_FACTOR).min(DAY_S);
        let idle_max_s = if self.is_required { DAY_S } else { earned_s };
        now_s.saturating_sub(self.until_s) > idle_max_s
    }
}
