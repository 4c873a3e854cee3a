//! Faults that Raft cannot survive on its own: a disk rollback and the loss of a majority.
//!
//! Combined with other faults, either one can lose acknowledged writes, so they are only injected
//! into a cluster that has converged. The cluster must then converge again without losing any data.

use std::collections::BTreeSet;

use flin_fakes::Crash;
use flin_storage::ids::NodeId;

use crate::event::Event;
use crate::fault::Disaster;
use crate::ids::MachineId;
use crate::machine::DiskImage;
use crate::recovery::ForcedRecovery;
use crate::runtime::Owner;
use crate::simulator::Simulator;

/// The time that it takes to restore a disk. By then, the other nodes have elected new leaders.
const RESTORE_US: u64 = 5_000_000;

impl Simulator {
    /// Takes a snapshot of a machine's disk, which a rollback may restore.
    pub(crate) fn take_image(&mut self, machine_id: MachineId) {
        let machine = &self.machines[&machine_id];
        if machine.is_intact() {
            self.images.push(DiskImage {
                machine_id,
                disk_id: machine.disk_id,
                disk: machine.disk.image(),
                engine: machine.engine.image(),
                cached_state: machine.cached_state.clone(),
            });
        }
    }

    /// Injects `disaster` into the cluster, which must have converged.
    pub(crate) fn strike(&mut self, disaster: Disaster) {
        match disaster {
            Disaster::Rollback => self.roll_back(),
            Disaster::QuorumLoss => self.lose_quorum(),
        }
    }

    fn roll_back(&mut self) {
        let Some(state) = self.newest_state() else { return };
        let images = std::mem::take(&mut self.images);
        let is_of_member = |image: &DiskImage| {
            let machine = &self.machines[&image.machine_id];
            machine.disk_id == image.disk_id
                && machine.identity.is_some_and(|node| state.members.contains_key(&node))
        };
        let Some(image) = images.into_iter().find(is_of_member) else { return };

        let machine_id = image.machine_id;
        self.crash(machine_id, Crash::Kill);
        self.log(format!("machine {}: the disk is rolled back", machine_id.0));
        self.invariants.counts.rollbacks += 1;

        let machine = self.machines.get_mut(&machine_id).expect("the machine is in the plan");
        machine.disk = image.disk;
        machine.engine = image.engine;
        machine.cached_state = image.cached_state;
        machine.log_damaged = true;

        // Earlier faults may have scheduled a restart.
        self.events.retain(|_, event| !matches!(event, Event::Restart(id) if *id == machine_id));
        self.schedule(RESTORE_US, Event::Restart(machine_id));
    }

    /// Destroys the disks of two members and starts a forced recovery. Every Raft group keeps at
    /// least one of its three replicas.
    fn lose_quorum(&mut self) {
        let mut members: Vec<_> = self.control_plane.desired_members().into_iter().collect();
        self.prng.shuffle(&mut members);

        let mut lost = BTreeSet::<NodeId>::new();
        for machine_id in members.split_off(members.len() - 2) {
            lost.extend(self.machines[&machine_id].identity);
            self.log(format!("machine {}: the disk is lost for good", machine_id.0));
            self.replace_disk(machine_id);
        }

        // The lost leaders may have committed internal entries that no client was waiting for.
        self.invariants.forget_entries();
        self.invariants.counts.recoveries += 1;

        let recovery = ForcedRecovery {
            machine_id: members[0],
            cluster_id: self.genesis.cluster_id,
            time: self.time.clone(),
            endpoints: self.endpoints.clone(),
            control_plane: self.control_plane.clone(),
            spawner: self.spawner(),
        };
        self.spawner().spawn(Owner::External, recovery.run(lost));
    }

    /// Restarts a node that has stored a recovery order. The power may fail while the node executes
    /// the order.
    pub(crate) fn restart_for_order(&mut self, machine_id: MachineId) {
        self.crash(machine_id, Crash::Kill);
        self.log(format!("machine {} restarts for a forced recovery", machine_id.0));

        if self.prng.percent(50) {
            let operations = self.prng.below(12);
            let machine = self.machines.get_mut(&machine_id).expect("the machine is in the plan");
            machine.disk_faulty = true;
            machine.disk.power_off_after(operations);
        }
        self.schedule(100_000, Event::Restart(machine_id));
    }
}
