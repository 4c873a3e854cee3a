//! Plans the layout for a fixed number of groups, which all have the same number of partitions,
//! give or take one.
//!
//! Only the first stage that has work to do is planned:
//! 1. Groups with missing replicas, or with replicas on non-serving nodes, are moved as a whole.
//! 2. Groups that are too large are split.
//! 3. Groups that are too small and are on the same nodes hand partitions over to each other.
//! 4. The surplus groups, which are the smallest ones, each move to the nodes of the nearest group
//!    with spare capacity, and hand partitions over to that group.
//! 5. The groups are spread over the nodes as if they were partitions of equal size.
//!
//! Stages 3 and 4 never make a group too large, and partitions only go to a group that is at least
//! as large as their source, so the stages terminate.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::goals::{Candidates, Goals};
use super::outline::{Expected, Outline, pairs};
use crate::{ClusterState, PlannedHandover};

/// The target sizes of the groups.
#[derive(Clone, Copy, Debug)]
struct Sizes {
    groups: usize,
    partitions: usize,
    /// The minimum number of partitions per group.
    each: usize,
    /// The number of groups that have one extra partition.
    larger: usize,
}

pub(super) fn outline(state: &ClusterState, count: u16) -> Outline {
    let count = usize::from(count);
    let partitions = usize::from(state.partitions);
    let sizes =
        Sizes { groups: count, partitions, each: partitions / count, larger: partitions % count };
    let mut groups = Expected::all(state);
    let fits = |expected: &Expected| (sizes.each..=sizes.each + 1).contains(&expected.size());
    if groups.len() == count && groups.iter().all(fits) {
        return Outline::whole(&groups, place(state, &groups, sizes));
    }

    // A group counts as misplaced until its move has finished. Otherwise, a later stage could want
    // the group elsewhere, and would roll back the move every time it started.
    let misplaced = |expected: &&Expected| {
        [&expected.nodes, &state.nodes_of(expected.group)].into_iter().any(|nodes| {
            let serving = nodes.iter().filter(|node| state.serves(**node)).count();
            serving != nodes.len() || serving != usize::from(state.replication_factor)
        })
    };
    let misplaced: BTreeSet<_> =
        groups.iter().filter(misplaced).map(|expected| expected.group).collect();

    let (goals, handovers) = if misplaced.is_empty() {
        groups.sort_by_key(|expected| Reverse(expected.size()));
        regroup(state, &groups, sizes)
    } else {
        let ids: Vec<_> = groups.iter().map(|expected| expected.group).collect();
        let mut goals = Candidates::serving(state).choose(state, &ids);
        goals.retain(|group, _| misplaced.contains(group));
        (goals, Vec::new())
    };

    let handovers_waiting = groups.len().abs_diff(count).max(handovers.len()).max(1);
    Outline { handovers, handovers_waiting, groups: count, ..Outline::whole(&groups, goals) }
}

/// Runs stage 5. Groups come in two sizes, and a node that has its share of the groups may still
/// have too many of the larger ones. That matters when groups are small. In that case, the two
/// sizes are spread separately, so that nodes differ by at most one group of each size.
fn place(state: &ClusterState, groups: &[Expected], sizes: Sizes) -> Goals {
    let candidates = Candidates::serving(state);
    let per_node = sizes.groups * candidates.replicas / candidates.nodes.len().max(1);
    let apart_if_mixed = per_node.min(sizes.larger).min(sizes.groups - sizes.larger);
    let separately = apart_if_mixed > 2 * sizes.each + 1;
    let place = |larger: bool| {
        let alike =
            groups.iter().filter(|expected| (separately && expected.size() > sizes.each) == larger);
        candidates.choose(state, &alike.map(|expected| expected.group).collect::<Vec<_>>())
    };
    place(false).into_iter().chain(place(true)).collect()
}

/// The new nodes of the groups that move, and the handovers to start.
type Steps = (Goals, Vec<PlannedHandover>);

/// Runs stages 2 to 4. `groups` must be sorted by size, largest first.
fn regroup(state: &ClusterState, groups: &[Expected], sizes: Sizes) -> Steps {
    let splits = splits(groups, sizes);
    if !splits.is_empty() {
        return (BTreeMap::new(), splits);
    }

    let small = || groups.iter().filter(|expected| expected.size() < sizes.each);
    if pairs(small()).is_empty() {
        return gather(groups, sizes);
    }

    let fill = |(large, small): (&Expected, &Expected)| {
        small.hand_over(small.size().min(sizes.each - large.size()), Some(large.group))
    };
    let idle = small().filter(|expected| state.is_idle(expected.group));
    (BTreeMap::new(), pairs(idle).into_iter().map(fill).collect())
}

fn splits(groups: &[Expected], sizes: Sizes) -> Vec<PlannedHandover> {
    let most = sizes.partitions.div_ceil(sizes.groups);
    let halve = |expected: &Expected| {
        let shares = expected.size() * sizes.groups / sizes.partitions;
        let count = if shares < 2 {
            expected.size() - most
        } else {
            expected.size() * (shares / 2) / shares
        };
        expected.hand_over(count, None)
    };
    let halves: Vec<_> =
        groups.iter().filter(|expected| expected.size() > most).map(halve).collect();
    if !halves.is_empty() {
        return halves;
    }

    let too_many = groups.iter().filter(|expected| expected.size() > sizes.each).skip(sizes.larger);
    too_many.map(|expected| expected.hand_over(1, None)).collect()
}

/// Runs stage 4. The closest pair of groups is matched first, so that the pair stays matched as the
/// groups get closer.
fn gather(groups: &[Expected], sizes: Sizes) -> Steps {
    let (kept, surplus) = groups.split_at(sizes.groups.min(groups.len()));
    let mut may_grow =
        sizes.larger - kept.iter().filter(|expected| expected.size() > sizes.each).count();
    let mut matches = Vec::new();
    for target in
        kept.iter().filter(|expected| expected.size() < sizes.each + usize::from(may_grow > 0))
    {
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
