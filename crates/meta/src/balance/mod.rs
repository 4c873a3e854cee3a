//! The balancer: plans moves of replicas and changes of leaders as a pure function of the cluster's state.
//!
//! It runs again whenever the state has changed and keeps no state of its own: running and missing moves are
//! derived from the cluster's state each time.

mod choose;
mod cycle;
mod goals;
mod layout;
mod leaders;
#[cfg(test)]
mod properties;
#[cfg(test)]
mod scenarios;
#[cfg(test)]
mod simulation;
mod work;

use std::collections::BTreeMap;

use self::work::{GroupWork, next_moves};
use crate::{ClusterState, Move};
use flin_storage::ids::{GroupId, ReplicaId};

/// The most replicas that are added to one node at a time.
pub const ADDITIONS_PER_NODE_MAX: usize = 2;

/// The input of the balancer besides the cluster's state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BalancerInput {
    /// The live data of each group in bytes; absent or 0 if unknown.
    pub bytes: BTreeMap<GroupId, u64>,
}

/// The changes to make now, and how much work is left.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Moves to begin now. Together with the running ones they are within all limits.
    pub moves: Vec<Move>,
    /// Running jobs to undo, because their result is not wanted any more: a drain was reversed, or the
    /// node that gets the replica was lost.
    pub undo: Vec<(GroupId, u64)>,
    /// Changes of preferred leaders. None while replicas are being moved, which
    /// changes leaders too.
    pub leaders: BTreeMap<GroupId, ReplicaId>,
    /// Replicas still to be added or removed, running jobs included; one exchanged for another counts once.
    pub replicas_left: u32,
    /// The live data of the replicas still to be added, running jobs included.
    pub bytes_left: u64,
    /// Whether every node holds and leads its share of replicas, within one.
    pub balanced: bool,
    /// Why necessary moves are not running, with numbers.
    pub blocked: Option<String>,
}

/// Plans the next moves.
///
/// They are valid only for the revision of `state`, which [`Change::StartMoves`](super::Change::StartMoves) checks.
/// Planned again after each change, the moves converge, whatever happens meanwhile; `layout` explains why.
/// A plan costs little more than sorting the replicas if the cluster is balanced, and some milliseconds
/// otherwise.
pub fn plan_moves(state: &ClusterState, sight: &BalancerInput) -> Plan {
    let goals = goals::goals(state);
    let work: Vec<_> =
        goals.iter().map(|(group, goal)| GroupWork::of(state, *group, goal)).collect();
    let running = work.iter().any(|work| work.job.is_some() && work.can_decide);
    let moves = if state.rebalance.paused { Vec::new() } else { next_moves(state, &work) };
    let leaders =
        if running || !moves.is_empty() { BTreeMap::new() } else { leaders::changes(state) };
    let left: usize = work.iter().map(GroupWork::replicas_left).sum();
    let bytes = |work: &GroupWork| {
        let each = sight.bytes.get(&work.group).copied().unwrap_or(0);
        each.saturating_mul(u64::try_from(work.additions_left()).unwrap_or(u64::MAX))
    };
    Plan {
        balanced: left == 0 && leaders.is_empty(),
        replicas_left: u32::try_from(left).unwrap_or(u32::MAX),
        bytes_left: work.iter().map(bytes).fold(0, u64::saturating_add),
        undo: undo(&work),
        blocked: blocked(state, &work),
        moves,
        leaders,
    }
}

fn undo(work: &[GroupWork]) -> Vec<(GroupId, u64)> {
    let unwanted = work.iter().filter(|work| work.unwanted);
    unwanted.filter_map(|work| Some((work.group, work.job?.id))).collect()
}

/// All reasons why moves are waiting, as text.
fn blocked(state: &ClusterState, work: &[GroupWork]) -> Option<String> {
    let mut reasons = Vec::new();
    let waiting: usize = work.iter().map(GroupWork::replicas_waiting).sum();
    if waiting == 0 {
        return None;
    }
    if state.rebalance.paused {
        reasons.push(format!("moves are paused, {waiting} replicas wait"));
    }
    let serving = state.members.keys().filter(|node| state.serves(**node)).count();
    if serving < usize::from(state.replication_factor) {
        reasons.push(format!(
            "replicationFactor {} needs as many nodes that serve, there are {serving}",
            state.replication_factor
        ));
    }
    let without_majority: Vec<_> =
        work.iter().filter(|work| !work.can_decide).map(|w| w.group).collect();
    if let Some(first) = without_majority.first() {
        reasons.push(format!(
            "{} groups have lost most of their replicas, group {first} first: bring their nodes back",
            without_majority.len()
        ));
    }
    (!reasons.is_empty()).then(|| reasons.join("; "))
}
