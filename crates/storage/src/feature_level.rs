//! Feature levels: what nodes may write to disk and say to each other.
//!
//! During an upgrade nodes of two versions run side by side, and the older version may come back.
//! So nothing that an older version cannot read is used before the cluster's feature level, which
//! is a part of its state, has risen to that of the addition. It rises once every node runs a
//! version that knows the level and has marked its data directory with it. From then on an older
//! version refuses to start there.
//!
//! [`LEVELS`] has a line for each level. A cluster below [`FeatureLevel::OLDEST_SERVED`] raises its
//! level before it serves, and every member must know [`FeatureLevel::OLDEST_PEER`] (ADR 58).

pub use crate::ids::FeatureLevel;

/// What a feature level is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Level {
    /// The first version that knows it.
    pub version: &'static str,
    /// What may be used from this level on.
    pub adds: &'static str,
}

/// All levels that this version knows, from level 1 on. A level never changes after it was
/// released.
pub const LEVELS: [Level; 5] = [
    Level { version: "0.1.0", adds: "everything in the first release" },
    Level {
        version: "0.2.0",
        adds: "raising the level; transactions over partitions, sorted sets, databases",
    },
    Level {
        version: "0.3.0",
        adds: "flushes as transactions, forwarded transactions; raft groups with many partitions",
    },
    Level {
        version: "0.4.0",
        adds: "replicas that discard their outdated state for a snapshot, and ask for one; \
               updates of single drains and rebalance settings; resetting a partition's time; \
               timers, FIFO groups and retry delays of queues, and timers of streams",
    },
    Level {
        version: "0.5.0",
        adds: "key families; placement by joint work and by load; a backup id for an independent \
               copy of a cluster",
    },
];

impl FeatureLevel {
    /// The level of every cluster at first, and of the first release.
    pub const FIRST: FeatureLevel = FeatureLevel(1);
    /// The level of transactions over partitions, sorted sets and databases.
    pub const SECOND: FeatureLevel = FeatureLevel(2);
    /// The level of flushes as transactions, and of raft groups with many partitions.
    pub const THIRD: FeatureLevel = FeatureLevel(3);
    /// The level of replicas that discard their outdated state for a snapshot, of indexed timers,
    /// and of FIFO groups.
    pub const FOURTH: FeatureLevel = FeatureLevel(4);
    /// The level of key families and ties. It adds nothing to log entries or rows.
    pub const FIFTH: FeatureLevel = FeatureLevel(5);
    /// The oldest level at which this version serves clients. It still applies the log entries of
    /// older ones.
    pub const OLDEST_SERVED: FeatureLevel = FeatureLevel::THIRD;
    /// The level that every other node must know, whichever level the cluster has. A rolling
    /// upgrade begins at the version that introduced it.
    pub const OLDEST_PEER: FeatureLevel = FeatureLevel::FOURTH;
    /// The newest level that this version knows.
    pub const NEWEST: FeatureLevel = FeatureLevel(LEVELS.len() as u32);
    /// The newest level that has added something to log entries or rows.
    pub const NEWEST_OF_DATA: FeatureLevel = FeatureLevel::FOURTH;

    /// The level of the log entries and rows of a cluster at this level, which is all that a reader
    /// of its backups needs. A level that this version does not know stays as it is.
    pub fn of_data(self) -> FeatureLevel {
        if self > FeatureLevel::NEWEST { self } else { self.min(FeatureLevel::NEWEST_OF_DATA) }
    }

    /// The first version that knows this level; `None` if this version does not.
    pub fn version(self) -> Option<&'static str> {
        let index = self.0.checked_sub(1).and_then(|index| usize::try_from(index).ok())?;
        LEVELS.get(index).map(|level| level.version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_level_names_the_version_that_brought_it() {
        assert_eq!(FeatureLevel::FIRST.version(), Some("0.1.0"));
        assert_eq!(FeatureLevel::NEWEST.version(), LEVELS.last().map(|level| level.version));
        assert_eq!(FeatureLevel(0).version(), None);
        assert_eq!(FeatureLevel(FeatureLevel::NEWEST.0 + 1).version(), None);
    }

    #[test]
    fn data_have_the_last_level_that_changed_them_unless_the_level_is_unknown() {
        assert_eq!([1, 2, 3, 4, 5].map(|level| FeatureLevel(level).of_data().0), [1, 2, 3, 4, 4]);
        let unknown = FeatureLevel(FeatureLevel::NEWEST.0 + 1);
        assert_eq!(unknown.of_data(), unknown);
    }
}
