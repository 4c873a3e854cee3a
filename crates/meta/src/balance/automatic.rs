//! Plans the layout when the number of groups is derived from the nodes.
//!
//! All partitions that are on the same set of nodes form one group. If a single node should not
//! lead that many partitions, they form several groups, unless every node stores every partition
//! anyway. The [home set](super::home) and each hot partition get their own group.
//!
//! While there are replicas to move, a group is split if its partitions should end up on different
//! nodes. Groups are only merged once the layout is good enough, so a merge never reverts a split
//! that a move still needs.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use flin_shares::Shares;

use super::goals::Candidates;
use super::home::Home;
use super::outline::{Expected, GroupPart, Outline};
use super::spread::{Piece, spread};
use crate::{ClusterState, PlannedHandover};

pub(super) fn outline(state: &ClusterState) -> Outline {
    let groups = Expected::all(state);
    let candidates = Candidates::serving(state);
    if candidates.zones.is_empty() {
        let goals = groups.iter().map(|expected| (expected.group, BTreeSet::new())).collect();
        return Outline::whole(&groups, goals);
    }

    let Some(home) = Home::of(state, &candidates) else {
        let shares = candidates.shares(state.partitions.into());
        return spread_groups(state, &groups, &candidates, &shares);
    };

    let free = Expected::without(&groups, home.partitions);
    let mut outline = match free.iter().map(Expected::size).sum() {
        0 => Outline::default(),
        count => spread_groups(state, &free, &candidates, &home.shares(&candidates, count)),
    };
    home.add_to(&mut outline, state, &groups);
    outline
}

/// Spreads the partitions in `groups` so that each node gets its share.
fn spread_groups(
    state: &ClusterState,
    groups: &[Expected],
    candidates: &Candidates,
    shares: &Shares,
) -> Outline {
    let sized: Vec<_> = groups
        .iter()
        .map(|expected| (candidates.replicas_of(state, expected.group), expected.size()))
        .collect();
    match spread(&candidates.zones, &sized, candidates.replicas, shares) {
        Some(pieces) => outline_splits(groups, &pieces, candidates),
        None => outline_regrouping(state, groups, candidates),
    }
}

/// Outlines the splits and moves that give each of the `pieces` its own nodes.
fn outline_splits(groups: &[Expected], pieces: &[Vec<Piece>], candidates: &Candidates) -> Outline {
    let divide =
        |(group, pieces): (&Expected, &Vec<_>)| (group.group, parts(group, pieces, candidates));
    let parts: BTreeMap<_, _> = groups.iter().zip(pieces).map(divide).collect();
    let mut splits: Vec<_> =
        groups.iter().filter_map(|expected| split(expected, &parts[&expected.group])).collect();
    splits.sort_by_key(|split| Reverse(split.partitions.len()));

    let all = parts.values().flatten().count();
    let sets = parts.values().flatten().map(|part| &part.nodes).collect::<BTreeSet<_>>().len();
    let handovers_waiting = (all - groups.len()) + (all - sets);
    Outline { parts, handovers: splits, handovers_waiting, groups: sets }
}

/// Assigns adjacent partitions to each piece, which keeps the slot ranges and the JSON short.
fn parts(group: &Expected, pieces: &[Piece], candidates: &Candidates) -> Vec<GroupPart> {
    let mut partitions = group.partitions.iter().rev().copied();
    let part = |piece: &Piece| GroupPart {
        partitions: partitions.by_ref().take(piece.size).collect(),
        nodes: candidates.named(&piece.set),
    };
    pieces.iter().map(part).collect()
}

/// Returns the split that puts the largest moving part into its own group, if a split is needed.
fn split(group: &Expected, parts: &[GroupPart]) -> Option<PlannedHandover> {
    let moving = parts.iter().find(|part| part.nodes != group.nodes).filter(|_| parts.len() > 1)?;
    let partitions = moving.partitions.clone();
    Some(PlannedHandover { source: group.group, target: None, partitions })
}

/// Outlines the splits and merges that give each set of nodes the right number of groups.
fn outline_regrouping(
    state: &ClusterState,
    groups: &[Expected],
    candidates: &Candidates,
) -> Outline {
    // Replicas only remain on non-serving nodes if there are too few serving nodes. They are
    // removed as soon as there is somewhere to put them.
    let serving = |expected: &Expected| {
        expected.nodes.iter().copied().filter(|node| state.serves(*node)).collect()
    };
    let goals = groups.iter().map(|expected| (expected.group, serving(expected))).collect();

    let mut outline = Outline { groups: 0, ..Outline::whole(groups, goals) };
    let hot = match state.groups_follow_workload() {
        true => state.workload.hot_partitions(candidates.nodes.len()),
        false => BTreeSet::new(),
    };

    let cool = Expected::without(groups, &hot);
    let partitions = groups.iter().map(Expected::size).sum();
    let mut sorted: Vec<_> = cool.iter().collect();
    sorted.sort_by_key(|expected| (&expected.nodes, expected.size()));
    for alike in sorted.chunk_by(|expected, next| expected.nodes == next.nodes) {
        let size = alike.iter().map(|expected| expected.size()).sum();
        let wanted = groups_wanted(size, partitions, candidates);
        outline.groups += wanted;
        outline.handovers_waiting += wanted.abs_diff(alike.len());

        let idle: Vec<_> = alike.iter().filter(|expected| state.is_idle(expected.group)).collect();
        // A handover pauses the partitions that it transfers, so use the smaller group as the
        // source.
        let merges =
            idle.chunks_exact(2).map(|pair| pair[0].hand_over(pair[0].size(), Some(pair[1].group)));
        outline.handovers.extend(merges.take(alike.len().saturating_sub(wanted)));
        let largest =
            idle.last().filter(|expected| alike.len() < wanted && expected.size() > size / wanted);
        outline.handovers.extend(largest.map(|expected| expected.hand_over(size / wanted, None)));
    }

    // Give each hot partition its own group, so that any of its nodes can lead just that partition.
    outline.groups += hot.len();
    for expected in groups.iter().filter(|expected| expected.size() > 1) {
        if let Some(partition) = expected.partitions.intersection(&hot).next() {
            let partitions = [*partition].into();
            outline.split_first(PlannedHandover {
                source: expected.group,
                target: None,
                partitions,
            });
        }
    }
    outline
}

/// Returns how many groups to form from `size` partitions on the same nodes. There is one group per
/// node's share of the leadership.
fn groups_wanted(size: usize, partitions: usize, candidates: &Candidates) -> usize {
    let nodes = candidates.nodes.len();
    let shares = (size * nodes + partitions / 2) / partitions;
    if nodes > candidates.replicas { shares.clamp(1, candidates.replicas.min(size)) } else { 1 }
}
