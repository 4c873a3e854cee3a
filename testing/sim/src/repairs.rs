//! Starts joins and repairs, and checks that no repair discards data that is intact or still
//! needed.

use flin_storage::ids::{GroupId, LogIndex};

use crate::control_plane::DiskStatus;
use crate::ids::MachineId;
use crate::membership::Caller;
use crate::runtime::Owner;
use crate::simulator::Simulator;

impl Simulator {
    /// Returns a caller that acts on behalf of a machine's disk.
    pub(crate) fn caller(&self, machine_id: MachineId) -> Caller {
        let machine = &self.machines[&machine_id];
        Caller {
            disk: DiskStatus { machine_id, disk_id: machine.disk_id, node: machine.identity },
            time: self.time.clone(),
            endpoints: self.endpoints.clone(),
            control_plane: self.control_plane.clone(),
            blocked: self.network.blocked_links(),
            spawner: self.spawner(),
        }
    }

    /// Returns a caller for a machine's disk, unless that disk is already joining or being
    /// repaired.
    fn new_caller(&self, machine_id: MachineId) -> Option<Caller> {
        let caller = self.caller(machine_id);
        self.control_plane.begin_call(caller.disk.disk_id).then_some(caller)
    }

    /// Starts a join request for a machine with an empty disk.
    pub(crate) fn begin_join(&mut self, machine_id: MachineId) {
        if self.machines[&machine_id].identity.is_none()
            && let Some(caller) = self.new_caller(machine_id)
        {
            self.spawner().spawn(Owner::External, caller.join());
        }
    }

    /// Makes a machine whose node has detected corruption ask for permission to discard its data.
    pub(crate) fn begin_repair(&mut self, machine_id: MachineId) {
        if let Some(caller) = self.new_caller(machine_id) {
            self.spawner().spawn(Owner::External, caller.repair());
        }
    }

    /// Wipes a disk whose repair the cluster has approved.
    pub(crate) fn wipe(&mut self, DiskStatus { machine_id, disk_id, .. }: DiskStatus) {
        let machine = &self.machines[&machine_id];
        if machine.disk_id != disk_id {
            return;
        }

        let number = machine_id.0;
        if !machine.log_damaged {
            self.invariants.report_violation(format!("machine {number} gave up intact data"));
        } else if let Some((group, index)) = self.under_replicated_entry(machine_id) {
            self.invariants.report_violation(format!(
                "machine {number} gave up its data, although no majority without it has the \
                 committed entry {index} of group {group}"
            ));
        }

        self.log(format!("machine {number} repairs itself"));
        self.invariants.counts.repairs += 1;
        self.replace_disk(machine_id);
    }

    /// Returns an entry that the corrupted machine knew to be committed, and that too few other
    /// machines have.
    fn under_replicated_entry(&self, machine_id: MachineId) -> Option<(GroupId, LogIndex)> {
        let state = self.newest_state()?;
        let committed = &self.machines[&machine_id].committed_before_damage;

        let is_needed = |(group, index): &(GroupId, LogIndex)| {
            let others = self.machines.values().filter(|other| other.id != machine_id);
            let holders = others.filter(|other| other.last_index(*group) >= *index).count();
            holders <= usize::from(state.replication_factor) / 2
        };
        state.groups().filter_map(|group| Some((group, *committed.get(&group)?))).find(is_needed)
    }
}
