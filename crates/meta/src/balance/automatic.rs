//! The number of groups follows the nodes: a group is all partitions with one set of nodes. If
//! these are more than one node should lead, they form several groups, unless all nodes have all
//! partitions anyway. The [home set](super::home) and each hot partition have a group of their own.
//!
//! While replicas have to move, a group is split if its partitions should end on different nodes.
//! Groups are merged only once the layout is good enough, so a merge never takes back a split that
//! a move still needs.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use flin_shares::Shares;

use super::goals::Candidates;
use super::home::Home;
use super::outline::{Expected, Outline, Part};
use super::spread::{Piece, spread};
use crate::{ClusterState, PlannedHandover};

pub(super) fn outline(state: &ClusterState) -> Outline {
    let groups = Expected::all(state);
    let candidates = Candidates::serving(state);
    if candidates.zones.is_empty() {
        let goals = groups.iter().map(|one| (one.group, BTreeSet::new())).collect();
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

/// Gives each node its share of the partitions of `groups`.
fn spread_groups(
    state: &ClusterState,
    groups: &[Expected],
    candidates: &Candidates,
    shares: &Shares,
) -> Outline {
    let sized: Vec<_> =
        groups.iter().map(|one| (candidates.replicas_of(state, one.group), one.size())).collect();
    match spread(&candidates.zones, &sized, candidates.replicas, shares) {
        Some(pieces) => splitting(groups, &pieces, candidates),
        None => regrouping(state, groups, candidates),
    }
}

fn splitting(groups: &[Expected], pieces: &[Vec<Piece>], candidates: &Candidates) -> Outline {
    let divide = |(one, pieces): (&Expected, &Vec<_>)| (one.group, parts(one, pieces, candidates));
    let parts: BTreeMap<_, _> = groups.iter().zip(pieces).map(divide).collect();
    let mut splits: Vec<_> =
        groups.iter().filter_map(|one| split(one, &parts[&one.group])).collect();
    splits.sort_by_key(|split| Reverse(split.partitions.len()));

    let all = parts.values().flatten().count();
    let sets = parts.values().flatten().map(|part| &part.nodes).collect::<BTreeSet<_>>().len();
    let handovers_waiting = (all - groups.len()) + (all - sets);
    Outline { parts, handovers: splits, handovers_waiting, groups: sets }
}

/// Gives each piece neighbouring partitions, which keeps the ranges of slots and the JSON short.
fn parts(group: &Expected, pieces: &[Piece], candidates: &Candidates) -> Vec<Part> {
    let mut partitions = group.partitions.iter().rev().copied();
    let part = |piece: &Piece| Part {
        partitions: partitions.by_ref().take(piece.size).collect(),
        nodes: candidates.named(&piece.set),
    };
    pieces.iter().map(part).collect()
}

/// The split that gives the largest part which moves a group of its own.
fn split(group: &Expected, parts: &[Part]) -> Option<PlannedHandover> {
    let moving = parts.iter().find(|part| part.nodes != group.nodes).filter(|_| parts.len() > 1)?;
    let partitions = moving.partitions.clone();
    Some(PlannedHandover { source: group.group, target: None, partitions })
}

/// Gives each set of nodes its number of groups.
fn regrouping(state: &ClusterState, groups: &[Expected], candidates: &Candidates) -> Outline {
    // Replicas on other nodes are left only if too few nodes serve. They go as soon as there is
    // room.
    let serving =
        |one: &Expected| one.nodes.iter().copied().filter(|node| state.serves(*node)).collect();
    let goals = groups.iter().map(|one| (one.group, serving(one))).collect();

    let mut outline = Outline { groups: 0, ..Outline::whole(groups, goals) };
    let hot = match state.groups_follow_workload() {
        true => state.workload.hot_partitions(candidates.nodes.len()),
        false => BTreeSet::new(),
    };

    let cool = Expected::without(groups, &hot);
    let partitions = groups.iter().map(Expected::size).sum();
    let mut sorted: Vec<_> = cool.iter().collect();
    sorted.sort_by_key(|one| (&one.nodes, one.size()));
    for alike in sorted.chunk_by(|one, next| one.nodes == next.nodes) {
        let size = alike.iter().map(|one| one.size()).sum();
        let wanted = groups_wanted(size, partitions, candidates);
        outline.groups += wanted;
        outline.handovers_waiting += wanted.abs_diff(alike.len());

        let idle: Vec<_> = alike.iter().filter(|one| state.is_idle(one.group)).collect();
        // A hand-over pauses its partitions, so the smaller group is the source.
        let merges =
            idle.chunks_exact(2).map(|pair| pair[0].hand_over(pair[0].size(), Some(pair[1].group)));
        outline.handovers.extend(merges.take(alike.len().saturating_sub(wanted)));
        let largest = idle.last().filter(|one| alike.len() < wanted && one.size() > size / wanted);
        outline.handovers.extend(largest.map(|one| one.hand_over(size / wanted, None)));
    }

    // A hot partition gets a group of its own, so that any of its nodes can lead it alone.
    outline.groups += hot.len();
    for one in groups.iter().filter(|one| one.size() > 1) {
        if let Some(partition) = one.partitions.intersection(&hot).next() {
            let partitions = [*partition].into();
            outline.split_first(PlannedHandover { source: one.group, target: None, partitions });
        }
    }
    outline
}

/// How many groups `size` partitions with the same nodes form: one for each node's share of the
/// leaders.
fn groups_wanted(size: usize, partitions: usize, candidates: &Candidates) -> usize {
    let nodes = candidates.nodes.len();
    let shares = (size * nodes + partitions / 2) / partitions;
    if nodes > candidates.replicas { shares.clamp(1, candidates.replicas.min(size)) } else { 1 }
}
