//! What a backup reads from, and what a restore writes to.

use bytes::Bytes;
use flin_data::operation::{Reply, Write};
use flin_data::partitioner::KeyFamilies;
use flin_storage::ids::{FeatureLevel, PartitionId};

use crate::error::{Error, Result};
use crate::format::manifest::Manifest;
use crate::format::payload::{Position, User};

/// A cluster to back up. The contracts are those of `backup.proto`.
pub trait Source: Sync {
    /// Where the logs are. Every write that was acknowledged before the call is included.
    fn positions(&self) -> Result<Positions>;

    /// Calls `take` with the record of the partition's group, then with the pages of its rows, all
    /// of one moment.
    fn snapshot(
        &self,
        partition: PartitionId,
        take: &mut dyn FnMut(Bytes) -> Result<()>,
    ) -> Result<()>;

    /// The commands of at least one entry after `after` and up to `until`, and the term of the
    /// last.
    fn log(&self, partition: PartitionId, after: Position, until: u64)
    -> Result<(Vec<Bytes>, u64)>;

    /// The users now; `None` if the source cannot tell.
    fn users(&self) -> Result<Option<Vec<User>>> {
        Ok(None)
    }
}

/// The end of each partition's log.
#[derive(Clone, Debug)]
pub struct Positions {
    /// The cluster.
    pub cluster_id: String,
    /// Its feature level.
    pub feature_level: FeatureLevel,
    /// Its time before the first position was read, in milliseconds since 1970.
    pub time_ms: u64,
    /// The last entry of each partition.
    pub ends: Vec<Position>,
    /// How its keys are divided.
    pub layout: Layout,
}

/// How a cluster divides its keys, besides the number of its partitions.
#[derive(Clone, Debug, Default)]
pub struct Layout {
    /// Its key families.
    pub key_families: KeyFamilies,
    /// Whether it may take other key families if it becomes a standby.
    pub may_adopt_key_families: bool,
    /// The partitions that its transactions use together.
    pub tied_partitions: Vec<u32>,
}

impl Positions {
    pub(crate) fn indexes(&self) -> Vec<u64> {
        self.ends.iter().map(|position| position.index).collect()
    }
}

/// A cluster or an embedded database to restore into.
pub trait Target: Sync {
    /// Applies a [`Write::Restore`]: rows in the partitions of their keys, other steps in all.
    /// Returns the reply of each.
    fn restore(&self, write: Write) -> Result<Vec<Reply>>;

    /// The names of its users. An embedded database has none.
    fn user_names(&self) -> Result<Vec<String>> {
        Ok(Vec::new())
    }

    /// Creates or replaces an unmanaged user. [`Error::Refused`] says why the target cannot have
    /// this one.
    fn put_user(&self, _: &User) -> Result<()> {
        Err(Error::Refused("the target has no users".into()))
    }

    /// Keeps together the keys that were tied in `backup`. An embedded database has no groups.
    fn adopt_ties(&self, _backup: &Manifest) -> Result<()> {
        Ok(())
    }
}

/// A cluster to keep as a standby. As a [`Source`] it tells its id, its partitions and its users.
pub trait StandbyTarget: Source + Target {
    /// Applies a [`Write::Restore`] in one partition.
    fn restore_in(&self, partition: PartitionId, write: Write) -> Result<Reply>;

    /// Sets the key families of a cluster whose partitions have all begun to load. Returns once
    /// no node can route by other families any more.
    fn adopt_key_families(&self, families: &KeyFamilies) -> Result<()>;

    /// Deletes an unmanaged user, if it exists.
    fn delete_user(&self, name: &str) -> Result<()>;
}
