//! Runs the steps of simulated processes: the Raft worker, the executor, the snapshot installer and
//! the periodic tasks. After each step, the simulator collects what the process has sent and
//! schedules its next step.

use flin_groups::clock::Clock;
use flin_groups::routing::forward::Lost;
use flin_groups::{Fatal, Input};
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::NodeId;

use crate::event::Event;
use crate::ids::{MachineId, ProcessId};
use crate::network::Packet;
use crate::outgoing::ONE_THREAD;
use crate::simulator::Simulator;

/// The minimum interval between pulls of the meta state. The maximum is twice as long.
pub(crate) const PULL_STATE_INTERVAL_US: u64 = 250_000;
/// The interval between checks of the log's size.
pub(crate) const COMPACT_LOG_INTERVAL_US: u64 = 1_000_000;
/// The duration of a Raft worker round, excluding disk I/O.
const ROUND_US: u64 = 20;
/// The maximum delay between a round and the executor's next step.
const EXECUTOR_DELAY_US: u64 = 1_500;
/// The range of times that a node takes to notice a broken connection.
const DISCONNECT_DELAY_US: (u64, u64) = (1_000, 400_000);

impl Simulator {
    pub(crate) fn run_worker(&mut self, id: ProcessId) {
        let now_us = self.time.now_us();
        let Some(process) = self.process(id) else { return };

        // A round that was rescheduled to an earlier time has two events, so ignore the stale one.
        if process.next_round_us.is_none_or(|scheduled| scheduled > now_us) {
            return;
        }
        process.next_round_us = None;

        if process.busy_until_us > now_us {
            let wait_us = process.busy_until_us - now_us;
            process.next_round_us = Some(process.busy_until_us);
            self.schedule(wait_us, Event::RunWorker(id));
            return;
        }

        match process.stepper.turn() {
            Ok(()) => self.after_step(id.machine),
            Err(fatal) => {
                // Packets that were sent before the failure are still delivered.
                self.check_invariants(id.machine);
                self.collect_outgoing(id.machine);
                self.fail(id.machine, &fatal);
            }
        }
    }

    pub(crate) fn run_executor(&mut self, id: ProcessId) {
        let items = 1 + self.prng.below(64) as usize;
        let choice = self.prng.next_u64() as usize;
        let Some(process) = self.process(id) else { return };
        process.executor_scheduled = false;
        let busy = process.stepper.busy_executors();
        let Some(number) = choice.checked_rem(busy.len()).map(|at| busy[at]) else { return };

        let mismatches = process.metrics.digest_mismatches.get();
        let executed = process.stepper.execute(number, items);
        if process.metrics.digest_mismatches.get() > mismatches {
            self.invariants.report_violation(format!(
                "machine {} computed another digest of an entry than its leader",
                id.machine.0
            ));
        }

        match executed {
            Ok(()) => self.after_step(id.machine),
            Err(fatal) => self.fail(id.machine, &fatal),
        }
    }

    pub(crate) fn run_installer(&mut self, id: ProcessId) {
        let Some(process) = self.process(id) else { return };
        process.installer_scheduled = false;
        match process.stepper.install() {
            Ok(()) => self.after_step(id.machine),
            Err(fatal) => self.fail(id.machine, &fatal),
        }
    }

    /// Finishes a step of a machine's process by sending its packets and scheduling its next steps.
    pub(crate) fn after_step(&mut self, machine_id: MachineId) {
        // Check before sending the packets, so that the invariants know the sending replicas.
        self.check_invariants(machine_id);
        self.collect_outgoing(machine_id);
        self.publish_changes(machine_id);

        let now_us = self.time.now_us();
        let delay_us = self.prng.below(EXECUTOR_DELAY_US);
        let Some(machine) = self.machines.get_mut(&machine_id) else { return };
        let Some(process) = &mut machine.process else { return };
        let id = process.id;
        let due_ms = process.stepper.due_ms();
        let clock_us = machine.clock.monotonic_us();

        // If there is new input, the worker runs immediately, unless it is waiting for the disk.
        let soon_us = now_us.max(process.busy_until_us) + ROUND_US;
        let at_us = match process.stepper.has_inputs() || due_ms == 0 {
            true => soon_us,
            false => soon_us.max(now_us + (due_ms * 1_000).saturating_sub(clock_us)),
        };
        let is_scheduled = process.next_round_us.is_some_and(|scheduled| scheduled <= at_us);
        if !is_scheduled {
            process.next_round_us = Some(at_us);
        }

        let has_entries =
            !process.executor_scheduled && !process.stepper.busy_executors().is_empty();
        process.executor_scheduled |= has_entries;
        let has_job = !process.installer_scheduled && process.stepper.is_installer_busy();
        process.installer_scheduled |= has_job;

        if !is_scheduled {
            self.schedule_at(at_us, Event::RunWorker(id));
        }
        if has_job {
            let after_us = self.prng.below(self.snapshot_step_us);
            self.schedule(after_us, Event::RunInstaller(id));
        }
        if has_entries {
            // Executors keep running while the worker waits for the disk.
            self.schedule_at(now_us + ROUND_US + delay_us, Event::RunExecutor(id));
        }
    }

    /// Sends everything that a process has passed to its transport.
    fn collect_outgoing(&mut self, machine_id: MachineId) {
        let now_us = self.time.now_us();
        let Some(machine) = self.machines.get_mut(&machine_id) else { return };
        let sync_us = machine.current_sync_us();
        let Some(process) = &mut machine.process else { return };

        let mut outgoing = process.outgoing.lock().expect(ONE_THREAD);
        let packets = std::mem::take(&mut outgoing.packets);
        let snapshots = std::mem::take(&mut outgoing.snapshots);
        if std::mem::take(&mut outgoing.synced) {
            process.busy_until_us = process.busy_until_us.max(now_us + sync_us);
        }
        for transfer in std::mem::take(&mut outgoing.decided) {
            process.incoming_snapshots.retain(|_, incoming| incoming.transfer != transfer);
        }
        drop(outgoing);

        let id = process.id;
        for (packet, after_sync) in packets {
            let sent_us = now_us + if after_sync { sync_us } else { 0 };
            self.send(id, packet, sent_us);
        }
        for transfer in snapshots {
            let after_us = self.prng.below(50_000);
            self.schedule(after_us, Event::StartSnapshot(id, transfer));
        }
    }

    /// Sends a packet over the network.
    pub(crate) fn send(&mut self, sender: ProcessId, packet: Packet, sent_us: u64) {
        self.invariants.check_packet(&packet);
        let Some(to) = self.machine_of(packet.to) else { return self.drop_packet(sender, packet) };
        let link = (sender.machine, to);
        if self.network.breaks_connection(link, &packet.payload, &mut self.prng) {
            return self.break_connection(sender, to, packet);
        }

        let arrivals = self.network.arrivals(link, &packet.payload, sent_us, &mut self.prng);
        if arrivals.is_empty() {
            return self.drop_packet(sender, packet);
        }
        for at_us in arrivals {
            let packet = packet.clone();
            self.schedule_at(at_us, Event::Deliver { to, packet, sender, sent_us });
        }
    }

    /// Fails the requests that a process forwarded to `peer`, because the connection has broken.
    pub(crate) fn disconnect(&mut self, id: ProcessId, peer: NodeId) {
        let Some(process) = self.process(id) else { return };
        let mut outgoing = process.outgoing.lock().expect(ONE_THREAD);
        let waiting = std::mem::take(&mut outgoing.waiting).into_iter();
        let (lost, waiting): (Vec<_>, Vec<_>) = waiting.partition(|(_, (node, _))| *node == peer);
        outgoing.waiting = waiting.into_iter().collect();
        drop(outgoing);
        for (_, (_, reply)) in lost {
            let _ = reply.send(Err(Lost::Sent));
        }
        process.groups.send(Input::Unreachable(peer));
        self.after_step(id.machine);
    }

    /// Makes a process notice, after a random delay, that its connection to `peer` has broken.
    pub(crate) fn schedule_disconnect(&mut self, id: ProcessId, peer: NodeId) {
        let after_us = self.prng.range(DISCONNECT_DELAY_US.0, DISCONNECT_DELAY_US.1);
        self.schedule(after_us, Event::Disconnect(id, peer));
    }

    pub(crate) fn pull_state(&mut self, id: ProcessId) {
        if self.process(id).is_none() {
            return;
        }
        self.request_state(id.machine);
        self.after_step(id.machine);
        let after_us = PULL_STATE_INTERVAL_US + self.prng.below(PULL_STATE_INTERVAL_US);
        self.schedule(after_us, Event::PullState(id));
    }

    pub(crate) fn compact_log(&mut self, id: ProcessId) {
        let after_us = COMPACT_LOG_INTERVAL_US + self.prng.below(100_000);
        let budget_bytes = self.log_size.budget_bytes;
        let Some(machine) = self.machines.get_mut(&id.machine) else { return };
        let Some(process) = machine.process.as_mut().filter(|process| process.id == id) else {
            return;
        };

        match flin_groups::raft::log_compaction::flush(
            &*process.engine,
            &*process.log,
            budget_bytes,
        ) {
            Ok(None) => {}
            Ok(Some(durable)) => drop(process.groups.send(Input::Durable(durable))),
            Err(error) => return self.fail(id.machine, &Fatal::Engine(error)),
        }

        self.after_step(id.machine);
        self.schedule(after_us, Event::CompactLog(id));
    }

    /// Checks the invariants on a process's replicas and on the entries that it has committed.
    fn check_invariants(&mut self, machine_id: MachineId) {
        let Some(machine) = self.machines.get_mut(&machine_id) else { return };
        let disk_id = machine.disk_id;
        let format = machine.format;
        let Some(process) = &mut machine.process else { return };

        let has_stepped = self.invariants.check_ownership(machine_id, process.stepper.ownership());
        let committed = process.stepper.take_committed();
        let replicas: Vec<_> = process.stepper.replicas().collect();
        for (group, replica, term, leads) in replicas {
            self.invariants.check_replica(machine_id, disk_id, group, replica);
            if leads {
                self.invariants.check_leader(group, term, replica);
            }
        }

        for (group, entry) in committed {
            if format < FeatureLevel::NEWEST {
                self.invariants.check_readable(machine_id, format, group, &entry);
            }
            self.invariants.check_committed((group, entry));
        }

        if has_stepped {
            self.plan_handover_fault(machine_id);
        }
    }
}
