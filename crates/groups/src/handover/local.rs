//! Which partitions the replicas of one node have. All replicas share the engine, and each
//! partition has one range in it.
//!
//! The replicas run on several threads. So one lock covers each check of ownership, the engine
//! write that rests on it, and the change of this table.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard};

use flin_data::handover::Ownership;
use flin_data::keys::{GroupState, Owner, PartitionState, PartitionVersion, partition_range};
use flin_mutant::{Bug, is_active};
use flin_storage::engine::{Edit, Engine, Reader, Result, WriteBatch};
use flin_storage::ids::{GroupId, PARTITIONS_MAX, PartitionId};
use flin_storage::mutex::lock;

/// The lock around the [`OwnershipTable`] of a node.
#[derive(Default)]
pub(crate) struct LocalOwnership(Mutex<OwnershipTable>);

#[derive(Default)]
pub(crate) struct OwnershipTable {
    /// What each replica owns in the engine. One that waits for its first snapshot is not here.
    pub(crate) groups: BTreeMap<GroupId, Ownership>,
    /// The partitions of the snapshots that may be installed.
    pub(crate) reserved: BTreeMap<GroupId, BTreeSet<PartitionId>>,
    /// Partitions that are deleted, and whose rows the [installer](crate::installer) has yet to
    /// drop.
    pub(crate) deleted: BTreeSet<PartitionId>,
    /// Those whose space it frees now. No group begins with them meanwhile, and a snapshot of them
    /// is installed afterwards.
    pub(crate) reclaiming: BTreeSet<PartitionId>,
}

impl LocalOwnership {
    pub(crate) fn lock(&self) -> MutexGuard<'_, OwnershipTable> {
        lock(&self.0)
    }
}

impl OwnershipTable {
    /// Adds the replicas that have these states.
    pub(crate) fn add_all(&mut self, states: &BTreeMap<GroupId, GroupState>) {
        let initialized = states.iter().filter(|(_, state)| state.applied.0 > 0);
        self.groups.extend(initialized.map(|(group, state)| (*group, state.ownership.clone())));
    }

    /// Whether no other replica than that of `group` serves `partition` or is about to replace it.
    pub(crate) fn is_free(&self, partition: PartitionId, group: GroupId) -> bool {
        let served = self.groups.iter().map(|(group, ownership)| (group, &ownership.partitions));
        served
            .chain(&self.reserved)
            .all(|(other, its)| *other == group || !its.contains(&partition))
    }

    /// Reserves the partitions of a snapshot of `group`. Returns false if it must not be installed:
    /// another replica has one of them, or had one in a later state.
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
            if !self.is_free(*partition, group) || stored.is_some_and(|it| it.version() > *version)
            {
                return Ok(false);
            }
        }
        self.reserved.insert(group, partitions.keys().copied().collect());
        Ok(true)
    }

    /// Adds the deletion of the partitions that no replica of this node needs to `out`. Only their
    /// records are deleted here, because deleting a range stops all writes for as long as it takes
    /// to look at each row in memory. The other rows belong to nobody until the installer drops
    /// them: a partition that comes back replaces its whole range.
    pub(crate) fn collect_garbage(
        &mut self,
        engine: &dyn Reader,
        out: &mut WriteBatch,
    ) -> Result<()> {
        for partition in self.unlisted() {
            if PartitionState::load(engine, partition)?
                .is_some_and(|state| !self.is_awaited(&state))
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
            // The size is an estimate, which misses a few rows.
            if engine.disk_bytes(&range).rows > 0 || engine.has_any(&range.0, &range.1)? {
                self.deleted.insert(partition);
            }
        }
        Ok(())
    }

    /// Returns the deleted partitions that have not come back. They count as `reclaiming` until the
    /// caller has freed their space.
    pub(crate) fn begin_reclaim(&mut self, engine: &dyn Reader) -> Result<BTreeSet<PartitionId>> {
        for partition in self.unlisted() {
            // One that waits for its take-over is not listed either, but has its record.
            if self.deleted.contains(&partition)
                && PartitionState::load(engine, partition)?.is_none()
            {
                self.reclaiming.insert(partition);
            }
        }
        // Raft may yet ignore the snapshot that has reserved one.
        self.deleted.retain(|partition| self.reserved.values().any(|it| it.contains(partition)));
        Ok(self.reclaiming.clone())
    }

    /// Whether a replica serves `partition`, has frozen it, or is about to install it.
    pub(crate) fn is_listed(&self, partition: PartitionId) -> bool {
        self.groups.values().any(|ownership| ownership.lists(partition))
            || self.reserved.values().any(|reserved| reserved.contains(&partition))
    }

    /// The partitions that no replica serves, has frozen, or is about to install.
    fn unlisted(&self) -> Vec<PartitionId> {
        let mut listed: BTreeSet<_> = self.reserved.values().flatten().collect();
        for Ownership { partitions, frozen, .. } in self.groups.values() {
            listed.extend(partitions.iter().chain(frozen.iter().flat_map(|it| &it.partitions)));
        }
        (0..PARTITIONS_MAX).map(PartitionId).filter(|it| !listed.contains(it)).collect()
    }

    /// Whether a replica may still apply the take-over of a partition.
    fn is_awaited(&self, state: &PartitionState) -> bool {
        let Owner::Frozen { epoch, target } = state.owner else { return false };
        self.groups.get(&target).is_some_and(|target| target.decided.id < epoch)
            && !is_active(Bug::DeleteAwaitedPartitions)
    }
}
