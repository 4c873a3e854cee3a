//! The balancer, which plans replica moves, group splits and merges, and leader changes as a pure
//! function of the cluster state.
//!
//! The balancer runs whenever the cluster state changes and keeps no state of its own. Each run
//! derives the running and outstanding moves from the cluster state.
//!
//! Planning has two steps. First, an `outline` describes where partitions should end up and which
//! handovers get them there. It is computed by `automatic` if the number of groups is derived from
//! the nodes, and by `fixed` otherwise. Below feature level 3, the number of groups is fixed at the
//! number of partitions. `home` sets the tied partitions aside before `automatic` spreads the rest.
//! Second, `work` and `handovers` choose which moves and handovers to start now.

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
pub(crate) use self::home::group_owning_most;
pub use self::outline::HANDOVERS_MAX;
use self::outline::{GroupPart, Outline};
pub use self::uneven::{Uneven, UnevenReason};
use self::work::{GroupWork, next_moves};
pub use self::zones::{exposed_to_zone, uneven_zones};
use crate::{ClusterState, Move, PlannedHandover};
use flin_storage::ids::{FeatureLevel, GroupId, NodeId, ReplicaId};

/// The maximum number of replicas that are added to one node concurrently.
pub const ADDITIONS_PER_NODE_MAX: usize = 2;

/// The balancer's input in addition to the cluster state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BalancerInput {
    /// The size of each group's live data in bytes. Missing or 0 if unknown.
    pub bytes: BTreeMap<GroupId, u64>,
    /// The members that have not reported recently.
    pub down: BTreeSet<NodeId>,
}

/// The changes to make now, and a summary of the remaining work.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The moves to start now. They stay within all limits, even when combined with the running
    /// moves.
    pub moves: Vec<Move>,
    /// The running jobs to roll back because their result is unwanted, either because a drain was
    /// cancelled or because the target node was lost.
    pub undo: Vec<(GroupId, u64)>,
    /// The changes of preferred leaders. Empty while replicas are being moved or groups are being
    /// split or merged, since those operations also change leaders.
    pub leaders: BTreeMap<GroupId, ReplicaId>,
    /// The number of partition replicas that remain to be added or removed, including running jobs.
    /// Replacing one replica with another counts once.
    pub replicas_left: u32,
    /// The size of the live data in the replicas that remain to be added, including running jobs.
    pub bytes_left: u64,
    /// Whether every node stores and leads its share, as far as the groups allow, and no handovers
    /// remain.
    pub balanced: bool,
    /// An explanation of why necessary moves or handovers are not running, with the relevant
    /// numbers.
    pub blocked: Option<String>,
    /// The splits and merges to start now. None of their groups appear in `moves`.
    pub handovers: Vec<PlannedHandover>,
    /// The estimated number of remaining splits and merges, including the running ones.
    pub handovers_left: u32,
    /// The number of data groups once all work is done. This is an estimate while replicas are
    /// moving.
    pub groups_wanted: u32,
    /// The reason why the data is spread unevenly, or why tied partitions are in several groups.
    pub uneven: Option<Uneven>,
}

/// Plans the next moves and handovers.
///
/// The plan is only valid for the revision of `state`, which
/// [`Change::StartMoves`](super::Change::StartMoves) checks. As long as the caller replans after
/// every change, the moves converge no matter what happens in between. The `layout`, `spread` and
/// `fixed` modules explain why. Planning costs little more than sorting the replicas if the cluster
/// is balanced, and takes a few milliseconds otherwise.
pub fn plan_moves(state: &ClusterState, input: &BalancerInput) -> Plan {
    let outline = outline(state);
    let work = all_work(state, input, &outline);
    let (moves, handovers) = if state.rebalance.paused {
        (Vec::new(), Vec::new())
    } else {
        (next_moves(state, &work), handovers::next(state, &input.down, &outline, &work))
    };

    let running = state.running_jobs().next().is_some();
    let regrouping = state.handovers.values().any(|open| state.has_quorum(open.source));
    let busy = running || regrouping || !moves.is_empty() || !handovers.is_empty();
    let leaders = if busy { BTreeMap::new() } else { leaders::changes(state) };

    let left: usize = work.iter().map(GroupWork::replicas_left).sum();
    let handovers_left = outline.handovers_waiting + state.handovers.len();
    let mut reasons = blocked(state, &work);
    reasons.extend(handovers::blocked(state, &input.down, &outline));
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

/// Returns the outstanding work for the meta group and for every part in the outline, in group
/// order.
fn all_work(state: &ClusterState, input: &BalancerInput, outline: &Outline) -> Vec<GroupWork> {
    let bytes_of = |group| input.bytes.get(&group).copied().unwrap_or(0);
    // Assume that all partitions in a group have the same size.
    let bytes = |part: &GroupPart| {
        let owners = part.partitions.iter().map(|partition| state.group_of(*partition));
        let shares = owners.map(|group| bytes_of(group) / state.weight(group) as u64);
        shares.fold(0, u64::saturating_add)
    };

    let meta_goal = goals::meta_goal(state, &outline.loads(state));
    let mut work = vec![GroupWork::of(state, GroupId::META, &meta_goal, bytes_of(GroupId::META))];
    for (group, parts) in &outline.parts {
        work.extend(GroupWork::for_parts(state, &input.down, *group, parts, bytes));
    }
    work
}

fn undo(work: &[GroupWork]) -> Vec<(GroupId, u64)> {
    let unwanted = work.iter().filter(|work| work.unwanted);
    let mut jobs: Vec<_> = unwanted.filter_map(|work| Some((work.group, work.job?.id))).collect();
    jobs.dedup();
    jobs
}

/// Returns a message for each reason why moves are waiting.
fn blocked(state: &ClusterState, work: &[GroupWork]) -> Vec<String> {
    let mut reasons = Vec::new();
    let waiting: usize = work.iter().map(GroupWork::replicas_waiting).sum();
    if waiting == 0 {
        return reasons;
    }

    if state.rebalance.paused {
        reasons.push(format!("moves are paused, {waiting} replicas are waiting"));
    }

    let serving = state.serving().count();
    if serving < usize::from(state.replication_factor) {
        reasons.push(format!(
            "replicationFactor {} needs that many serving nodes, but there are {serving}",
            state.replication_factor
        ));
    }

    let without_majority: BTreeSet<_> =
        work.iter().filter(|work| !work.has_quorum).map(|w| w.group).collect();
    if let Some(first) = without_majority.first() {
        reasons.push(format!(
            "{} groups have lost most of their replicas, starting with group {first}: bring their \
             nodes back",
            without_majority.len()
        ));
    }
    reasons
}
