//! Defines feature levels, which control what nodes may write to disk and send to each other.
//!
//! During an upgrade, nodes with two different versions run side by side, and the older version may
//! come back. A format that the older version cannot read is therefore not used until the cluster's
//! feature level, which is part of the cluster state, reaches the level that introduced the format.
//! The level is raised once every node runs a version that supports it and has recorded it in its
//! data directory. From then on, older versions will not start on that directory.
//!
//! [`LEVELS`] has one entry per level. A cluster below [`FeatureLevel::OLDEST_SERVED`] is raised to
//! that level before this version serves clients (docs/internals/formats.md).

pub use crate::ids::FeatureLevel;

/// A description of a feature level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Level {
    /// The first version that supports the level.
    pub version: &'static str,
    /// The features that become available at this level.
    pub adds: &'static str,
}

/// All levels that this version supports, starting at level 1. A level never changes after it is
/// released.
pub const LEVELS: [Level; 6] = [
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
               copy of a cluster; the successor of a demoted cluster; unique jobs, time limits, \
               pausing and schedules of queues; keys of topic entries",
    },
    Level {
        version: "0.6.0",
        adds: "clusters that are founded at their level, with their final raft groups; embedded \
               databases whose log entries state their level; nodes that never send the peer \
               secret without TLS; job ids that last as long as their messages; topics that only \
               T.DELETE removes; trims of any length; transactions that lock all keys; receipts \
               for forwarded writes; users with unordered pipelines",
    },
];

impl FeatureLevel {
    /// The level of the first release.
    pub const FIRST: FeatureLevel = FeatureLevel(1);
    /// The level that added cross-partition transactions, sorted sets and databases.
    pub const SECOND: FeatureLevel = FeatureLevel(2);
    /// The level that added transactional flushes, and Raft groups with multiple partitions.
    pub const THIRD: FeatureLevel = FeatureLevel(3);
    /// The level that added indexed timers, FIFO groups, and replicas that discard their outdated
    /// state to make way for a snapshot.
    pub const FOURTH: FeatureLevel = FeatureLevel(4);
    /// The level that added key families, ties, the successor of a demoted cluster, unique jobs,
    /// queue schedules and the keys of topic entries.
    pub const FIFTH: FeatureLevel = FeatureLevel(5);
    /// The level that added clusters that are founded with their final Raft groups.
    pub const SIXTH: FeatureLevel = FeatureLevel(6);
    /// The level of the last release. This version serves clients only at this level or above, and
    /// every other node must support it. This version can still apply log entries of older levels.
    pub const OLDEST_SERVED: FeatureLevel = FeatureLevel::FIFTH;
    /// The newest level that this version supports.
    pub const NEWEST: FeatureLevel = FeatureLevel(LEVELS.len() as u32);
    /// The newest level that extended the format of log entries or rows.
    pub const NEWEST_DATA_LEVEL: FeatureLevel = FeatureLevel::SIXTH;

    /// Returns the level of the log entries and rows in a cluster at this level. That is the only
    /// level that a reader of the cluster's backups must support. A level that this version does
    /// not know is returned unchanged.
    pub fn data_level(self) -> FeatureLevel {
        if self > FeatureLevel::NEWEST { self } else { self.min(FeatureLevel::NEWEST_DATA_LEVEL) }
    }

    /// Returns the first version that supports this level, or `None` if the level is unknown to
    /// this version.
    pub fn version(self) -> Option<&'static str> {
        let index = self.0.checked_sub(1).and_then(|index| usize::try_from(index).ok())?;
        LEVELS.get(index).map(|level| level.version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_level_names_the_version_that_introduced_it() {
        assert_eq!(FeatureLevel::FIRST.version(), Some("0.1.0"));
        assert_eq!(FeatureLevel::NEWEST.version(), LEVELS.last().map(|level| level.version));
        assert_eq!(FeatureLevel(0).version(), None);
        assert_eq!(FeatureLevel(FeatureLevel::NEWEST.0 + 1).version(), None);
    }

    #[test]
    fn data_level_is_the_last_level_that_changed_the_data_unless_it_is_unknown() {
        let data_levels = [1, 2, 3, 4, 5, 6].map(|level| FeatureLevel(level).data_level().0);
        assert_eq!(data_levels, [1, 2, 3, 4, 5, 6]);
        let unknown = FeatureLevel(FeatureLevel::NEWEST.0 + 1);
        assert_eq!(unknown.data_level(), unknown);
    }
}
