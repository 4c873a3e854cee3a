//! What the operator, `flin` and the console derive from the Raft groups of a cluster.

use crate::admin::Cluster;

/// The feature level from which a Raft group can own several partitions.
pub const FEATURE_LEVEL: u32 = 3;

/// What to tell users while [`Spanning::Many`] requests span Raft groups.
pub const SPANNING_HINT: &str = "many transactions and scripts span Raft groups, which is slower: give keys that are \
     used together one hash tag, as in {jobs}:wait, or set fewer Raft groups with spec.raftGroups \
     or `flin cluster raft-groups`";

/// How many requests spanned Raft groups in the last second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Spanning {
    /// Fewer than 10, or than 2% of the transactions.
    #[default]
    Few,
    /// Between the two. The gap keeps a hint from coming and going.
    Moderate,
    /// At least 50, and 10% of the transactions.
    Many,
}

impl Cluster {
    /// The number of Raft groups. Nodes of 0.2.0 list none, and have one for each partition.
    pub fn raft_group_count(&self) -> u32 {
        match self.raft_groups.len() {
            0 => self.partitions,
            count => u32::try_from(count).unwrap_or(u32::MAX),
        }
    }

    /// How many requests span Raft groups.
    pub fn spanning(&self) -> Spanning {
        let spanning = u64::from(self.spanning_per_second);
        let transactions = u64::from(self.transactions_per_second);
        // Below the feature level the number of groups cannot be set.
        if self.feature_level < FEATURE_LEVEL || spanning < 10 || spanning * 50 < transactions {
            Spanning::Few
        } else if spanning < 50 || spanning * 10 < transactions {
            Spanning::Moderate
        } else {
            Spanning::Many
        }
    }

    /// Advice about the number of Raft groups, in lower case. The cluster is healthy all the same.
    pub fn hints(&self) -> Vec<String> {
        let uneven = Some(self.uneven.as_str()).filter(|uneven| !uneven.is_empty());
        let spanning = (self.spanning() == Spanning::Many).then_some(SPANNING_HINT);
        uneven.into_iter().chain(spanning).map(str::to_owned).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spanning_requests_are_many_only_by_both_rate_and_share() {
        let of = |feature_level, spanning_per_second, transactions_per_second| {
            let cluster = Cluster { feature_level, ..Cluster::default() };
            Cluster { spanning_per_second, transactions_per_second, ..cluster }.spanning()
        };
        assert_eq!(of(3, 50, 500), Spanning::Many);
        assert_eq!(of(3, 49, 49), Spanning::Moderate);
        assert_eq!(of(3, 50, 501), Spanning::Moderate);
        assert_eq!(of(3, 9, 9), Spanning::Few);
        assert_eq!(of(3, 100, 10_000), Spanning::Few);
        assert_eq!(of(2, 500, 500), Spanning::Few);
    }

    #[test]
    fn older_nodes_have_a_group_for_each_partition() {
        assert_eq!(Cluster { partitions: 64, ..Cluster::default() }.raft_group_count(), 64);
    }
}
