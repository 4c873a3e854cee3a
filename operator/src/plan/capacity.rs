//! Checks that the data fits on the nodes that remain after a scale-down, or that hold fewer Raft
//! groups.

use std::fmt;

use crate::nodes::ReportedMember;
use crate::units::bytes_roughly;

/// The share of each disk that is kept free, in percent: a node with a full disk stops.
const RESERVE_PERCENT: u64 = 10;
/// The most that is kept free, which is plenty for compactions. A disk may have other users.
const RESERVE_BYTES_MAX: u64 = 10 << 30;

/// A node without enough space for its share of the data.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DiskShortage {
    /// The name of the node.
    pub node: String,
    /// The number of nodes that would remain.
    pub nodes: usize,
    /// The bytes that would move to it.
    pub needed_bytes: u64,
    /// The bytes that it has space for, without the reserve.
    pub room_bytes: u64,
}

impl fmt::Display for DiskShortage {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node, nodes, needed_bytes, room_bytes } = self;
        write!(
            out,
            "on {nodes} nodes {node} would have to take in {} and has room for {} ({RESERVE_PERCENT} % of \
             its disk are kept free, at most {})",
            bytes_roughly(*needed_bytes),
            bytes_roughly(*room_bytes),
            bytes_roughly(RESERVE_BYTES_MAX)
        )
    }
}

/// Checks that each of `remaining_members` has space for its share of the data of `members`, if the
/// replication factor changes from `current` to `desired`. All shares are equal, as the balancer
/// makes them. With a fixed number of `raft_groups` a share consists of whole groups, and any node
/// may get the largest. Nodes with a disk of unknown size pass.
///
/// # Errors
/// [`DiskShortage`], for the node that lacks the most space.
pub(super) fn check(
    members: &[ReportedMember],
    remaining_members: &[&ReportedMember],
    current: u32,
    desired: u32,
    raft_groups: Option<u32>,
) -> Result<(), DiskShortage> {
    let held: u128 = members.iter().map(|member| u128::from(member.data_bytes)).sum();
    let total = held * u128::from(desired) / u128::from(current.max(1));
    let nodes = remaining_members.len();
    let share = match raft_groups {
        None => total.div_ceil(nodes.max(1) as u128),
        Some(groups) => {
            let replicas = (u128::from(groups) * u128::from(desired)).max(1);
            total * replicas.div_ceil(nodes.max(1) as u128) / replicas
        }
    };
    let shortages = remaining_members
        .iter()
        .filter(|member| member.disk_total_bytes > 0)
        .filter_map(|member| {
            let reserve = member.disk_total_bytes / (100 / RESERVE_PERCENT);
            let reserve = reserve.min(RESERVE_BYTES_MAX);
            let room_bytes = member.disk_free_bytes.saturating_sub(reserve);
            let needed = share.saturating_sub(u128::from(member.data_bytes));
            let needed_bytes = u64::try_from(needed).unwrap_or(u64::MAX);
            let node = member.name.clone();
            (needed_bytes > room_bytes).then_some(DiskShortage {
                node,
                nodes,
                needed_bytes,
                room_bytes,
            })
        });
    shortages.max_by_key(|shortage| shortage.needed_bytes - shortage.room_bytes).map_or(Ok(()), Err)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    fn node(name: &str, data: u64, total: u64, free: u64) -> ReportedMember {
        ReportedMember {
            name: name.to_owned(),
            data_bytes: data * GIB,
            disk_total_bytes: total * GIB,
            disk_free_bytes: free * GIB,
            ..ReportedMember::default()
        }
    }

    /// Checks the scale-down from four nodes with 3 GiB each to three, the first of which has this
    /// disk.
    fn three_of_four(total: u64, free: u64) -> Result<(), DiskShortage> {
        let members = [
            node("a", 3, total, free),
            node("b", 3, 10, 6),
            node("c", 3, 0, 0),
            node("d", 3, 10, 6),
        ];
        check(&members, &members[..3].iter().collect::<Vec<_>>(), 3, 3, None)
    }

    #[test]
    fn share_of_a_leaving_node_must_fit_without_the_reserve() {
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
        assert!(check(&members, &all, 1, 3, None).is_err(), "each would have to take in 4 GiB");
        assert_eq!(check(&members, &all[..1], 3, 1, None), Ok(()));
    }

    #[test]
    fn one_raft_group_needs_space_for_all_data_on_a_node() {
        let members = ["a", "b", "c", "d", "e", "f"].map(|name| node(name, 3, 10, 3));
        let all: Vec<_> = members.iter().collect();
        let shortage = check(&members, &all, 3, 3, Some(1)).expect_err("the data has 6 GiB");
        assert_eq!(shortage.needed_bytes, 3 * GIB);
        assert_eq!(check(&members, &all, 3, 3, Some(2)), Ok(()));
    }
}
