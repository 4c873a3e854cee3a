//! Changes which partitions a replica has: by a step of a [hand-over](crate::handover), or by its
//! removal. A snapshot ends its state machine, and begins another.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

use flin_data::envelope::Envelope;
use flin_data::handover::{HandoverStep, Ownership};
use flin_data::keys::{GroupState, Owner, PartitionState, group_range};
use flin_mutant::{Bug, is_active};
use flin_storage::engine::{Edit, WriteBatch};
use flin_storage::ids::{GroupId, PartitionId};
use flin_storage::log::Entry;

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
    /// Begins to apply the entries of a group, whose partitions the engine has. One that has
    /// discarded its data gets no state machine: its entries are dropped, and it serves nothing.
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
            self.worker.partitions.of(*partition).serve(group, &lease, &record);
            partitions.insert(*partition, record);
        }
        let (waiting_reads, leader, deferred) = Default::default();
        let machine = StateMachine { state, partitions, lease, deferred, waiting_reads, leader };
        self.groups.insert(group, machine);
        Ok(())
    }

    /// Applies the step at which the entries of `group` have stopped, and returns those after it.
    /// `None` if there is no step, or if it has to wait until another replica of this node has
    /// frozen its partitions.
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

        let local = self.worker.ownership.clone();
        let mut table = local.lock();
        let Some(mut gained) = self.gained(&table, group, &step, &ownership)? else {
            return Ok(None);
        };
        if is_active(Bug::AdoptIndexOfTarget) {
            gained.values_mut().for_each(|record| record.applied = index);
        }
        let machine = self.groups.get_mut(&group).expect("it was there above");
        let mut batch = WriteBatch::default();
        let frozen = machine.change_owners(&ownership, gained.clone(), &mut batch);
        (machine.state.applied, machine.state.applied_term) = (index, term);
        (machine.state.ownership, machine.state.is_separate) = (ownership.clone(), true);
        machine.state.save(group, &mut batch);

        for partition in frozen.iter().filter(|_| !is_active(Bug::ReadFrozenPartitions)) {
            self.worker.partitions.of(*partition).release();
        }
        table.groups.insert(group, ownership.clone());
        if frozen.is_empty() && gained.is_empty() {
            table.collect_garbage(&*self.engine, &mut batch)?;
        }
        self.engine.write_at_once(batch)?;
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
        self.worker.tell(Input::Progress);
        Ok(Some(entries))
    }

    /// The records of the partitions that `group` gains by `step`; `None` unless all are frozen for
    /// it, and free.
    fn gained(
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
                // This node has confirmed the freeze, and keeps a frozen partition for its target.
                None if !table.is_listed(*partition) => {
                    return Err(Fatal::LostPartition { group, partition: *partition });
                }
                _ => return Ok(None),
            }
        }
        Ok(Some(gained))
    }

    pub(super) fn remove_group(&mut self, group: GroupId) -> Result<()> {
        self.release_group(group, UNKNOWN_AFTER_REMOVAL);
        let mut table = self.worker.ownership.lock();
        table.groups.remove(&group);
        let mut batch = WriteBatch { edits: vec![Edit::delete_range(group_range(group))] };
        table.collect_garbage(&*self.engine, &mut batch)?;
        self.engine.write_at_once(batch)?;
        if group == GroupId::META {
            // From now on this node gets the meta state from members of the meta group.
            self.cluster = None;
        }
        Ok(())
    }

    /// Stops applying the entries of `group`, and serving its partitions. Writes that wait for an
    /// entry end for the reason `unknown`.
    pub(super) fn release_group(&mut self, group: GroupId, unknown: &str) {
        self.progress.clear(group);
        let Some(mut machine) = self.groups.remove(&group) else { return };
        for partition in machine.partitions.keys() {
            self.worker.partitions.of(*partition).release();
        }
        machine.leader.give_up(unknown);
    }
}

impl StateMachine {
    /// Brings the records of the partitions in line with `after`, and adds those that change to
    /// `out`. Returns the partitions that are frozen now.
    fn change_owners(
        &mut self,
        after: &Ownership,
        mut gained: Records,
        out: &mut WriteBatch,
    ) -> Vec<PartitionId> {
        let mut lost = Vec::new();
        if let Some(frozen) = &after.frozen {
            for partition in &frozen.partitions {
                let Some(record) = self.partitions.remove(partition) else { continue };
                let owner = Owner::Frozen { epoch: frozen.id, target: frozen.target };
                PartitionState { owner, ..record }.save(*partition, out);
                lost.push(*partition);
            }
        }
        for (partition, record) in self.partitions.iter_mut().filter(|(_, it)| !it.is_separate()) {
            record.separate();
            record.save(*partition, out);
        }
        gained.iter().for_each(|(partition, record)| record.save(*partition, out));
        self.partitions.append(&mut gained);
        lost
    }
}
