//! Tracks which partitions each replica on a node owns. All replicas share the engine, in which
//! each partition has a single key range.
//!
//! The replicas run on several threads, so a single lock covers each ownership check, the engine
//! write that depends on it, and the update of this table.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard};

use flin_data::handover::Ownership;
use flin_data::keys::{GroupState, Owner, PartitionState, PartitionVersion, partition_range};
use flin_storage::engine::{Edit, Engine, Reader, Result, WriteBatch};
use flin_storage::ids::{GroupId, PARTITIONS_MAX, PartitionId};
use flin_storage::mutant::{Bug, is_active};
use flin_storage::mutex::lock;

/// The lock that protects a node's [`OwnershipTable`].
#[derive(Default)]
pub(crate) struct LocalOwnership(Mutex<OwnershipTable>);

#[derive(Default)]
pub(crate) struct OwnershipTable {
    /// The partitions that each replica owns in the engine. Replicas that are waiting for their
    /// first snapshot are not listed.
    pub(crate) groups: BTreeMap<GroupId, Ownership>,
    /// The dissolved groups whose retired replica is still on this node. A group is dissolved only
    /// after it has lost all its partitions, so these replicas need none of their frozen ones.
    pub(crate) dissolved: BTreeSet<GroupId>,
    /// The partitions reserved for snapshots that may be installed.
    pub(crate) reserved: BTreeMap<GroupId, BTreeSet<PartitionId>>,
    /// The deleted partitions whose rows the [installer](crate::installer) has not dropped yet.
    pub(crate) deleted: BTreeSet<PartitionId>,
    /// The partitions whose space the installer is currently freeing. No new group may start with
    /// them in the meantime, and a snapshot that contains them is installed afterwards.
    pub(crate) reclaiming: BTreeSet<PartitionId>,
}

impl LocalOwnership {
    pub(crate) fn lock(&self) -> MutexGuard<'_, OwnershipTable> {
        lock(&self.0)
    }
}

impl OwnershipTable {
    /// Adds the initialized replicas in `states` to the table.
    pub(crate) fn add_all(&mut self, states: &BTreeMap<GroupId, GroupState>) {
        let initialized = states.iter().filter(|(_, state)| state.applied.0 > 0);
        self.groups.extend(initialized.map(|(group, state)| (*group, state.ownership.clone())));
    }

    /// Returns true if no replica, other than the replica of `group`, serves `partition` or is
    /// about to replace it.
    pub(crate) fn is_free(&self, partition: PartitionId, group: GroupId) -> bool {
        let served = self.groups.iter().map(|(group, ownership)| (group, &ownership.partitions));
        served
            .chain(&self.reserved)
            .all(|(other, partitions)| *other == group || !partitions.contains(&partition))
    }

    /// Reserves the partitions in a snapshot of `group`. Returns false if the snapshot must not be
    /// installed, because another replica owns one of the partitions or left it in a newer state.
    pub(crate) fn reserve(
        &mut self,
        engine: &dyn Reader,
        group: GroupId,
        partitions: &BTreeMap<PartitionId, PartitionVersion>,
    ) -> Result<bool> {
        for (partition, version) in
            partitions.iter().filter(|_| !is_active(Bug::InstallOverOtherGroup))
        {
            // Raft has already checked that the snapshot is newer than the group's own partitions.
            let is_own =
                self.groups.get(&group).is_some_and(|own| own.partitions.contains(partition));
            let stored = PartitionState::load(engine, *partition)?.filter(|_| !is_own);
            if !self.is_free(*partition, group)
                || stored.is_some_and(|state| state.version() > *version)
            {
                return Ok(false);
            }
        }

        self.reserved.insert(group, partitions.keys().copied().collect());
        Ok(true)
    }

    /// Adds edits to `out` that delete the partitions that no replica on this node needs. Only the
    /// partition records are deleted here, because a range deletion blocks all writes while it
    /// visits every row in memory. The remaining rows are orphaned until the installer drops them,
    /// which is safe because a partition that comes back replaces its whole range.
    pub(crate) fn collect_garbage(
        &mut self,
        engine: &dyn Reader,
        out: &mut WriteBatch,
    ) -> Result<()> {
        for partition in self.unlisted() {
            if PartitionState::load(engine, partition)?
                .is_some_and(|state| !self.is_awaiting_takeover(&state))
            {
                out.edits.push(Edit::Delete { key: PartitionState::key(partition) });
                self.deleted.insert(partition);
            }
        }
        Ok(())
    }

    /// Finds the deleted partitions whose space was not freed before the node stopped.
    pub(crate) fn find_deleted(&mut self, engine: &dyn Engine) -> Result<()> {
        for partition in self.unlisted() {
            let range = partition_range(partition);
            // The size is only an estimate and can miss a few rows, so also look for rows directly.
            if engine.disk_bytes(&range).rows > 0 || engine.has_any(&range.0, &range.1)? {
                self.deleted.insert(partition);
            }
        }
        Ok(())
    }

    /// Returns the deleted partitions that have not come back. They are marked as `reclaiming`
    /// until the caller has freed their space.
    pub(crate) fn begin_reclaim(&mut self, engine: &dyn Reader) -> Result<BTreeSet<PartitionId>> {
        for partition in self.unlisted() {
            // A partition that is waiting for its takeover is also unlisted, but still has its
            // record.
            if self.deleted.contains(&partition)
                && PartitionState::load(engine, partition)?.is_none()
            {
                self.reclaiming.insert(partition);
            }
        }
        // Keep reserved partitions marked as deleted, because Raft may still ignore the snapshot
        // that reserved them.
        self.deleted.retain(|partition| {
            self.reserved.values().any(|reserved| reserved.contains(partition))
        });
        Ok(self.reclaiming.clone())
    }

    /// Returns whether a replica serves `partition`, has frozen it, or is about to install it.
    pub(crate) fn is_listed(&self, partition: PartitionId) -> bool {
        self.groups.values().any(|ownership| ownership.lists(partition))
            || self.reserved.values().any(|reserved| reserved.contains(&partition))
    }

    /// Returns the partitions that no replica serves, may get back from a handover, or is about to
    /// install.
    fn unlisted(&self) -> Vec<PartitionId> {
        let mut listed: BTreeSet<_> = self.reserved.values().flatten().collect();
        for (group, ownership) in &self.groups {
            listed.extend(&ownership.partitions);
            if let Some(frozen) = &ownership.frozen
                && !self.dissolved.contains(group)
            {
                listed.extend(&frozen.partitions);
            }
        }
        (0..PARTITIONS_MAX).map(PartitionId).filter(|id| !listed.contains(id)).collect()
    }

    /// Returns whether a replica may still apply the takeover of a partition.
    fn is_awaiting_takeover(&self, state: &PartitionState) -> bool {
        let Owner::Frozen { epoch, target } = state.owner else { return false };
        self.groups.get(&target).is_some_and(|target| target.decided.id < epoch)
            && !is_active(Bug::DeleteAwaitedPartitions)
    }
}
