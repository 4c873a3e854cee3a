//! Uses the Bellman-Ford algorithm to find negative cycles, which are cycles of replica exchanges
//! between nodes that reduce the total cost.

use std::collections::BTreeSet;

use super::layout::{Exchange, Layout};
use flin_shares::Shares;

/// The cheapest exchange from each node to every other node.
pub(super) struct Exchanges {
    nodes: usize,
    /// The cost and partition of each exchange, indexed by `from * nodes + to`. `None` if every
    /// partition on `from` is also on `to`.
    cheapest: Vec<Option<(i64, usize)>>,
}

/// The graph edge through which a node was reached.
#[derive(Clone, Copy, Debug)]
struct Edge {
    /// The source of the edge, which is either a node or the virtual surplus node.
    from: usize,
    /// The partition whose replica moves. Edges to and from the surplus node move nothing. They
    /// model the fact that any node may hold an extra replica if the replicas do not divide evenly.
    partition: Option<usize>,
}

impl Exchanges {
    pub(super) fn of(layout: &Layout<'_>) -> Self {
        let nodes = layout.nodes();
        let mut exchanges = Exchanges { nodes, cheapest: vec![None; nodes * nodes] };
        exchanges.refresh(layout, &(0..nodes).collect());
        exchanges
    }

    /// Recomputes the exchanges that start at the nodes in `from`, after their partitions have
    /// changed.
    pub(super) fn refresh(&mut self, layout: &Layout<'_>, from: &BTreeSet<usize>) {
        for from in from.iter().copied() {
            let row = &mut self.cheapest[from * self.nodes..][..self.nodes];
            row.fill(None);
            for partition in layout.held(from).iter().copied() {
                for (to, cheapest) in row.iter_mut().enumerate() {
                    if layout.has(partition, to) {
                        continue;
                    }
                    let cost = layout.cost_of(Exchange { partition, from, to });
                    if cheapest.is_none_or(|(least, _)| cost < least) {
                        *cheapest = Some((cost, partition));
                    }
                }
            }
        }
    }

    /// Finds a cycle of exchanges that reduces the total cost and leaves every node with its share
    /// or one more. The layout must already be even.
    pub(super) fn cycle(&self, layout: &Layout<'_>, shares: &Shares) -> Option<Vec<Exchange>> {
        let surplus = self.nodes;
        let mut cost = vec![0_i64; self.nodes + 1];
        let mut reached_by: Vec<Option<Edge>> = vec![None; self.nodes + 1];

        loop {
            let mut cheaper = false;
            let mut relax = |from: usize, to: usize, more: i64, partition: Option<usize>| {
                if cost[from] + more < cost[to] {
                    cost[to] = cost[from] + more;
                    reached_by[to] = Some(Edge { from, partition });
                    cheaper = true;
                }
            };

            for from in 0..self.nodes {
                for to in 0..self.nodes {
                    if let Some((more, partition)) = self.cheapest[from * self.nodes + to] {
                        relax(from, to, more, Some(partition));
                    }
                }
                if layout.excess(from, shares) == 0 {
                    relax(from, surplus, 0, None);
                }
            }
            for to in (0..self.nodes).filter(|node| layout.excess(*node, shares) > 0) {
                relax(surplus, to, 0, None);
            }

            if !cheaper {
                return None;
            }
            if let Some(cycle) = find_cycle(&reached_by) {
                return Some(cycle);
            }
        }
    }
}

/// Looks for a cycle in the edges through which the nodes were reached, and returns its exchanges.
/// Any such cycle is negative.
fn find_cycle(reached_by: &[Option<Edge>]) -> Option<Vec<Exchange>> {
    const UNSEEN: usize = usize::MAX;
    let mut seen_from = vec![UNSEEN; reached_by.len()];
    for start in 0..reached_by.len() {
        let mut node = start;
        while seen_from[node] == UNSEEN {
            seen_from[node] = start;
            let Some(edge) = reached_by[node] else { break };
            node = edge.from;
        }

        if seen_from[node] == start && reached_by[node].is_some() {
            return Some(exchanges_in_cycle(reached_by, node));
        }
    }
    None
}

/// Returns the exchanges in the cycle that contains `end`.
fn exchanges_in_cycle(reached_by: &[Option<Edge>], end: usize) -> Vec<Exchange> {
    let mut cycle = Vec::new();
    let mut node = end;
    while let Some(Edge { from, partition }) = reached_by[node] {
        cycle.extend(partition.map(|partition| Exchange { partition, from, to: node }));
        node = from;
        if node == end {
            break;
        }
    }
    cycle.reverse();
    cycle
}

/// Applies exchanges along negative cycles until no such cycle remains.
pub(super) fn minimize_cost(layout: &mut Layout<'_>, shares: &Shares) {
    let mut exchanges = Exchanges::of(layout);
    while let Some(cycle) = exchanges.cycle(layout, shares) {
        let mut changed = nodes_of(layout, &cycle);
        if !exchange(layout, &cycle) {
            return;
        }
        changed.append(&mut nodes_of(layout, &cycle));
        exchanges.refresh(layout, &changed);
    }
}

/// Returns the nodes that host the partitions in `cycle`.
fn nodes_of(layout: &Layout<'_>, cycle: &[Exchange]) -> BTreeSet<usize> {
    cycle.iter().flat_map(|exchange| &layout.sets[exchange.partition]).copied().collect()
}

/// Applies the exchanges in a cycle if that reduces the cost. Otherwise, applies a subcycle that
/// does. Returns whether the cost was reduced.
///
/// The costs of two exchanges of the same partition are not always additive. In that case, the
/// cycle is split into two subcycles that each contain one of those exchanges.
fn exchange(layout: &mut Layout<'_>, cycle: &[Exchange]) -> bool {
    let partitions: BTreeSet<_> = cycle.iter().map(|exchange| exchange.partition).collect();
    let cost = |layout: &Layout<'_>| partitions.iter().map(|p| layout.cost(*p)).sum::<i64>();
    let before = cost(layout);
    cycle.iter().for_each(|exchange| layout.apply(*exchange));
    if cost(layout) < before {
        return true;
    }

    // Roll back the exchanges, and try the subcycles instead.
    for Exchange { partition, from, to } in cycle.iter().rev().copied() {
        layout.apply(Exchange { partition, from: to, to: from });
    }
    split_cycle(cycle).iter().any(|part| exchange(layout, part))
}

/// Splits a cycle in two at a pair of exchanges of the same partition.
fn split_cycle(cycle: &[Exchange]) -> Vec<Vec<Exchange>> {
    let mut pairs = (0..cycle.len()).flat_map(|a| (a + 1..cycle.len()).map(move |b| (a, b)));
    let twice = |(a, b): &(usize, usize)| cycle[*a].partition == cycle[*b].partition;
    let Some((a, b)) = pairs.find(twice) else { return Vec::new() };

    let first = cycle[a];
    let second = cycle[b];
    let mut inner = cycle[a + 1..b].to_vec();
    inner.push(Exchange { to: first.to, ..second });
    let mut outer = cycle[..a].to_vec();
    outer.push(Exchange { to: second.to, ..first });
    outer.extend_from_slice(&cycle[b + 1..]);
    vec![inner, outer]
}
