//! What the cluster state records about the workload, for the planner (ADR 70).
//!
//! Nothing here affects atomicity or durability. [`adapt`](crate::adapt) derives it from
//! measurements, and times are seconds since 1970 on the clock of the meta group's leader.

use std::collections::BTreeSet;

use flin_storage::ids::{NodeId, PartitionId};
use serde::{Deserialize, Serialize};

use crate::partition_ranges;

/// A time that outlasts any daily cycle. No unused tie lasts longer.
pub(crate) const DAY_S: u64 = 25 * 3_600;

/// An unused tie lasts this many times as long as it was used.
const TIE_IDLE_FACTOR: u64 = 10;

/// The facts about the workload that guide the placement of partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Workload {
    /// The partitions with steady joint work. No partition is in two ties.
    pub ties: Vec<Tie>,
    /// The tied partitions that the planner keeps in one group, the home group.
    #[serde(with = "partition_ranges")]
    pub home: BTreeSet<PartitionId>,
    /// Why the other tied partitions are not in `home`.
    pub separation: Option<Separation>,
    /// The relative load of each partition, at least 1. Empty while all count as equally busy.
    pub weights: Vec<u16>,
    /// When the layout was last changed because of load.
    pub load_balanced_s: u64,
    /// When one leader was last too slow for the tied partitions, if it has released some for that.
    pub overloaded_s: Option<u64>,
}

/// Partitions that have had joint work during the same period.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Tie {
    /// The partitions.
    #[serde(with = "partition_ranges")]
    pub partitions: BTreeSet<PartitionId>,
    /// The period.
    pub period: TiePeriod,
}

/// When partitions have had joint work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TiePeriod {
    /// When the work began.
    pub since_s: u64,
    /// When the work was last recorded, which can be a tenth of the period ago.
    pub until_s: u64,
    /// Whether a script needs the tie to finish at all, however rarely it runs.
    pub is_required: bool,
}

/// Why tied partitions are in several groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Separation {
    /// The ties have not lasted long enough to be worth the moves.
    TooRecent,
    /// The disks of one group cannot hold all tied partitions.
    Space,
    /// One leader cannot carry the load of all tied partitions.
    Load,
}

/// The cluster before its last scale-up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ScaleUp {
    /// The number of serving nodes.
    pub nodes: usize,
    /// The id of the first node that was added.
    pub first_new_node: NodeId,
    /// How work and data were spread.
    pub peak: Peak,
}

/// The largest shares that any node has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Peak {
    /// The share of the work that the busiest node leads, by the weights of the partitions.
    pub led_percent: usize,
    /// The share of the partitions that the fullest node holds.
    pub held_percent: usize,
}

impl Workload {
    /// All tied partitions.
    pub fn tied(&self) -> BTreeSet<PartitionId> {
        self.ties.iter().flat_map(|tie| &tie.partitions).copied().collect()
    }

    /// Adds a tie, whose partitions leave their earlier ties.
    pub(crate) fn add_tie(&mut self, new: Tie) {
        for tie in &mut self.ties {
            tie.partitions.retain(|partition| !new.partitions.contains(partition));
        }

        self.ties.push(new);
        self.ties.retain(|tie| !tie.partitions.is_empty());
    }

    /// The relative load of `partitions` together.
    pub(crate) fn weight_of<'p>(
        &self,
        partitions: impl IntoIterator<Item = &'p PartitionId>,
    ) -> usize {
        let weight = |partition: &PartitionId| self.weights.get(usize::from(partition.0));
        partitions.into_iter().map(|partition| weight(partition).map_or(1, |w| (*w).into())).sum()
    }

    /// The partitions outside the home group that are busy enough for a leader of their own: three
    /// times the average, and a third of what each of the `nodes` should lead.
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
    /// The period of ties that a backup has recorded, which count as long established.
    pub fn established(now_s: u64) -> Self {
        let since_s = now_s.saturating_sub(DAY_S / TIE_IDLE_FACTOR);
        TiePeriod { since_s, until_s: now_s, is_required: false }
    }

    /// How long the tie has been used.
    pub(crate) fn used_s(self) -> u64 {
        self.until_s.saturating_sub(self.since_s)
    }

    /// Whether the tie has been unused for long enough to end.
    pub(crate) fn has_expired(self, now_s: u64) -> bool {
        let earned_s = self.used_s().saturating_mul(TIE_IDLE_FACTOR).min(DAY_S);
        let idle_max_s = if self.is_required { DAY_S } else { earned_s };
        now_s.saturating_sub(self.until_s) > idle_max_s
    }
}
