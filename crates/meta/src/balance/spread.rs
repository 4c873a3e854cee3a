//! Spreads the groups' partitions evenly over the nodes, using few moves and few distinct node
//! sets.
//!
//! `bundle` proposes a layout, and the exact search in `layout` and `cycle` corrects it wherever it
//! is not the cheapest. This can leave a few of a group's partitions on different nodes than the
//! rest. Those partitions follow the rest of the group if the node loads stay within tolerance.
//!
//! Plans converge regardless of how ties are broken. A group only moves when most of its partitions
//! get closer to a cheapest layout, so each move reduces the remaining cost. Whether a layout is
//! good enough depends only on the nodes of each partition, so splits and merges do not affect it.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

use super::bundle::{self, PARTITIONS_PER_NEEDLESS_MOVE, sorted};
use super::cycle::minimize_cost;
use super::layout::{Layout, PartitionReplicas};
use flin_shares::Shares;

/// The partitions of one group that should end up on the same nodes.
#[derive(Clone, Debug)]
pub(super) struct Piece {
    /// The nodes, sorted.
    pub(super) set: Vec<usize>,
    /// The number of partitions.
    pub(super) size: usize,
    /// The number of these partitions that the cheapest layout would put on other nodes.
    followers: usize,
    /// A representative partition that is not one of the followers.
    sample: usize,
}

/// Divides each group into pieces, largest first. Each entry in `groups` holds a group's replicas
/// and its number of partitions, and `zones` holds the zone of each node. There must be at least
/// `replicas` nodes, and at least one.
///
/// Returns `None` if the layout will be good enough once the running moves are done.
pub(super) fn spread(
    zones: &[usize],
    groups: &[(PartitionReplicas, usize)],
    replicas: usize,
    shares: &Shares,
) -> Option<Vec<Vec<Piece>>> {
    let mut partitions = Vec::new();
    let mut ranges = Vec::new();
    for (group, size) in groups {
        ranges.push(partitions.len()..partitions.len() + size);
        partitions.resize(partitions.len() + size, group.clone());
    }
    let mut layout = Layout::new(zones, &partitions);

    let is_tolerated = |node| shares.tolerated_loads(node).contains(&layout.held(node).len());
    let tolerable =
        layout.sets.iter().all(|set| set.len() == replicas) && (0..zones.len()).all(is_tolerated);
    let crowded = layout.crowded();
    if tolerable && crowded <= shares.min_same_zone_pairs(zones) as i64 {
        return None;
    }

    (0..partitions.len()).for_each(|partition| layout.trim(partition, replicas, shares));
    bundle::even_out(&mut layout, &ranges, replicas, shares);
    layout.even_out(shares);
    minimize_cost(&mut layout, shares);

    // The search can stop early. Keep a tolerable layout unless the new one separates zones better.
    if tolerable && crowded <= layout.crowded() {
        return None;
    }

    let mut rounding = PieceMerger { loads: layout.loads(), layout: &layout, shares };
    Some(ranges.into_iter().map(|group| rounding.pieces(group)).collect())
}

/// Folds small pieces into larger pieces of the same group.
struct PieceMerger<'a> {
    layout: &'a Layout<'a>,
    shares: &'a Shares,
    /// The load of each node, including the pieces that have been folded so far.
    loads: Vec<usize>,
}

impl PieceMerger<'_> {
    fn pieces(&mut self, group: Range<usize>) -> Vec<Piece> {
        let mut by_set = BTreeMap::new();
        for sample in group {
            let set = sorted(&self.layout.sets[sample]);
            let empty = Piece { set: set.clone(), size: 0, followers: 0, sample };
            by_set.entry(set).or_insert(empty).size += 1;
        }
        let mut pieces: Vec<Piece> = by_set.into_values().collect();
        pieces.sort_by_key(|piece| Reverse(piece.size));

        for small in (1..pieces.len()).rev() {
            let large =
                (0..small).find(|large| self.may_fold_into(&pieces[small], &pieces[*large]));
            let Some(large) = large else { continue };
            let small = pieces.remove(small);
            let large = &mut pieces[large];
            small.set.iter().for_each(|node| self.loads[*node] -= small.size);
            large.set.iter().for_each(|node| self.loads[*node] += small.size);
            large.size += small.size;
            large.followers += small.size;
        }
        pieces.sort_by_key(|piece| Reverse(piece.size));
        pieces
    }

    fn may_fold_into(&self, small: &Piece, large: &Piece) -> bool {
        let size = large.size + small.size;
        let followers = large.followers + small.size;
        let costs_more = self.layout.cost(large.sample) > self.layout.cost(small.sample);
        let few = if costs_more {
            followers * PARTITIONS_PER_NEEDLESS_MOVE <= size
        } else {
            followers * 2 < size
        };
        let separated = self.layout.same_zone_pairs_in(large.sample)
            <= self.layout.same_zone_pairs_in(small.sample);

        let is_tolerated = |node: &usize, load| self.shares.tolerated_loads(*node).contains(&load);
        let mut losing = small.set.iter().filter(|node| !large.set.contains(node));
        let mut gaining = large.set.iter().filter(|node| !small.set.contains(node));
        few && separated
            && losing.all(|node| is_tolerated(node, self.loads[*node] - small.size))
            && gaining.all(|node| is_tolerated(node, self.loads[*node] + small.size))
    }
}
