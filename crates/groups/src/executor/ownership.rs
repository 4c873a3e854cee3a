//! Changes the partitions that a replica owns, either through a [handover](crate::handover) step or
//! by removing the replica. Installing a snapshot drops the replica's state machine and starts a
//! new one.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

use flin_data::envelope::Envelope;
use flin_data::handover::{HandoverStep, Ownership};
use flin_data::keys::{GroupState, Owner, PartitionState, group_range};
use flin_storage::engine::{Edit, WriteBatch};
use flin_storage::ids::{GroupId, PartitionId};
use flin_storage::log::Entry;
use flin_storage::mutant::{Bug, is_active};

use super::effects::Effects;
use super::progress::GroupProgress;
use super::{Executor, StateMachine};
use crate::error::{Fatal, Result};
use crate::handover::local::OwnershipTable;
use crate::mailbox::Input;
use crate::raft::pending::UNKNOWN_AFTER_REMOVAL;
use crate::read::lease::Lease;

type Records = BTreeMap<PartitionId, PartitionState>;

impl Executor {
    /// Starts applying the entries of a group whose partitions are in the engine. A group that has
    /// discarded its data gets no state machine, so its entries are dropped and it serves nothing.
    pub(crate) fn add_group(
        &mut self,
        group: GroupId,
        state: GroupState,
        lease: Arc<Lease>,
    ) -> Result<()> {
        if state.needed_snapshot.is_some() {
            return Ok(());
        }

        let mut partitions = BTreeMap::new();
        for partition in &state.ownership.partitions {
            let record = PartitionState::load(&*self.engine, *partition)?.ok_or_else(|| {
                let what = format!("the state of partition {partition} is missing");
                Fatal::Entry { group, index: state.applied, what }
            })?;
            if let Some(other) = self.worker.partitions.group_of(*partition)
                && other != group
            {
                let what = format!("its partition {partition} also belongs to group {other}");
                return Err(Fatal::Entry { group, index: state.applied, what });
            }

            self.worker.partitions.of(*partition).serve(group, &lease, &record);
            partitions.insert(*partition, record);
        }

        let (waiting_reads, leader, deferred) = Default::default();
        let machine = StateMachine { state, partitions, lease, deferred, waiting_reads, leader };
        self.groups.insert(group, machine);
        Ok(())
    }

    /// Applies the handover step at which the entries of `group` were deferred, and returns the
    /// entries after it. Returns `None` if there is no step, or if the step must wait for another
    /// replica on this node to freeze its partitions.
    pub(super) fn apply_step(&mut self, group: GroupId) -> Result<Option<Vec<Entry>>> {
        let Some(machine) = self.groups.get(&group) else { return Ok(None) };
        let Some(Entry { index, term, data, .. }) = machine.deferred.first().cloned() else {
            return Ok(None);
        };

        let step = Envelope::decode(data)
            .map_err(|error| Fatal::Entry { group, index, what: error.to_string() })?
            .step;
        let step = step.expect("only a step defers entries");
        let ownership = machine.state.ownership.after(&step, &machine.state.configuration);

        // Hold the ownership lock from this check until the engine write is done.
        let local = self.worker.ownership.clone();
        let mut table = local.lock();
        let Some(mut gained) = self.gained_partitions(&table, group, &step, &ownership)? else {
            return Ok(None);
        };
        if is_active(Bug::AdoptIndexOfTarget) {
            gained.values_mut().for_each(|record| record.applied = index);
        }

        let machine = self.groups.get_mut(&group).expect("the group was looked up above");
        let mut batch = WriteBatch::default();
        let frozen = machine.change_owners(&ownership, gained.clone(), &mut batch);
        machine.state.applied = index;
        machine.state.applied_term = term;
        machine.state.ownership = ownership.clone();
        machine.state.is_separate = true;
        machine.state.save(group, &mut batch);

        // Stop serving frozen partitions before the write, and serve gained ones only after it.
        for partition in frozen.iter().filter(|_| !is_active(Bug::ReadFrozenPartitions)) {
            self.worker.partitions.of(*partition).release();
        }
        table.groups.insert(group, ownership.clone());
        if frozen.is_empty() && gained.is_empty() {
            table.collect_garbage(&*self.engine, &mut batch)?;
        }
        self.engine.write_unthrottled(batch)?;
        for (partition, record) in &gained {
            self.worker.partitions.of(*partition).serve(group, &machine.lease, record);
        }
        drop(table);

        let mut entries = mem::take(&mut machine.deferred);
        machine.decide(&[entries.remove(0)], &mut Effects::default());
        self.metrics.entries_applied.inc();

        let ownership = Some((index, ownership));
        let progress = GroupProgress { applied: index, configurations: Vec::new(), ownership };
        self.progress.record([(group, progress)]);
        self.worker.send(Input::Progress);
        Ok(Some(entries))
    }

    /// Returns the records of the partitions that `group` gains through `step`. Returns `None`
    /// unless all of them are frozen for this step and not in use by another replica.
    fn gained_partitions(
        &self,
        table: &OwnershipTable,
        group: GroupId,
        step: &HandoverStep,
        after: &Ownership,
    ) -> Result<Option<Records>> {
        let before = &self.groups[&group].state.ownership.partitions;
        let mut gained = BTreeMap::new();

        for partition in after.partitions.difference(before) {
            match PartitionState::load(&*self.engine, *partition)? {
                Some(record @ PartitionState { owner: Owner::Frozen { epoch, .. }, .. })
                    if (epoch == step.id() || is_active(Bug::ConfuseHandovers))
                        && table.is_free(*partition, group) =>
                {
                    let owner = Owner::Listed { epoch };
                    gained.insert(*partition, PartitionState { owner, ..record });
                }
                // This node confirmed the freeze, and a node keeps a frozen partition for the
                // handover's target, so the partition must have been lost.
                None if !table.is_listed(*partition) => {
                    return Err(Fatal::LostPartition { group, partition: *partition });
                }
                _ => return Ok(None),
            }
        }
        Ok(Some(gained))
    }

    /// Releases the partitions that the retired replica of a dissolved group has frozen. The
    /// replica missed the outcome of its last handover, and will never apply another entry.
    ///
    /// A partition is kept while another replica on this node serves it or has yet to take it over.
    /// The group's record is unchanged, so the release is repeated after a restart.
    pub(super) fn release_frozen_partitions(&self, group: GroupId) -> Result<()> {
        let mut table = self.worker.ownership.lock();
        if table.groups.get(&group).is_none_or(|ownership| ownership.frozen.is_none()) {
            return Ok(());
        }

        table.dissolved.insert(group);
        let mut batch = WriteBatch::default();
        table.collect_garbage(&*self.engine, &mut batch)?;
        Ok(self.engine.write_unthrottled(batch)?)
    }

    pub(super) fn remove_group(&mut self, group: GroupId) -> Result<()> {
        self.release_group(group, UNKNOWN_AFTER_REMOVAL);
        let mut table = self.worker.ownership.lock();
        table.groups.remove(&group);
        table.dissolved.remove(&group);
        let mut batch = WriteBatch { edits: vec![Edit::delete_range(group_range(group))] };
        table.collect_garbage(&*self.engine, &mut batch)?;
        self.engine.write_unthrottled(batch)?;
        if group == GroupId::META {
            // From now on, this node receives the meta state from the members of the meta group.
            self.cluster = None;
        }
        Ok(())
    }

    /// Stops applying the entries of `group` and serving its partitions. Writes that are waiting
    /// for an entry fail with an unknown outcome, and `reason` explains why.
    pub(super) fn release_group(&mut self, group: GroupId, reason: &str) {
        self.progress.clear(group);
        let Some(mut machine) = self.groups.remove(&group) else { return };
        for partition in machine.partitions.keys() {
            self.worker.partitions.of(*partition).release();
        }
        machine.leader.give_up(reason);
    }
}

impl StateMachine {
    /// Updates the partition records to match `after`, and adds the changed records to `out`.
    /// Returns the partitions that have just been frozen.
    fn change_owners(
        &mut self,
        after: &Ownership,
        mut gained: Records,
        out: &mut WriteBatch,
    ) -> Vec<PartitionId> {
        let mut newly_frozen = Vec::new();
        if let Some(frozen) = &after.frozen {
            for partition in &frozen.partitions {
                let Some(record) = self.partitions.remove(partition) else { continue };
                let owner = Owner::Frozen { epoch: frozen.id, target: frozen.target };
                PartitionState { owner, ..record }.save(*partition, out);
                newly_frozen.push(*partition);
            }
        }

        for (partition, record) in
            self.partitions.iter_mut().filter(|(_, state)| !state.is_separate())
        {
            record.separate();
            record.save(*partition, out);
        }

        gained.iter().for_each(|(partition, record)| record.save(*partition, out));
        self.partitions.append(&mut gained);
        newly_frozen
    }
}
