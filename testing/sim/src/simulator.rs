//! The simulator: machines, the network between them, and the events that advance time.
//!
//! Events are handled one at a time, in order of time and then of creation. After each event, the
//! tasks that it woke run until all of them are blocked again. Every random choice is derived from
//! the seed, so a run is fully determined by its plan.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flin_meta::{ClusterState, Genesis};
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{GroupId, NodeId};

use crate::availability::Availability;
use crate::control_plane::{ControlPlane, DiskStatus, StartRequest};
use crate::coverage::Coverage;
use crate::endpoints::Endpoints;
use crate::event::Event;
use crate::ids::{MachineId, ProcessId};
use crate::invariants::Invariants;
use crate::machine::{DiskImage, LogSize, Machine, Process};
use crate::network::Network;
use crate::panics;
use crate::plan::PlannedFault;
use crate::prng::Prng;
use crate::runtime::{Owner, Spawner, Tasks, Time};
use crate::services::Published;
use crate::trace::Trace;

/// A simulated cluster and its environment.
pub struct Simulator {
    pub(crate) time: Time,
    pub(crate) tasks: Tasks,
    pub(crate) prng: Prng,
    pub(crate) network: Network,
    pub(crate) machines: BTreeMap<MachineId, Machine>,
    pub(crate) endpoints: Endpoints,
    pub(crate) published: Arc<Published>,
    pub(crate) invariants: Invariants,
    pub(crate) availability: Availability,
    pub(crate) trace: Trace,
    pub(crate) genesis: Genesis,
    /// The feature level at which the initial members found the cluster.
    pub(crate) founding_level: FeatureLevel,
    pub(crate) log_size: LogSize,
    /// See [`Plan::hides_pauses`](crate::plan::Plan::hides_pauses).
    pub(crate) hides_pauses: bool,
    /// Whether leaders serve reads under a lease.
    pub(crate) lease_reads: bool,
    /// The owners whose tasks and events are paused.
    pub(crate) paused: BTreeSet<Owner>,
    /// The number of disks created so far, which is also the newest disk's id.
    pub(crate) disks: u64,
    /// The disk images that a rollback may restore.
    pub(crate) images: Vec<DiskImage>,
    /// The number of snapshot transfers so far, which is also the newest transfer's id.
    pub(crate) transfers: u64,
    /// The number of active faults that interrupt snapshot transfers.
    pub(crate) snapshot_faults: u32,
    /// The maximum duration of a snapshot frame or an installer job.
    pub(crate) snapshot_step_us: u64,
    /// The percentage of snapshots for which there is not enough free space next to the old data.
    pub(crate) no_space_percent: u64,
    /// The plan's faults.
    pub(crate) faults: Vec<PlannedFault>,
    /// The machine whose clock jumps far ahead. It is set by the first jump.
    pub(crate) jumping_machine: Option<MachineId>,
    pub(crate) coverage: Coverage,
    /// Whether all faults have ended and no more will be injected.
    pub(crate) healed: bool,
    /// The percentage of handover steps that are followed by a fault.
    pub(crate) handover_fault_percent: u64,
    pub(crate) control_plane: ControlPlane,
    /// The scheduled events, keyed by time and sequence number.
    pub(crate) events: BTreeMap<(u64, u64), Event>,
    next_event: u64,
    /// The events that are held back for paused machines.
    pub(crate) deferred: BTreeMap<MachineId, Vec<Event>>,
}

impl Simulator {
    /// Creates a simulator without machines.
    pub(crate) fn new(prng: Prng, genesis: Genesis, log_size: LogSize, trace: Trace) -> Self {
        Simulator {
            time: Time::default(),
            tasks: Tasks::default(),
            prng,
            network: Network::default(),
            machines: BTreeMap::new(),
            endpoints: Endpoints::default(),
            published: Arc::default(),
            invariants: Invariants::default(),
            availability: Availability::default(),
            trace,
            genesis,
            founding_level: FeatureLevel::NEWEST,
            log_size,
            hides_pauses: false,
            lease_reads: false,
            paused: BTreeSet::new(),
            disks: 0,
            images: Vec::new(),
            transfers: 0,
            snapshot_faults: 0,
            snapshot_step_us: 1,
            no_space_percent: 0,
            faults: Vec::new(),
            jumping_machine: None,
            coverage: Coverage::new(),
            healed: false,
            handover_fault_percent: 0,
            control_plane: ControlPlane::default(),
            events: BTreeMap::new(),
            next_event: 0,
            deferred: BTreeMap::new(),
        }
    }

    /// Adds a machine with an empty disk.
    pub(crate) fn add_machine(&mut self, machine_id: MachineId, sync_us: u64) {
        self.disks += 1;
        self.machines
            .insert(machine_id, Machine::new(machine_id, self.time.clone(), self.disks, sync_us));
        self.publish_disks();
    }

    /// Publishes the disks of all machines to the operator.
    pub(crate) fn publish_disks(&self) {
        let disks = self.machines.iter().map(|(machine_id, machine)| DiskStatus {
            machine_id: *machine_id,
            disk_id: machine.disk_id,
            node: machine.identity,
        });
        self.control_plane.set_disks(disks.collect());
    }

    /// Adds a line to the trace.
    pub(crate) fn log(&mut self, line: impl Into<String>) {
        self.trace.log(self.time.now_us(), line.into());
    }

    /// Returns a handle for spawning tasks.
    pub(crate) fn spawner(&self) -> Spawner {
        self.tasks.spawner()
    }

    /// Schedules `event` after `after_us`.
    pub(crate) fn schedule(&mut self, after_us: u64, event: Event) {
        self.schedule_at(self.time.now_us() + after_us, event);
    }

    /// Schedules `event` at `at_us`.
    pub(crate) fn schedule_at(&mut self, at_us: u64, event: Event) {
        self.next_event += 1;
        self.events.insert((at_us, self.next_event), event);
    }

    /// Returns whether an invariant was violated or any code has panicked.
    pub(crate) fn has_failed(&self) -> bool {
        self.invariants.is_violated() || panics::has_occurred()
    }

    /// Runs until `done` returns true, the run has failed, or the time reaches `until_us`.
    /// Returns whether `done` returned true.
    pub(crate) fn run_until(
        &mut self,
        until_us: u64,
        mut done: impl FnMut(&mut Simulator) -> bool,
    ) -> bool {
        loop {
            self.run_tasks();
            self.sample_availability();
            if done(self) {
                return true;
            }
            if self.has_failed() {
                return false;
            }

            let event_us = self.events.first_key_value().map(|((at, _), _)| *at);
            let timer_us = self.time.next_us();
            let Some(next_us) = event_us.into_iter().chain(timer_us).min() else { return false };
            if next_us > until_us {
                self.time.advance(until_us);
                return false;
            }

            self.time.advance(next_us);
            self.time.wake();
            if event_us == Some(next_us)
                && let Some((_, event)) = self.events.pop_first()
            {
                self.handle(event);
            }
        }
    }

    fn run_tasks(&mut self) {
        for owner in self.tasks.run(&mut self.prng, &self.paused) {
            match owner {
                Owner::Process(machine_id) => self.after_step(machine_id),
                Owner::External => self.serve_operator(),
            }
        }

        for (machine_id, order) in self.control_plane.take_orders() {
            self.machines.get_mut(&machine_id).expect("the machine is in the plan").order =
                Some(order);
            self.restart_for_order(machine_id);
        }
    }

    /// Carries out the requests of the operator, joins and repairs.
    fn serve_operator(&mut self) {
        let starts = self.control_plane.take_starts();
        self.control_plane.take_log().into_iter().for_each(|line| self.log(line));

        for (machine_id, level) in self.control_plane.take_marks() {
            self.mark_disk(machine_id, level);
        }

        for StartRequest { machine_id, disk_id, node, format } in starts {
            self.control_plane.end_join(disk_id);
            let machine = self.machines.get_mut(&machine_id).expect("the machine is in the plan");
            if machine.disk_id == disk_id && machine.identity.is_none() {
                // The cluster admits only versions that support its level.
                machine.feature_level = machine.feature_level.max(format);
                machine.format = format;
                self.start(machine_id, node);
            }
        }

        self.control_plane
            .take_joins()
            .into_iter()
            .for_each(|machine_id| self.begin_join(machine_id));
        self.control_plane.take_wipes().into_iter().for_each(|disk| self.wipe(disk));

        for violation in self.control_plane.take_violations() {
            self.invariants.report_violation(violation);
        }
    }

    fn handle(&mut self, event: Event) {
        self.trace.mix(self.time.now_us(), event.number());
        if let Some(machine_id) = event.runs_on()
            && self.paused.contains(&Owner::Process(machine_id))
        {
            self.deferred.entry(machine_id).or_default().push(event);
            return;
        }

        match event {
            Event::Deliver { to, packet, sender, .. } => self.deliver(sender, to, packet),
            Event::DeliverLate { to, packet, sender } => self.deliver_late(sender, to, packet),
            Event::RunWorker(process) => self.run_worker(process),
            Event::RunExecutor(process) => self.run_executor(process),
            Event::RunInstaller(process) => self.run_installer(process),
            Event::PullState(process) => self.pull_state(process),
            Event::CompactLog(process) => self.compact_log(process),
            Event::Disconnect(process, peer) => self.disconnect(process, peer),
            Event::StartSnapshot(process, transfer) => self.start_snapshot(process, transfer),
            Event::SendFrame(process, transfer) => self.send_frame(process, transfer),
            Event::SnapshotTimeout(process, transfer) => self.abort_transfer(process, transfer),
            Event::Restart(machine) => self.restart(machine),
            Event::InjectFault(index, waited_us) => self.inject_fault(index, waited_us),
            Event::InjectExtraFault(machine_id) => self.inject_extra_fault(machine_id),
            Event::Upgrade(step) => self.run_upgrade_step(step),
            Event::EndFault(end) => self.end_fault(end),
        }
    }

    /// Returns a process if it is still running.
    pub(crate) fn process(&mut self, id: ProcessId) -> Option<&mut Process> {
        self.running_process(id.machine).filter(|process| process.id == id)
    }

    /// Returns the process that is running on a machine.
    pub(crate) fn running_process(&mut self, machine_id: MachineId) -> Option<&mut Process> {
        self.machines.get_mut(&machine_id)?.process.as_mut()
    }

    /// Returns the id of the process that is running on a machine.
    pub(crate) fn process_on(&self, machine_id: MachineId) -> Option<ProcessId> {
        self.machines.get(&machine_id)?.process.as_ref().map(|process| process.id)
    }

    /// Returns the ids of all running processes.
    pub(crate) fn running_processes(&self) -> impl Iterator<Item = ProcessId> {
        let process = |machine: &Machine| machine.process.as_ref().map(|process| process.id);
        self.machines.values().filter_map(process)
    }

    /// Returns the machine whose disk holds a node's data.
    pub(crate) fn machine_of(&self, node: NodeId) -> Option<MachineId> {
        let mut machines = self.machines.values();
        machines.find(|machine| machine.identity == Some(node)).map(|machine| machine.id)
    }

    /// Returns whether the cluster has formed, is at `level` or above, and has a leader for every
    /// Raft group. Below the oldest level that is served, only the meta group needs a leader.
    pub(crate) fn is_formed_at(&self, level: FeatureLevel) -> bool {
        let Some(state) = self.newest_state() else { return false };
        let needs_leader =
            |group: &GroupId| *group == GroupId::META || level >= FeatureLevel::OLDEST_SERVED;
        state.formed
            && state.allows(level)
            && state.groups().filter(needs_leader).all(|group| self.leader_of(group).is_some())
    }

    /// Returns the newest meta state that any node knows.
    pub(crate) fn newest_state(&self) -> Option<Arc<ClusterState>> {
        let processes = self.machines.values().filter_map(|machine| machine.process.as_ref());
        let states =
            processes.filter_map(|process| process.cluster_view.topology().cluster.clone());
        states.max_by_key(|state| state.revision)
    }

    /// Returns the machine whose process claims to lead `group` in the highest term.
    pub(crate) fn leader_of(&self, group: GroupId) -> Option<MachineId> {
        let leads = |(machine_id, machine): (&MachineId, &Machine)| {
            let stepper = &machine.process.as_ref()?.stepper;
            let mut replicas = stepper.replicas();
            let (_, _, term, _) =
                replicas.find(|(replica_group, _, _, leads)| *replica_group == group && *leads)?;
            Some((term, *machine_id))
        };
        self.machines.iter().filter_map(leads).max().map(|(_, machine_id)| machine_id)
    }
}
