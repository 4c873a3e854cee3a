//! Starts, pauses and kills the processes on simulated machines.

use std::sync::Arc;

use flin_fakes::Crash;
use flin_groups::Fatal;
use flin_groups::clock::Clock;
use flin_groups::membership::form::form;
use flin_groups::membership::rebalance::{RebalanceMetrics, rebalance};
use flin_groups::transaction::resolve_abandoned;
use flin_membership::answer::Responder;
use flin_membership::copy::{AddressBook, OriginalCluster};
use flin_membership::fault::Fault;
use flin_storage::ids::NodeId;
use prometheus_client::registry::Registry;

use crate::copies::JOIN_ADDRESS;
use crate::endpoints::Endpoint;
use crate::event::Event;
use crate::ids::{MachineId, ProcessId};
use crate::machine::StartError;
use crate::runtime::Owner;
use crate::scheduling::{COMPACT_LOG_INTERVAL_US, PULL_STATE_INTERVAL_US};
use crate::services;
use crate::simulator::Simulator;

/// The maximum number of executors per process. Every process has at least one.
const EXECUTORS_MAX: u64 = 4;

impl Simulator {
    /// Handles a process that exited with a fatal error. This is a violation unless a fault was
    /// injected into its disk.
    pub(crate) fn fail(&mut self, machine_id: MachineId, fatal: &Fatal) {
        let machine = self.machines.get_mut(&machine_id).expect("its process has just run");
        let error = format_error_chain(fatal);
        if machine.disk_faulty || machine.log_damaged {
            self.log(format!("machine {} ends: {error}", machine_id.0));
        } else {
            let violation = format!("machine {} ended without a fault: {error}", machine_id.0);
            self.invariants.report_violation(violation);
        }

        // If the power failed in the middle of the round, unsynced data is lost as well.
        let is_off = self.machines[&machine_id].disk.is_powered_off();
        let how = if is_off { self.power_loss() } else { Crash::Kill };
        self.crash(machine_id, how);
        if matches!(fatal, Fatal::LostLog { .. } | Fatal::LostPartition { .. }) {
            return self.begin_repair(machine_id);
        }

        let after_us = self.prng.range(50_000, 2_000_000);
        self.schedule(after_us, Event::Restart(machine_id));
    }

    /// Returns a power failure that loses either all unsynced data or an arbitrary part of it.
    pub(crate) fn power_loss(&mut self) -> Crash {
        match self.prng.percent(70) {
            true => Crash::Torn { seed: self.prng.next_u64() },
            false => Crash::LoseUnsynced,
        }
    }

    /// Kills a machine's process immediately.
    pub(crate) fn crash(&mut self, machine_id: MachineId, how: Crash) {
        let now_us = self.time.now_us();
        let Some(machine) = self.machines.get_mut(&machine_id) else { return };

        // The engine has no write-ahead log, so a killed process loses the batches that are only in
        // memory.
        let kept = self.prng.below(machine.engine.unflushed_batches() as u64 + 1);
        machine.engine.crash(usize::try_from(kept).unwrap_or(0));
        machine.disk.crash(how);
        if how != Crash::Kill && self.prng.percent(30) {
            machine.cached_state = None;
        }

        let Some(process) = machine.process.take() else { return };
        let node = process.node;
        let id = process.id;
        let groups = process.log.groups().into_iter().map(|(group, _)| group);
        machine.last_indexes = groups.map(|group| (group, process.log.last_index(group))).collect();
        drop(process);
        self.tasks.drop_tasks(Owner::Process(machine_id));
        self.endpoints.remove(machine_id);

        // Packets that were waiting for the log sync are never sent.
        self.events.retain(|_, event| match event {
            Event::Deliver { sender, sent_us, .. } => *sender != id || *sent_us <= now_us,
            _ => true,
        });

        self.resume(machine_id);
        self.abort_transfers_from(node);
        let others = self.running_processes().filter(|other| other.machine != machine_id);
        for other in others.collect::<Vec<ProcessId>>() {
            self.schedule_disconnect(other, node);
        }
    }

    /// Pauses a machine, which defers its tasks and events.
    pub(crate) fn pause(&mut self, machine_id: MachineId) {
        self.paused.insert(Owner::Process(machine_id));
    }

    /// Resumes a machine.
    pub(crate) fn resume(&mut self, machine_id: MachineId) {
        // The monotonic clock stood still during the suspension, but it must not go backwards for a
        // process that has read it.
        let machine = self.machines.get_mut(&machine_id).expect("the machine is in the plan");
        if let Some(since_us) = machine.suspended_since_us.take() {
            let suspended_us = machine.clock.boot_us() - since_us;
            if self.hides_pauses {
                machine.clock.record_hidden_pause(suspended_us);
            } else {
                machine.clock.record_suspension(suspended_us);
            }
        }

        self.paused.remove(&Owner::Process(machine_id));
        for event in self.deferred.remove(&machine_id).unwrap_or_default() {
            self.schedule(1, event);
        }
    }

    /// Starts the node whose data is on a machine's disk, unless the node is already running or
    /// being repaired.
    pub(crate) fn restart(&mut self, machine_id: MachineId) {
        let Some(machine) = self.machines.get(&machine_id) else { return };
        let is_in_repair = self.control_plane.is_joining_or_repairing(machine.disk_id);
        if let (None, Some(node), false) = (&machine.process, machine.identity, is_in_repair) {
            self.start(machine_id, node);
        }
    }

    /// Starts `node` on a machine.
    pub(crate) fn start(&mut self, machine_id: MachineId, node: NodeId) {
        self.resume(machine_id);
        let seed = self.prng.next_u64();
        let genesis = self.genesis.clone();
        let log_size = self.log_size;

        let machine = self.machines.get_mut(&machine_id).expect("the machine is in the plan");
        let executors = 1 + (seed % EXECUTORS_MAX) as usize;

        if let Err(error) =
            machine.start(node, &genesis, log_size, executors, self.lease_reads, seed)
        {
            return self.handle_failed_start(machine_id, &error);
        }

        machine.disk_faulty =
            machine.disk_full || machine.disk_unreadable || machine.disk.will_power_off();
        let missing = machine.missing_log();
        machine.log_before_damage.clear();
        if let Some(missing) = missing {
            self.invariants.report_violation(format!(
                "machine {} truncated a damaged log: {missing}",
                machine_id.0
            ));
        }

        self.publish_disks();
        let machine = &self.machines[&machine_id];
        let process = machine.process.as_ref().expect("it has just started");
        let id = process.id;
        let published = self.published.clone();
        let (services, transactions) =
            services::start(id, process.router.clone(), process.clock.clone(), published.clone());
        let address_book =
            AddressBook::new(OriginalCluster::default(), Some(JOIN_ADDRESS), &genesis);
        let endpoint = Endpoint {
            engine: Arc::downgrade(&process.engine),
            log: Arc::downgrade(&process.log),
            services,
            published,
            node,
            router: process.router.clone(),
            responder: Responder {
                cluster_view: process.cluster_view.clone(),
                groups: process.groups.clone(),
                router: process.router.clone(),
                clock: process.clock.clone(),
                address_book: Arc::new(address_book),
                started_ms: process.clock.monotonic_ms(),
            },
            cluster_view: process.cluster_view.clone(),
            clock: process.clock.clone(),
            feature_level: machine.feature_level,
        };
        self.endpoints.add(machine_id, endpoint);
        self.spawner().spawn(Owner::Process(machine_id), transactions);

        self.invariants.counts.starts += 1;
        self.log(format!("machine {} runs node {node}", machine_id.0));
        self.spawn_background_tasks(machine_id);
        self.schedule(PULL_STATE_INTERVAL_US, Event::PullState(id));
        self.schedule(COMPACT_LOG_INTERVAL_US, Event::CompactLog(id));
        self.after_step(machine_id);
    }

    fn handle_failed_start(&mut self, machine_id: MachineId, error: &StartError) {
        let error: &(dyn std::error::Error + 'static) = match error {
            StartError::Log(error) => error,
            StartError::RaftStore(error) => error,
            StartError::Recovery(error) => error,
        };
        let is_corruption = Fault::of(error) == Some(Fault::Corruption);
        let error = format_error_chain(error);

        let machine = &self.machines[&machine_id];
        if is_corruption || (machine.log_damaged && !machine.disk_faulty) {
            self.log(format!("machine {} refuses its disk: {error}", machine_id.0));
            self.invariants.counts.refused_disks += 1;

            // After any other error, the disk stays unusable until it is replaced.
            if is_corruption {
                self.begin_repair(machine_id);
            }
            return;
        }

        if !machine.disk_faulty {
            let violation = format!("machine {} does not start: {error}", machine_id.0);
            self.invariants.report_violation(violation);
            return;
        }

        let is_off = machine.disk.is_powered_off();
        self.log(format!("machine {} cannot start yet: {error}", machine_id.0));
        let how = if is_off { self.power_loss() } else { Crash::Kill };
        self.crash(machine_id, how);
        self.schedule(500_000, Event::Restart(machine_id));
    }

    /// Spawns the background tasks that every node runs alongside its Raft groups.
    fn spawn_background_tasks(&mut self, machine_id: MachineId) {
        let spawner = self.spawner();
        let machine = &self.machines[&machine_id];
        let process = machine.process.as_ref().expect("it has just started");
        let clock = || -> Arc<dyn Clock> { process.clock.clone() };

        // A simulated cluster is founded only once, and possibly at a level that has no nonce.
        let founding_nonce = 0;
        let forming = form(
            self.genesis.clone(),
            self.founding_level,
            founding_nonce,
            process.groups.clone(),
            process.cluster_view.clone(),
            clock(),
            process.stop.clone(),
        );
        spawner.spawn(Owner::Process(machine_id), forming);

        let mut registry = Registry::default();
        let balancing = rebalance(
            process.cluster_view.clone(),
            process.router.clone(),
            clock(),
            RebalanceMetrics::register(&mut registry),
            process.stop.clone(),
        );
        spawner.spawn(Owner::Process(machine_id), balancing);

        let resolving = resolve_abandoned(process.router.clone(), clock(), process.stop.clone());
        spawner.spawn(Owner::Process(machine_id), resolving);
    }
}

/// Formats an error along with all of its sources.
fn format_error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(error) = source {
        text = format!("{text}: {error}");
        source = error.source();
    }
    text
}
