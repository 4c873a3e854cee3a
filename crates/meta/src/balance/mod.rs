//! The balancer: plans moves of replicas, splits and merges of groups, and changes of leaders, as a
//! pure function of the cluster's state.
//!
//! It runs again whenever the state has changed and keeps no state of its own: running and missing
//! moves are derived from the cluster's state each time.
//!
//! A plan has two steps. First an `outline` says where partitions should end and which hand-overs
//! lead there: `automatic` if the number of groups follows the nodes, and `fixed` otherwise. Below
//! feature level 3 the number is that of the partitions. `home` sets tied partitions aside before
//! `automatic` spreads the others. Then `work` and `handovers` choose what begins now.

mod automatic;
mod bundle;
mod cycle;
mod first;
mod fixed;
mod goals;
mod handovers;
mod home;
mod layout;
mod leaders;
mod outline;
#[cfg(test)]
mod properties;
#[cfg(test)]
mod regrouping;
#[cfg(test)]
mod scenarios;
#[cfg(test)]
mod simulation;
mod spread;
#[cfg(test)]
mod ties;
mod uneven;
mod work;
mod zones;

use std::collections::{BTreeMap, BTreeSet};

pub(super) use self::first::first_layout;
pub(crate) use self::home::most_of;
pub use self::outline::HANDOVERS_MAX;
use self::outline::{Outline, Part};
pub use self::uneven::{Uneven, UnevenReason};
use self::work::{GroupWork, next_moves};
pub use self::zones::{exposed_to_zone, uneven_zones};
use crate::{ClusterState, Move, PlannedHandover};
use flin_storage::ids::{FeatureLevel, GroupId, NodeId, ReplicaId};

/// The most replicas that are added to one node at a time.
pub const ADDITIONS_PER_NODE_MAX: usize = 2;

/// The input of the balancer besides the cluster's state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BalancerInput {
    /// The live data of each group in bytes; absent or 0 if unknown.
    pub bytes: BTreeMap<GroupId, u64>,
    /// The members that have not reported lately.
    pub down: BTreeSet<NodeId>,
}

/// The changes to make now, and how much work is left.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Moves to begin now. Together with the running ones they are within all limits.
    pub moves: Vec<Move>,
    /// Running jobs to undo, because their result is not wanted any more: a drain was reversed, or
    /// the node that gets the replica was lost.
    pub undo: Vec<(GroupId, u64)>,
    /// Changes of preferred leaders. None while replicas are being moved or groups are split or
    /// merged, which changes leaders too.
    pub leaders: BTreeMap<GroupId, ReplicaId>,
    /// Replicas of partitions still to be added or removed, running jobs included; one exchanged
    /// for another counts once.
    pub replicas_left: u32,
    /// The live data of the replicas still to be added, running jobs included.
    pub bytes_left: u64,
    /// Whether every node holds and leads its share as far as the groups allow, and no hand-over is
    /// left.
    pub balanced: bool,
    /// Why necessary moves or hand-overs are not running, with numbers.
    pub blocked: Option<String>,
    /// Splits and merges to begin now. None of their groups is in `moves`.
    pub handovers: Vec<PlannedHandover>,
    /// An estimate of the splits and merges still to be done, running ones included.
    pub handovers_left: u32,
    /// How many groups hold data once all work is done. While replicas move, it is an estimate.
    pub groups_wanted: u32,
    /// Why the nodes do not hold the data evenly, or why tied partitions are in several groups.
    pub uneven: Option<Uneven>,
}

/// Plans the next moves and hand-overs.
///
/// They are valid only for the revision of `state`, which
/// [`Change::StartMoves`](super::Change::StartMoves) checks. Planned again after each change, the
/// moves converge, whatever happens meanwhile; `layout`, `spread` and `fixed` explain why. A plan
/// costs little more than sorting the replicas if the cluster is balanced, and some milliseconds
/// otherwise.
pub fn plan_moves(state: &ClusterState, sight: &BalancerInput) -> Plan {
    let outline = outline(state);
    let work = all_work(state, sight, &outline);
    let (moves, handovers) = if state.rebalance.paused {
        (Vec::new(), Vec::new())
    } else {
        (next_moves(state, &work), handovers::next(state, &sight.down, &outline, &work))
    };

    let running = state.running_jobs().next().is_some();
    let regrouping = state.handovers.values().any(|open| state.can_decide(open.source));
    let busy = running || regrouping || !moves.is_empty() || !handovers.is_empty();
    let leaders = if busy { BTreeMap::new() } else { leaders::changes(state) };

    let left: usize = work.iter().map(GroupWork::replicas_left).sum();
    let handovers_left = outline.handovers_waiting + state.handovers.len();
    let mut reasons = blocked(state, &work);
    reasons.extend(handovers::blocked(state, &sight.down, &outline));
    let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    Plan {
        balanced: left == 0 && handovers_left == 0 && leaders.is_empty(),
        replicas_left: count(left),
        bytes_left: work.iter().map(GroupWork::bytes_left).fold(0, u64::saturating_add),
        undo: undo(&work),
        blocked: (!reasons.is_empty()).then(|| reasons.join("; ")),
        handovers_left: count(handovers_left),
        groups_wanted: count(outline.groups),
        uneven: uneven::explain(state, &outline),
        moves,
        handovers,
        leaders,
    }
}

fn outline(state: &ClusterState) -> Outline {
    match state.raft_groups {
        Some(count) => fixed::outline(state, count),
        None if state.feature_level >= FeatureLevel::THIRD => automatic::outline(state),
        None => fixed::outline(state, state.partitions),
    }
}

/// The work of the meta group and of all parts, in the order of their groups.
fn all_work(state: &ClusterState, sight: &BalancerInput, outline: &Outline) -> Vec<GroupWork> {
    let bytes_of = |group| sight.bytes.get(&group).copied().unwrap_or(0);
    // The partitions of one group are taken to be equally large.
    let bytes = |part: &Part| {
        let owners = part.partitions.iter().map(|partition| state.group_of(*partition));
        let shares = owners.map(|group| bytes_of(group) / state.weight(group) as u64);
        shares.fold(0, u64::saturating_add)
    };
    let meta_goal = goals::meta_goal(state, &outline.loads(state));
    let mut work = vec![GroupWork::of(state, GroupId::META, &meta_goal, bytes_of(GroupId::META))];
    for (group, parts) in &outline.parts {
        work.extend(GroupWork::of_parts(state, &sight.down, *group, parts, bytes));
    }
    work
}

fn undo(work: &[GroupWork]) -> Vec<(GroupId, u64)> {
    let unwanted = work.iter().filter(|work| work.unwanted);
    let mut jobs: Vec<_> = unwanted.filter_map(|work| Some((work.group, work.job?.id))).collect();
    jobs.dedup();
    jobs
}

/// All reasons why moves are waiting, as texts.
fn blocked(state: &ClusterState, work: &[GroupWork]) -> Vec<String> {
    let mut reasons = Vec::new();
    let waiting: usize = work.iter().map(GroupWork::replicas_waiting).sum();
    if waiting == 0 {
        return reasons;
    }
    if state.rebalance.paused {
        reasons.push(format!("moves are paused, {waiting} replicas wait"));
    }
    let serving = state.serving().count();
    if serving < usize::from(state.replication_factor) {
        reasons.push(format!(
            "replicationFactor {} needs as many nodes that serve, there are {serving}",
            state.replication_factor
        ));
    }
    let without_majority: BTreeSet<_> =
        work.iter().filter(|work| !work.can_decide).map(|w| w.group).collect();
    if let Some(first) = without_majority.first() {
        reasons.push(format!(
            "{} groups have lost most of their replicas, group {first} first: bring their nodes \
             back",
            without_majority.len()
        ));
    }
    reasons
}
