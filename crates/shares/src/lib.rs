//! Computes each node's share of the partition replicas, and how far a node may deviate from its
//! share.

use std::cmp::Reverse;
use std::ops::RangeInclusive;

/// A node whose share is at least this large may hold one replica more or less than its share.
const TOLERANCE_SHARE_MIN: usize = 8;

/// A division of all partition replicas among the nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shares {
    /// The minimum number of replicas on each node.
    pub each: Vec<usize>,
    /// The number of nodes that hold one extra replica.
    fuller: usize,
    partitions: usize,
}

impl Shares {
    /// Returns equal shares. There must be at least one node.
    pub fn equal(nodes: usize, partitions: usize, replicas: usize) -> Shares {
        Shares::of(vec![partitions * replicas / nodes; nodes], partitions, replicas)
    }

    /// Returns shares that are as equal as possible without giving any zone more replicas of a
    /// partition than necessary. `zones` holds each node's zone as a number that is less than the
    /// node count.
    ///
    /// For example, take two zones with two nodes each and a third zone with one node. Each zone
    /// stores every partition once, so the first four nodes get half of the partitions each, and
    /// the fifth node gets all of them.
    pub fn by_zones(zones: &[usize], partitions: usize, replicas: usize) -> Shares {
        Shares::on_top_of(&vec![0; zones.len()], zones, partitions, replicas)
    }

    /// Works like [`Shares::by_zones`], but for nodes that already hold `others` replicas of other
    /// partitions. The shares exclude those replicas, and make the nodes' totals as equal as
    /// possible.
    pub fn on_top_of(
        others: &[usize],
        zones: &[usize],
        partitions: usize,
        replicas: usize,
    ) -> Shares {
        let sizes = zone_sizes(zones);
        let is_enough =
            |most: &usize| sizes.iter().map(|size| size.min(most)).sum::<usize>() >= replicas;
        let zone_max = (1..replicas).find(is_enough).unwrap_or(replicas) * partitions;

        // Fill all nodes to the same level, but stop filling a zone once it reaches its limit.
        let share = |node: usize, level: usize| level.saturating_sub(others[node]).min(partitions);
        let by_zone = |level: usize| {
            let mut held = vec![0; zones.len()];
            (0..zones.len()).for_each(|node| held[zones[node]] += share(node, level));
            held
        };
        let levels: Vec<_> = (1..=partitions + others.iter().max().unwrap_or(&0)).collect();
        let total = |level| by_zone(level).iter().map(|held| *held.min(&zone_max)).sum::<usize>();
        let level = levels.partition_point(|level| total(*level) <= partitions * replicas);

        let zone_level = |zone: usize| {
            levels[..level].partition_point(|level| by_zone(*level)[zone] <= zone_max)
        };
        let each = (0..zones.len()).map(|node| share(node, zone_level(zones[node])));
        Shares::of(each.collect(), partitions, replicas)
    }

    fn of(each: Vec<usize>, partitions: usize, replicas: usize) -> Shares {
        Shares { fuller: partitions * replicas - each.iter().sum::<usize>(), each, partitions }
    }

    /// Returns how far a node with the given `load` is above its share.
    pub fn excess(&self, node: usize, load: usize) -> isize {
        load.cast_signed() - self.each[node].cast_signed()
    }

    /// Returns the range of loads that are less than two replicas away from the node's share. The
    /// tolerance exists because moving a single partition does not justify creating a group for it,
    /// unless the node holds only a few partitions.
    pub fn tolerated_loads(&self, node: usize) -> RangeInclusive<usize> {
        let each = self.each[node];
        let slack = usize::from(each >= TOLERANCE_SHARE_MIN);
        each - slack..=each + usize::from(self.fuller > 0) + slack
    }

    /// Returns the minimum number of same-zone pairs among each partition's replicas, given that
    /// all nodes have their share.
    ///
    /// In the best case, a zone's replicas are dealt out evenly over the partitions in rounds, and
    /// each replica forms a pair with one replica from every earlier round.
    pub fn min_same_zone_pairs(&self, zones: &[usize]) -> usize {
        let meets = |replica: usize| replica / self.partitions;
        let mut held = vec![0; zones.len()];
        zones.iter().zip(&self.each).for_each(|(zone, each)| held[*zone] += each);
        let crowded: usize = held.iter().flat_map(|held| 0..*held).map(meets).sum();

        let mut further = Vec::new();
        for (zone, _) in zones.iter().zip(&self.each).filter(|(_, each)| **each < self.partitions) {
            further.push(meets(held[*zone]));
            held[*zone] += 1;
        }
        further.sort_unstable();
        crowded + further.iter().take(self.fuller).sum::<usize>()
    }

    /// Returns the target load of each node. The targets satisfy the shares, and need the fewest
    /// moves from the current `loads` while changing the fewest nodes.
    pub fn targets(&self, loads: &[usize]) -> Vec<usize> {
        let has_room = |node: &usize| self.each[*node] < self.partitions;
        let mut nodes: Vec<usize> = (0..loads.len()).filter(has_room).collect();
        nodes.sort_by_key(|node| {
            let excess = self.excess(*node, loads[*node]);
            (excess != 1, excess == 0, Reverse(excess))
        });
        let mut targets = self.each.clone();
        nodes.iter().take(self.fuller).for_each(|node| targets[*node] += 1);
        targets
    }
}

/// Maps each node's zone to a number that is less than the node count. A node without a zone is
/// treated as being in its own zone.
pub fn zone_numbers(zones: &[&str]) -> Vec<usize> {
    let number = |(at, zone): (usize, &&str)| {
        let first = zones.iter().position(|other| other == zone);
        first.filter(|_| !zone.is_empty()).unwrap_or(at)
    };
    zones.iter().enumerate().map(number).collect()
}

/// Returns the number of nodes in each zone, indexed by zone number.
pub fn zone_sizes(zones: &[usize]) -> Vec<usize> {
    let mut sizes = vec![0; zones.len()];
    zones.iter().for_each(|zone| sizes[*zone] += 1);
    sizes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_holding_other_partitions_get_only_enough_to_even_out_the_totals() {
        let zones = [0, 1, 2, 0, 1, 2];
        let shares = |home: usize| {
            Shares::on_top_of(&[home, home, home, 0, 0, 0], &zones, 64 - home, 3).each
        };
        assert_eq!(shares(2), [30, 30, 30, 32, 32, 32]);
        assert_eq!(shares(60), [0, 0, 0, 4, 4, 4]);
    }

    #[test]
    fn nodes_without_a_zone_do_not_count_as_sharing_one() {
        assert_eq!(zone_numbers(&["a", "", "b", "a", "", "b"]), [0, 1, 2, 0, 4, 2]);
    }

    #[test]
    fn no_zone_gets_more_replicas_of_a_partition_than_it_must() {
        for (zones, replicas, each) in [
            (&[0, 1, 2, 0][..], 3, &[30, 60, 60, 30][..]),
            (&[0, 1, 2, 0, 1], 3, &[30, 30, 60, 30, 30]),
            (&[0, 1, 2, 0, 1, 2, 0], 3, &[20, 30, 30, 20, 30, 30, 20]),
            (&[0, 1, 2, 3, 0], 3, &[30, 40, 40, 40, 30]),
            (&[0, 0, 0, 0, 1], 3, &[30, 30, 30, 30, 60]),
            (&[0, 1, 2, 0, 1, 0], 5, &[40, 60, 60, 40, 60, 40]),
        ] {
            assert_eq!(Shares::by_zones(zones, 60, replicas).each, each, "{zones:?}");
        }
    }

    #[test]
    fn shares_are_equal_where_zones_allow_it() {
        for zones in [&[0, 1, 2, 3, 4][..], &[0, 0, 0, 0, 0], &[0, 1, 2, 0, 1, 2], &[0, 1, 0, 1]] {
            for (partitions, replicas) in [(1, 3), (64, 1), (64, 3), (1_024, 3)] {
                let equal = Shares::equal(zones.len(), partitions, replicas);
                assert_eq!(Shares::by_zones(zones, partitions, replicas), equal, "{zones:?}");
            }
        }
    }
}
