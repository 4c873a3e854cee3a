//! Checks that the data still fits on the nodes after a scale-down or a reduction in the number of
//! Raft groups.

use std::fmt;

use flin_proto::admin::Member;
use flin_proto::admin::member::State;
use flin_shares::{Shares, zone_numbers};

use crate::nodes::Report;
use crate::units::approximate_bytes;

/// The percentage of each disk that is kept free, because a node stops when its disk is full.
const RESERVE_PERCENT: u64 = 10;
/// The upper limit on the reserve, which is plenty for compactions. The limit matters because a
/// disk may be shared with other users.
const RESERVE_BYTES_MAX: u64 = 10 << 30;
/// The nominal number of partitions that shares are computed with. It is divisible by most node
/// counts.
const NOMINAL_PARTITIONS: usize = 5_040;
/// The feature level from which the nodes spread replicas across zones even if their shares become
/// unequal.
const ZONE_PRIORITY_FEATURE_LEVEL: u32 = 4;

/// A node without enough space for its share of the data.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DiskShortage {
    /// The name of the node.
    pub node: String,
    /// The number of nodes that would remain.
    pub nodes: usize,
    /// The number of bytes that would move to the node.
    pub needed_bytes: u64,
    /// The free space on the node in bytes, excluding the reserve.
    pub room_bytes: u64,
}

impl fmt::Display for DiskShortage {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node, nodes, needed_bytes, room_bytes } = self;
        write!(
            out,
            "on {nodes} nodes {node} would have to take in {} and has room for {} \
             ({RESERVE_PERCENT}% of its disk is kept free, at most {})",
            approximate_bytes(*needed_bytes),
            approximate_bytes(*room_bytes),
            approximate_bytes(RESERVE_BYTES_MAX)
        )
    }
}

/// The rules for dividing the data among the nodes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Distribution {
    pub(crate) replication_factor: u32,
    /// The fixed number of Raft groups, if there is one. A share then consists of whole groups, and
    /// any node may get the largest share.
    pub(crate) raft_groups: Option<u32>,
}

impl Distribution {
    /// Returns the cluster's current distribution.
    pub(crate) fn of(report: &Report) -> Self {
        Self {
            replication_factor: report.replication_factor,
            raft_groups: report.raft_groups.fixed,
        }
    }

    /// Returns how many of the [`NOMINAL_PARTITIONS`] each of `members` would hold.
    fn shares(self, members: &[&Member]) -> Vec<usize> {
        let replicas = self.replication_factor as usize;
        let zones: Vec<_> = members.iter().map(|member| member.zone.as_str()).collect();
        match zone_numbers(&zones) {
            zones if zones.is_empty() => Vec::new(),
            zones => Shares::by_zones(&zones, NOMINAL_PARTITIONS, replicas).each,
        }
    }

    /// Converts a `share` of the data to bytes.
    fn bytes_of(self, share: usize, data_bytes: f64) -> u64 {
        let units = self.raft_groups.map_or(NOMINAL_PARTITIONS, |groups| groups as usize);
        ((share * units).div_ceil(NOMINAL_PARTITIONS) as f64 / units as f64 * data_bytes).round()
            as u64
    }
}

/// Checks that each of `remaining_members` has space for its share of the data under
/// `distribution`. Nodes whose disk size is unknown pass the check.
///
/// # Errors
/// Returns a [`DiskShortage`] for the node that lacks the most space.
pub(crate) fn check(
    report: &Report,
    remaining_members: &[&Member],
    distribution: Distribution,
) -> Result<(), DiskShortage> {
    let held: f64 = report.members.iter().map(|member| member.data_bytes as f64).sum();
    let data_bytes = held / f64::from(report.replication_factor.max(1));

    // Tied partitions move as one Raft group, which may end up on any node.
    let home_bytes =
        if distribution.raft_groups.is_none() { report.raft_groups.home_bytes } else { 0 };
    let shortage = |(member, share): (&&Member, usize)| {
        let reserve = (member.disk_total_bytes / (100 / RESERVE_PERCENT)).min(RESERVE_BYTES_MAX);
        let room_bytes = member.disk_free_bytes.saturating_sub(reserve);
        let final_bytes = distribution.bytes_of(share, data_bytes).max(home_bytes);
        let needed_bytes = final_bytes.saturating_sub(member.data_bytes);
        let node = member.name.clone();
        let nodes = remaining_members.len();
        let is_short = member.disk_total_bytes > 0 && needed_bytes > room_bytes;
        is_short.then_some(DiskShortage { node, nodes, needed_bytes, room_bytes })
    };

    let shares = remaining_members.iter().zip(distribution.shares(remaining_members));
    let worst = shares.filter_map(shortage).max_by_key(|lack| lack.needed_bytes - lack.room_bytes);
    worst.map_or(Ok(()), Err)
}

/// Returns the node that would run out of space if the upgrade were finalized. Below
/// [`ZONE_PRIORITY_FEATURE_LEVEL`] all nodes have equal shares, so finalizing can move replicas.
pub(crate) fn shortage_after_upgrade(report: &Report) -> Option<DiskShortage> {
    let serving: Vec<_> =
        report.members.iter().filter(|node| node.state() == State::Serving).collect();
    if report.feature_level >= ZONE_PRIORITY_FEATURE_LEVEL || serving.is_empty() {
        return None;
    }

    let distribution = Distribution::of(report);
    let replicas = report.replication_factor as usize;
    let equal_shares = Shares::equal(serving.len(), NOMINAL_PARTITIONS, replicas).each;
    if distribution.shares(&serving) == equal_shares {
        return None;
    }
    check(report, &serving, distribution).err()
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    fn node(name: &str, data: u64, total: u64, free: u64) -> Member {
        Member {
            name: name.to_owned(),
            data_bytes: data * GIB,
            disk_total_bytes: total * GIB,
            disk_free_bytes: free * GIB,
            ..Member::default()
        }
    }

    /// Checks a change from `current` to `desired` replicas.
    fn check(
        members: &[Member],
        remaining: &[&Member],
        (current, desired): (u32, u32),
        raft_groups: Option<u32>,
    ) -> Result<(), DiskShortage> {
        let report =
            Report { members: members.to_vec(), replication_factor: current, ..Report::default() };
        super::check(&report, remaining, Distribution { replication_factor: desired, raft_groups })
    }

    /// Checks a scale-down from four nodes with 3 GiB of data each to three nodes. The first node
    /// has a disk with the given `total` and `free` GiB.
    fn three_of_four(total: u64, free: u64) -> Result<(), DiskShortage> {
        let members = [
            node("a", 3, total, free),
            node("b", 3, 10, 6),
            node("c", 3, 0, 0),
            node("d", 3, 10, 6),
        ];
        check(&members, &members[..3].iter().collect::<Vec<_>>(), (3, 3), None)
    }

    #[test]
    fn share_of_a_leaving_node_must_fit_without_using_the_reserve() {
        assert_eq!(three_of_four(10, 2), Ok(()));
        let shortage = three_of_four(20, 2).expect_err("its reserve is 2 GiB");
        assert_eq!((shortage.needed_bytes, shortage.room_bytes), (GIB, 0));
        assert_eq!(three_of_four(1_000, 12), Ok(()), "at most 10 GiB are kept free");
        assert!(
            shortage.to_string().contains("on 3 nodes a would have to take in 1.0 GiB"),
            "{shortage}"
        );
    }

    #[test]
    fn nodes_with_a_disk_of_unknown_size_pass() {
        assert_eq!(three_of_four(0, 0), Ok(()));
    }

    #[test]
    fn more_replicas_need_more_space_and_fewer_need_less() {
        let members = [node("a", 2, 10, 4), node("b", 2, 10, 4), node("c", 2, 10, 4)];
        let all: Vec<_> = members.iter().collect();
        assert!(check(&members, &all, (1, 3), None).is_err(), "each would have to take in 4 GiB");
        assert_eq!(check(&members, &all[..1], (3, 1), None), Ok(()));
    }

    #[test]
    fn sole_node_of_a_zone_needs_space_for_all_data() {
        let members = ["a", "b", "c", "a", "b", "c"]
            .map(|zone| Member { zone: zone.to_owned(), ..node(zone, 3, 10, 3) });
        let five: Vec<_> = members[..5].iter().collect();
        let shortage = check(&members, &five, (3, 3), None).expect_err("the data has 6 GiB");
        assert_eq!((shortage.node.as_str(), shortage.needed_bytes), ("c", 3 * GIB));
    }

    #[test]
    fn upgrade_waits_for_the_space_that_zones_need() {
        let member = |zone: &str| Member { zone: zone.to_owned(), ..node(zone, 3, 10, 2) };
        let of = |zones: &[&str], feature_level| {
            let members = zones.iter().copied().map(member).collect();
            let report =
                Report { members, feature_level, replication_factor: 3, ..Report::default() };
            shortage_after_upgrade(&report).map(|shortage| shortage.node)
        };
        assert_eq!(of(&["a", "b", "c", "a", "b"], 3).as_deref(), Some("c"));
        assert_eq!(of(&["a", "b", "c", "a", "b"], 4), None);
        assert_eq!(of(&["a", "b", "c"], 3), None);
    }

    #[test]
    fn tied_partitions_need_space_on_one_node() {
        let members = [("a", 6), ("b", 6), ("c", 0), ("d", 0), ("e", 0), ("f", 6)]
            .map(|(name, data)| node(name, data, 10, if data == 0 { 6 } else { 3 }));
        let five: Vec<_> = members[..5].iter().collect();
        let mut report =
            Report { members: members.to_vec(), replication_factor: 3, ..Report::default() };
        assert_eq!(super::check(&report, &five, Distribution::of(&report)), Ok(()));

        report.raft_groups.home_bytes = 6 * GIB;
        let shortage = super::check(&report, &five, Distribution::of(&report)).unwrap_err();
        assert_eq!((shortage.needed_bytes, shortage.room_bytes), (6 * GIB, 5 * GIB));
    }

    #[test]
    fn one_raft_group_needs_space_for_all_data_on_a_node() {
        let members = ["a", "b", "c", "d", "e", "f"].map(|name| node(name, 3, 10, 3));
        let all: Vec<_> = members.iter().collect();
        let shortage = check(&members, &all, (3, 3), Some(1)).expect_err("the data has 6 GiB");
        assert_eq!(shortage.needed_bytes, 3 * GIB);
        assert_eq!(check(&members, &all, (3, 3), Some(2)), Ok(()));
    }
}
