//! Evens out a layout by moving partitions in bundles, which keeps the number of distinct node sets
//! small.
//!
//! Whole groups are moved first, as long as a group fits into both one node's surplus and another
//! node's deficit. Only then are groups split, and each split brings one node to its share. Scaling
//! therefore splits about as many groups as there are nodes, and the piece that a split produces
//! moves as a whole in the next plan.
//!
//! This search is greedy. Its result is only the starting point for the exact search in `cycle`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

use super::layout::{Exchange, Layout, SAME_ZONE_COST};
use flin_shares::Shares;

/// To keep a bundle whole, the search accepts one extra partition move per this many partitions in
/// the bundle.
pub(super) const PARTITIONS_PER_NEEDLESS_MOVE: usize = 10;

/// A range of partitions in one group that are on the same nodes.
#[derive(Clone, Debug)]
struct Bundle {
    partitions: Range<usize>,
    /// Whether the bundle is a whole group, and can therefore move without a split.
    is_group: bool,
}

/// A step that gives a node replicas of the first `count` partitions in a bundle.
#[derive(Clone, Copy, Debug)]
struct Step {
    bundle: usize,
    count: usize,
    /// The node that loses its replicas, or `None` if the partitions have too few replicas.
    from: Option<usize>,
    to: usize,
}

/// The kinds of steps that one pass of the search allows.
#[derive(Clone, Copy, Debug)]
struct Pass {
    cuts: bool,
    crowds_zones: bool,
}

const PASSES: [Pass; 4] = [
    Pass { cuts: false, crowds_zones: false },
    Pass { cuts: true, crowds_zones: false },
    Pass { cuts: false, crowds_zones: true },
    Pass { cuts: true, crowds_zones: true },
];

struct Bundler<'a, 'b> {
    layout: &'a mut Layout<'b>,
    bundles: Vec<Bundle>,
    /// The load that each node should end up with.
    targets: Vec<usize>,
    /// The number of partitions on each set of nodes.
    sizes: BTreeMap<Vec<usize>, usize>,
}

/// Gives each partition `replicas` nodes, and brings the nodes close to their shares. No partition
/// may have more than `replicas` nodes to begin with. `groups` holds the partition range of each
/// group.
pub(super) fn even_out(
    layout: &mut Layout<'_>,
    groups: &[Range<usize>],
    replicas: usize,
    shares: &Shares,
) {
    let mut sizes = BTreeMap::new();
    layout.sets.iter().for_each(|set| *sizes.entry(sorted(set)).or_insert(0) += 1);
    let bundles = groups.iter().flat_map(|group| bundles_of(layout, group)).collect();
    let targets = shares.targets(&layout.loads());
    let mut bundler = Bundler { layout, bundles, targets, sizes };

    PASSES.into_iter().for_each(|pass| bundler.add_missing(replicas, pass));
    bundler.add_missing_anywhere(replicas);
    PASSES.into_iter().for_each(|pass| bundler.relieve_full_nodes(pass));
}

/// Cuts a large group into bundles, each with about as many partitions as one node should lead.
fn bundles_of(layout: &Layout<'_>, group: &Range<usize>) -> Vec<Bundle> {
    let size = group.len();
    let all = layout.sets.len();
    let count = ((size * layout.nodes() + all / 2) / all).clamp(1, size);
    let end = |bundle: usize| group.start + size * bundle / count;

    let mut bundles = Vec::new();
    for bundle in 0..count {
        let mut start = end(bundle);
        for run in layout.sets[start..end(bundle + 1)].chunk_by(|one, next| one == next) {
            bundles
                .push(Bundle { partitions: start..start + run.len(), is_group: run.len() == size });
            start += run.len();
        }
    }
    bundles
}

impl Bundler<'_, '_> {
    fn set(&self, bundle: usize) -> &[usize] {
        &self.layout.sets[self.bundles[bundle].partitions.start]
    }

    fn surplus(&self, node: usize) -> usize {
        self.layout.held(node).len().saturating_sub(self.targets[node])
    }

    fn deficit(&self, node: usize) -> usize {
        self.targets[node].saturating_sub(self.layout.held(node).len())
    }

    /// Adds missing replicas on nodes that are below their target, starting with the largest
    /// bundles.
    fn add_missing(&mut self, replicas: usize, pass: Pass) {
        self.bundles.sort_by_key(|bundle| Reverse(bundle.partitions.len()));
        let mut bundle = 0;
        while bundle < self.bundles.len() {
            let lacks = self.set(bundle).len() < replicas;
            match self.best_step(lacks.then_some(bundle).into_iter(), None, pass) {
                Some(step) => self.take(step),
                None => bundle += 1,
            }
        }
    }

    /// Adds the missing replicas that only full nodes can take. Those nodes pass on other bundles
    /// afterwards.
    fn add_missing_anywhere(&mut self, replicas: usize) {
        for bundle in 0..self.bundles.len() {
            let partitions = self.bundles[bundle].partitions.clone();
            while self.set(bundle).len() < replicas {
                let free = (0..self.layout.nodes()).filter(|to| !self.set(bundle).contains(to));
                let cost = |to: &usize| {
                    (self.layout.cost_of_adding(partitions.start, *to), self.layout.held(*to).len())
                };
                let Some(to) = free.min_by_key(cost) else { return };
                self.take(Step { bundle, count: partitions.len(), from: None, to });
            }
        }
    }

    /// Moves bundles to nodes that are below their target, always taking from the fullest node that
    /// still has a possible step.
    fn relieve_full_nodes(&mut self, pass: Pass) {
        let mut full: Vec<_> = (0..self.layout.nodes()).collect();
        loop {
            full.retain(|node| self.surplus(*node) > 0);
            let fullest = full.iter().copied().max_by_key(|node| self.surplus(*node));
            let Some(from) = fullest else { return };
            let held = (0..self.bundles.len()).filter(|bundle| self.set(*bundle).contains(&from));
            match self.best_step(held, Some(from), pass) {
                Some(step) => self.take(step),
                None => full.retain(|node| *node != from),
            }
        }
    }

    fn best_step(
        &self,
        bundles: impl Iterator<Item = usize>,
        from: Option<usize>,
        pass: Pass,
    ) -> Option<Step> {
        let steps = bundles.flat_map(|bundle| {
            (0..self.layout.nodes()).filter_map(move |to| self.step(bundle, from, to, pass))
        });
        steps.min_by_key(|step| self.rank(*step))
    }

    /// Returns the step that moves as much of a bundle as the two nodes allow, if `pass` permits
    /// it.
    fn step(&self, bundle: usize, from: Option<usize>, to: usize, pass: Pass) -> Option<Step> {
        let needed = self.deficit(to).min(from.map_or(usize::MAX, |from| self.surplus(from)));
        if needed == 0 || self.set(bundle).contains(&to) {
            return None;
        }

        let size = self.bundles[bundle].partitions.len();
        let fits = size <= needed + usize::from(size >= PARTITIONS_PER_NEEDLESS_MOVE);
        let step = Step { bundle, count: if fits { size } else { needed }, from, to };
        let crowds = self.cost(step) > SAME_ZONE_COST / 2;
        ((fits || pass.cuts) && (!crowds || pass.crowds_zones)).then_some(step)
    }

    /// Returns the cost of a step per partition.
    fn cost(&self, Step { bundle, from, to, .. }: Step) -> i64 {
        let partition = self.bundles[bundle].partitions.start;
        match from {
            Some(from) => self.layout.cost_of(Exchange { partition, from, to }),
            None => self.layout.cost_of_adding(partition, to),
        }
    }

    /// Returns a sort key that puts the best step first. Among the cheapest steps, it first avoids
    /// node sets with more partitions than one node should lead, then avoids splits, and then
    /// avoids new node sets.
    fn rank(&self, step: Step) -> impl Ord + use<> {
        let bundle = &self.bundles[step.bundle];
        let (before, after) = self.sets_around(step);
        let size = |set: &Vec<usize>| self.sizes.get(set).copied().unwrap_or(0);
        let too_large = |size: usize| size * self.layout.nodes() * 2 > self.layout.sets.len() * 3;

        let whole = step.count == bundle.partitions.len();
        let for_leaders = (too_large(size(&after) + step.count), !too_large(size(&before)));
        let for_few_groups = (!bundle.is_group, Reverse(step.count), size(&after) == 0);
        (self.cost(step), !whole, for_leaders, for_few_groups, Reverse(self.deficit(step.to)))
    }

    /// Returns the nodes of a step's partitions before and after the step.
    fn sets_around(&self, step: Step) -> (Vec<usize>, Vec<usize>) {
        let before = sorted(self.set(step.bundle));
        let stay = before.iter().copied().filter(|node| Some(*node) != step.from);
        let mut after: Vec<_> = stay.chain([step.to]).collect();
        after.sort_unstable();
        (before, after)
    }

    fn take(&mut self, step: Step) {
        let (before, after) = self.sets_around(step);
        self.sizes.entry(before).and_modify(|size| *size -= step.count);
        *self.sizes.entry(after).or_insert(0) += step.count;

        let Range { start, end } = self.bundles[step.bundle].partitions;
        let cut = start + step.count;
        if cut < end {
            self.bundles[step.bundle] = Bundle { partitions: start..cut, is_group: false };
            self.bundles.push(Bundle { partitions: cut..end, is_group: false });
        }
        for partition in start..cut {
            match step.from {
                Some(from) => self.layout.apply(Exchange { partition, from, to: step.to }),
                None => self.layout.add(partition, step.to),
            }
        }
    }
}

pub(super) fn sorted(set: &[usize]) -> Vec<usize> {
    let mut set = set.to_vec();
    set.sort_unstable();
    set
}
