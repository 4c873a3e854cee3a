//! The interfaces to the source of a backup and the target of a restore.

use std::time::Duration;

use bytes::Bytes;
use flin_data::operation::{Reply, Write};
use flin_data::partitioner::KeyFamilies;
use flin_storage::ids::{ClusterId, FeatureLevel, PartitionId};

use crate::error::{Error, Result};
use crate::format::manifest::Manifest;
use crate::format::payload::{Position, User};

/// A cluster to back up. The methods follow the contracts in `backup.proto`.
pub trait Source: Sync {
    /// Returns the current end of each partition's log. The positions include every write that was
    /// acknowledged before the call.
    fn positions(&self) -> Result<Positions>;

    /// Reads a consistent snapshot of a partition. Calls `take` with the record of the partition's
    /// group, and then with each page of its rows.
    fn snapshot(
        &self,
        partition: PartitionId,
        take: &mut dyn FnMut(Bytes) -> Result<()>,
    ) -> Result<()>;

    /// Returns the commands of one or more log entries after `after` and up to `until`, along with
    /// the term of the last entry.
    fn log(&self, partition: PartitionId, after: Position, until: u64)
    -> Result<(Vec<Bytes>, u64)>;

    /// Asks the nodes to keep the logs of the replicas that they remove after `revision`, for
    /// `duration`. Returns whether the nodes may be waiting for a backup. Failures are ignored,
    /// because the next call repeats the request.
    fn hold_log(&self, _backup_id: &str, _revision: u64, _duration: Duration) -> bool {
        false
    }

    /// Returns the current users, or `None` if the source cannot report them.
    fn users(&self) -> Result<Option<Vec<User>>> {
        Ok(None)
    }
}

/// The end of each partition's log.
#[derive(Clone, Debug)]
pub struct Positions {
    /// The cluster's id.
    pub cluster_id: String,
    /// The cluster's feature level.
    pub feature_level: FeatureLevel,
    /// The cluster's time just before the first position was read, in milliseconds since the Unix
    /// epoch.
    pub time_ms: u64,
    /// The revision of the cluster state at that time. See [`Source::hold_log`].
    pub revision: u64,
    /// The last entry of each partition.
    pub ends: Vec<Position>,
    /// How the cluster divides its keys among partitions.
    pub layout: Layout,
}

/// How a cluster divides its keys, apart from its partition count.
#[derive(Clone, Debug, Default)]
pub struct Layout {
    /// The cluster's key families.
    pub key_families: KeyFamilies,
    /// Whether the cluster may adopt different key families when it becomes a standby.
    pub may_adopt_key_families: bool,
    /// The tied partitions, which are the ones that the cluster's transactions use together.
    pub tied_partitions: Vec<u32>,
}

impl Positions {
    pub(crate) fn indexes(&self) -> Vec<u64> {
        self.ends.iter().map(|position| position.index).collect()
    }
}

/// A cluster or an embedded database to restore into.
pub trait Target: Sync {
    /// Applies a [`Write::Restore`]. Rows go to the partitions that own their keys, and all other
    /// steps go to every partition. Returns each partition's reply.
    fn restore(&self, write: Write) -> Result<Vec<Reply>>;

    /// Returns the names of the target's users. An embedded database has none.
    fn user_names(&self) -> Result<Vec<String>> {
        Ok(Vec::new())
    }

    /// Creates or replaces an unmanaged user. If the target cannot accept this user, returns
    /// [`Error::Refused`] with the reason.
    fn put_user(&self, _: &User) -> Result<()> {
        Err(Error::Refused("the target has no users".into()))
    }

    /// Returns whether the `default` user is enabled and has all permissions.
    fn is_default_user_unrestricted(&self) -> Result<bool> {
        Ok(false)
    }

    /// Applies the rules of `user` to an existing user, as `ACL SETUSER` does. Fails like
    /// [`Target::put_user`].
    fn update_user(&self, _: &User) -> Result<()> {
        Err(Error::Refused("the target has no users".into()))
    }

    /// Ensures that the keys that were tied in `backup` stay together in the target. This does
    /// nothing for an embedded database, which has no Raft groups.
    fn adopt_ties(&self, _backup: &Manifest) -> Result<()> {
        Ok(())
    }
}

/// A cluster that is maintained as a standby. It reports its id, partitions and users through
/// [`Source`].
pub trait StandbyTarget: Source + Target {
    /// Applies a [`Write::Restore`] to one partition.
    fn restore_in(&self, partition: PartitionId, write: Write) -> Result<Reply>;

    /// Sets the key families of a cluster whose partitions have all started loading. Returns once
    /// no node can still route requests by the previous families.
    fn adopt_key_families(&self, families: &KeyFamilies) -> Result<()>;

    /// Deletes an unmanaged user, if it exists.
    fn delete_user(&self, name: &str) -> Result<()>;
}

/// Parses a cluster id that a cluster or a manifest has reported.
pub(crate) fn parse_cluster_id(text: &str) -> Result<ClusterId> {
    text.parse::<ClusterId>().map_err(|error| Error::Refused(error.to_string()))
}
