//! Decides which of the wanted handovers to start now, and explains what the rest are waiting for.

use std::collections::BTreeSet;

use super::outline::{HANDOVERS_MAX, Outline};
use super::work::GroupWork;
use crate::{ClusterState, PlannedHandover};
use flin_storage::ids::{GroupId, NodeId};

/// Returns the handovers to start now, which are the ones whose groups are idle and have all their
/// replicas up.
///
/// A split that only prepares for a move waits until that move would fit within the limits. Each
/// plan may divide the partitions differently, so a split that runs far ahead of its move would
/// often be wasted.
pub(super) fn next(
    state: &ClusterState,
    down: &BTreeSet<NodeId>,
    outline: &Outline,
    work: &[GroupWork],
) -> Vec<PlannedHandover> {
    let moving = work.iter().filter(|work| work.is_under_way());
    let moving: BTreeSet<_> = moving.map(|work| work.group).collect();
    let limit = usize::try_from(state.rebalance.max_moves).unwrap_or(usize::MAX);
    let mut moves_left = limit.saturating_sub(moving.len());
    let mut ids_left = state.group_ids_left();

    let ready = |group: GroupId| {
        state.is_idle(group)
            && !moving.contains(&group)
            && unreachable(state, down, group).next().is_none()
    };

    let mut next = Vec::new();
    for wanted in outline.handovers.iter().filter(|wanted| wanted.groups().all(ready)) {
        let moves = usize::from(outline.parts[&wanted.source].len() > 1);
        let ids = usize::from(wanted.target.is_none());
        if moves <= moves_left && ids <= ids_left {
            moves_left -= moves;
            ids_left -= ids;
            next.push(wanted.clone());
        }
    }
    next.truncate(HANDOVERS_MAX.saturating_sub(state.handovers.len()));
    next
}

/// Returns a message for each reason why handovers are waiting.
pub(super) fn blocked(
    state: &ClusterState,
    down: &BTreeSet<NodeId>,
    outline: &Outline,
) -> Vec<String> {
    let mut reasons = Vec::new();
    if state.rebalance.paused && outline.handovers_waiting > 0 {
        reasons.push(format!("{} splits and merges are paused", outline.handovers_waiting));
    }

    let wanted = outline.handovers.iter().map(|wanted| wanted.source);
    let sources = wanted.chain(state.handovers.values().map(|open| open.source));
    if let Some(node) = sources.flat_map(|group| unreachable(state, down, group)).min() {
        reasons.push(format!(
            "splits and merges are waiting for node {node}, which is not \
            responding"
        ));
    }

    if state.group_ids_left() == 0 && outline.handovers.iter().any(|wanted| wanted.target.is_none())
    {
        reasons.push(
            "no group can be split, because the ids for new groups are used up: restore a \
            backup into a new cluster"
                .to_owned(),
        );
    }
    reasons
}

/// Returns the nodes of a group that would be unable to confirm a handover.
fn unreachable(
    state: &ClusterState,
    down: &BTreeSet<NodeId>,
    group: GroupId,
) -> impl Iterator<Item = NodeId> {
    let nodes = state.replicas_of(group).iter().map(|placement| placement.node);
    nodes.filter(|node| down.contains(node) || state.is_gone(*node))
}
