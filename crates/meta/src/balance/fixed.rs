//! A fixed number of groups, with equally many partitions within one.
//!
//! The first stage that has work is planned:
//! 1. Groups with missing replicas, or with replicas on nodes that do not serve, move whole.
//! 2. Groups that are too large are split.
//! 3. Groups that are too small fill each other where they share their nodes.
//! 4. Each group beyond the number, the smallest ones, moves to the nearest group with room and
//!    fills it.
//! 5. The groups are spread over the nodes like partitions of equal size.
//!
//! Stages 3 and 4 never make a group too large, and partitions only go to a group that is at least
//! as large as their source. So the stages end.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::goals::{Candidates, Goals};
use super::outline::{Expected, Outline, pairs};
use crate::{ClusterState, PlannedHandover};

/// The sizes of the groups in the end.
#[derive(Clone, Copy, Debug)]
struct Sizes {
    groups: usize,
    partitions: usize,
    /// The partitions of each group.
    each: usize,
    /// How many groups have one more.
    larger: usize,
}

pub(super) fn outline(state: &ClusterState, count: u16) -> Outline {
    let count = usize::from(count);
    let partitions = usize::from(state.partitions);
    let sizes =
        Sizes { groups: count, partitions, each: partitions / count, larger: partitions % count };
    let mut groups = Expected::all(state);
    let fits = |one: &Expected| (sizes.each..=sizes.each + 1).contains(&one.size());
    if groups.len() == count && groups.iter().all(fits) {
        return Outline::whole(&groups, place(state, &groups, sizes));
    }

    // Until its move has ended. A later stage could want the group elsewhere, and would undo the
    // move each time that it begins.
    let misplaced = |one: &&Expected| {
        [&one.nodes, &state.nodes_of(one.group)].into_iter().any(|nodes| {
            let serving = nodes.iter().filter(|node| state.serves(**node)).count();
            serving != nodes.len() || serving != usize::from(state.replication_factor)
        })
    };
    let misplaced: BTreeSet<_> = groups.iter().filter(misplaced).map(|one| one.group).collect();
    let (goals, handovers) = if misplaced.is_empty() {
        groups.sort_by_key(|one| Reverse(one.size()));
        regroup(state, &groups, sizes)
    } else {
        let ids: Vec<_> = groups.iter().map(|one| one.group).collect();
        let mut goals = Candidates::serving(state).choose(state, &ids);
        goals.retain(|group, _| misplaced.contains(group));
        (goals, Vec::new())
    };
    let handovers_waiting = groups.len().abs_diff(count).max(handovers.len()).max(1);
    Outline { handovers, handovers_waiting, groups: count, ..Outline::whole(&groups, goals) }
}

/// Stage 5. A node with its share of groups can have many of the larger ones, which matters if
/// groups are small. Then the two sizes are spread separately, which leaves nodes at most one group
/// of each size apart.
fn place(state: &ClusterState, groups: &[Expected], sizes: Sizes) -> Goals {
    let candidates = Candidates::serving(state);
    let per_node = sizes.groups * candidates.replicas / candidates.nodes.len().max(1);
    let apart_if_mixed = per_node.min(sizes.larger).min(sizes.groups - sizes.larger);
    let separately = apart_if_mixed > 2 * sizes.each + 1;
    let place = |larger: bool| {
        let alike = groups.iter().filter(|one| (separately && one.size() > sizes.each) == larger);
        candidates.choose(state, &alike.map(|one| one.group).collect::<Vec<_>>())
    };
    place(false).into_iter().chain(place(true)).collect()
}

/// The new nodes of the groups that move, and the hand-overs.
type Steps = (Goals, Vec<PlannedHandover>);

/// Stages 2 to 4. The largest of `groups` is the first.
fn regroup(state: &ClusterState, groups: &[Expected], sizes: Sizes) -> Steps {
    let splits = splits(groups, sizes);
    if !splits.is_empty() {
        return (BTreeMap::new(), splits);
    }

    let small = || groups.iter().filter(|one| one.size() < sizes.each);
    if pairs(small()).is_empty() {
        return gather(groups, sizes);
    }
    let fill = |(large, small): (&Expected, &Expected)| {
        small.hand_over(small.size().min(sizes.each - large.size()), Some(large.group))
    };
    let idle = small().filter(|one| state.is_idle(one.group));
    (BTreeMap::new(), pairs(idle).into_iter().map(fill).collect())
}

fn splits(groups: &[Expected], sizes: Sizes) -> Vec<PlannedHandover> {
    let most = sizes.partitions.div_ceil(sizes.groups);
    let halve = |one: &Expected| {
        let shares = one.size() * sizes.groups / sizes.partitions;
        let count = if shares < 2 { one.size() - most } else { one.size() * (shares / 2) / shares };
        one.hand_over(count, None)
    };
    let halves: Vec<_> = groups.iter().filter(|one| one.size() > most).map(halve).collect();
    if !halves.is_empty() {
        return halves;
    }
    let too_many = groups.iter().filter(|one| one.size() > sizes.each).skip(sizes.larger);
    too_many.map(|one| one.hand_over(1, None)).collect()
}

/// Stage 4. The closest pair of groups is matched first, so it stays matched while it comes closer.
fn gather(groups: &[Expected], sizes: Sizes) -> Steps {
    let (kept, surplus) = groups.split_at(sizes.groups.min(groups.len()));
    let mut may_grow = sizes.larger - kept.iter().filter(|one| one.size() > sizes.each).count();
    let mut matches = Vec::new();
    for target in kept.iter().filter(|one| one.size() < sizes.each + usize::from(may_grow > 0)) {
        for source in surplus {
            let distance = source.nodes.difference(&target.nodes).count();
            let overflow = (source.size() + target.size()).saturating_sub(sizes.each);
            matches.push(((distance, overflow), source, target));
        }
    }
    matches.sort_by_key(|(cost, ..)| *cost);

    let (mut goals, mut handovers) = Steps::default();
    let mut matched = BTreeSet::new();
    for ((distance, _), source, target) in matches {
        let count = source.size().min(sizes.each + usize::from(may_grow > 0) - target.size());
        if count == 0 || matched.contains(&source.group) || matched.contains(&target.group) {
            continue;
        }
        matched.extend([source.group, target.group]);
        may_grow -= usize::from(target.size() + count > sizes.each);
        if distance == 0 {
            handovers.push(source.hand_over(count, Some(target.group)));
        } else {
            goals.insert(source.group, target.nodes.clone());
        }
    }
    (goals, handovers)
}
