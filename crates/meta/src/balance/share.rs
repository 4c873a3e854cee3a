//! A node's share of the replicas of all partitions, and how far it may be from that.

use std::cmp::Reverse;
use std::ops::RangeInclusive;

/// The least share from which a node may hold one replica more or fewer than in an even layout.
const TOLERANT_FROM: usize = 8;

/// The replicas of all partitions, divided among the nodes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Share {
    /// What each node holds in an even layout.
    pub(super) each: usize,
    /// How many nodes hold one more.
    fuller: usize,
}

impl Share {
    /// There is at least one node.
    pub(super) fn of(replicas: usize, nodes: usize) -> Share {
        Share { each: replicas / nodes, fuller: replicas % nodes }
    }

    /// The loads that are less than two replicas from the share. A single partition is not worth a group of its own,
    /// unless nodes hold only a few.
    pub(super) fn tolerated(self) -> RangeInclusive<usize> {
        let slack = usize::from(self.each >= TOLERANT_FROM);
        self.each - slack..=self.each + usize::from(self.fuller > 0) + slack
    }

    /// The fewest pairs of a partition's replicas that share a zone in any even layout. `zones` has the zone of each
    /// node, a number below that of the nodes.
    ///
    /// At best a zone's replicas are spread evenly over the partitions, and each one then meets those of earlier rounds.
    pub(super) fn least_crowded(self, zones: &[usize], partitions: usize) -> usize {
        let mut nodes = vec![0; zones.len()];
        zones.iter().for_each(|zone| nodes[*zone] += 1);
        let meets = |replica: usize| replica / partitions;
        let even: usize = nodes.iter().flat_map(|nodes| 0..nodes * self.each).map(meets).sum();
        let further = nodes.iter().flat_map(|nodes| nodes * self.each..nodes * (self.each + 1));
        let mut further: Vec<_> = further.map(meets).collect();
        further.sort_unstable();
        even + further.iter().take(self.fuller).sum::<usize>()
    }

    /// The even loads that need the fewest moves from `loads`, and that change the fewest nodes.
    pub(super) fn targets(self, loads: &[usize]) -> Vec<usize> {
        let mut nodes: Vec<usize> = (0..loads.len()).collect();
        nodes.sort_by_key(|node| {
            let load = loads[*node];
            (load != self.each + 1, load == self.each, Reverse(load))
        });
        let mut targets = vec![self.each; loads.len()];
        nodes.iter().take(self.fuller).for_each(|node| targets[*node] += 1);
        targets
    }
}
