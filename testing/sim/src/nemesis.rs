//! The nemesis, which injects the plan's faults and later ends them.
//!
//! It observes two limits, because no cluster could survive otherwise. First, every Raft group
//! keeps a majority of voters with intact disks. Second, the last bytes of a log are never
//! corrupted, because a power failure may truncate them anyway ([`damage`](crate::damage)).

use std::collections::BTreeSet;

use flin_fakes::Crash;
use flin_groups::Input;
use flin_groups::clock::Clock as _;
use flin_storage::feature_level::FeatureLevel;

use crate::event::Event;
use crate::fault::{Fault, FaultEnd, Role};
use crate::ids::MachineId;
use crate::machine::Machine;
use crate::network::{DELAY_US, LinkFault};
use crate::plan::PlannedFault;
use crate::simulator::Simulator;

/// How long a fault waits for a node with the planned role.
const TARGET_WAIT_US: u64 = 3_000_000;
/// The interval between attempts to find such a node.
const RETRY_US: u64 = 50_000;
/// How long a disk stays slow.
const SLOW_DISK_DURATION_US: u64 = 2_000_000;
/// The time between two leadership transfers of a [`Fault::LeaderTransfers`].
const TRANSFER_INTERVAL_US: u64 = 250_000;
/// How long a corrupted disk stays in place if its node does not repair itself.
const DISK_REPLACEMENT_DELAY_US: u64 = 4_000_000;
/// The maximum delay between a step of a handover or an upgrade and the fault that follows it.
const EXTRA_FAULT_DELAY_MAX_US: u64 = 10_000;

impl Simulator {
    /// Schedules the plan's faults, relative to the current time.
    pub(crate) fn schedule_faults(&mut self, faults: &[PlannedFault]) {
        for (index, planned) in faults.iter().enumerate() {
            self.schedule(planned.at_us, Event::InjectFault(index, 0));
        }
        self.faults = faults.to_vec();
    }

    /// Injects one of the plan's faults, or retries later if it has no target yet.
    pub(crate) fn inject_fault(&mut self, index: usize, waited_us: u64) {
        let PlannedFault { fault, role, choice, .. } = self.faults[index];
        if self.healed {
            return;
        }

        let or_any = waited_us >= TARGET_WAIT_US;
        let target = match fault.is_far_jump() {
            true => self.far_jump_target(choice, or_any),
            false => self.target(role, choice, or_any),
        };
        let Some((machine_id, role)) = target else {
            if waited_us == 0 && role == Role::Learner {
                self.create_learners(choice);
            }
            return self.schedule(RETRY_US, Event::InjectFault(index, waited_us + RETRY_US));
        };

        if self.start_fault(fault, machine_id, choice) {
            self.log(format!("machine {} ({role}): {fault:?}", machine_id.0));
            let roles = if fault.is_global() { self.roles() } else { BTreeSet::from([role]) };
            for role in roles {
                *self.coverage.entry((fault.kind(), role)).or_default() += 1;
            }
        }
    }

    /// Randomly schedules an extra fault right after a handover step. A handover finishes within
    /// milliseconds, so the planned faults rarely hit one.
    pub(crate) fn plan_handover_fault(&mut self, machine_id: MachineId) {
        if self.control_plane.regroups() && self.prng.percent(self.handover_fault_percent) {
            self.schedule_extra_fault(machine_id);
        }
    }

    /// Schedules a fault that hits a machine within the next milliseconds.
    pub(crate) fn schedule_extra_fault(&mut self, machine_id: MachineId) {
        let after_us = self.prng.below(EXTRA_FAULT_DELAY_MAX_US);
        self.schedule(after_us, Event::InjectExtraFault(machine_id));
    }

    /// Injects a fault that `schedule_extra_fault` scheduled.
    pub(crate) fn inject_extra_fault(&mut self, machine_id: MachineId) {
        let ms = u16::try_from(self.prng.range(50, 3_000)).unwrap_or(50);
        let faults = [
            Fault::PowerLoss,
            Fault::PowerLoss,
            Fault::Pause(ms),
            Fault::Isolate(ms),
            Fault::BlockInbound(ms),
            Fault::LeaderTransfers(ms),
        ];
        let fault = *self.prng.pick(&faults).unwrap_or(&Fault::PowerLoss);

        if !self.healed
            && self.process_on(machine_id).is_some()
            && self.start_fault(fault, machine_id, 0)
        {
            self.log(format!("machine {} (after a step): {fault:?}", machine_id.0));
        }
    }

    /// Starts a fault and returns whether it had an effect.
    fn start_fault(&mut self, fault: Fault, machine_id: MachineId, choice: u64) -> bool {
        if fault.silences_its_target() {
            self.record_failure(machine_id);
        }

        match fault {
            Fault::Kill => self.crash_and_restart(machine_id, Crash::Kill),
            Fault::PowerLoss => {
                let how = self.power_loss();
                self.crash_and_restart(machine_id, how);
            }
            Fault::ClusterPowerLoss => {
                for process in self.running_processes().collect::<Vec<_>>() {
                    let how = self.power_loss();
                    self.crash_and_restart(process.machine, how);
                }
            }
            Fault::KillMajority => {
                let mut running: Vec<_> =
                    self.running_processes().map(|process| process.machine).collect();
                self.prng.shuffle(&mut running);
                for machine_id in &running[..=running.len() / 2] {
                    self.crash_and_restart(*machine_id, Crash::Kill);
                }
            }
            Fault::PowerLossAfterWrites(operations) => {
                self.faulty_machine(machine_id).disk.power_off_after(u64::from(operations));
            }
            Fault::SyncError => self.faulty_machine(machine_id).disk.fail_next_sync(),
            Fault::WriteError => self.faulty_machine(machine_id).disk.fail_next_write(),
            Fault::EngineError => self.faulty_machine(machine_id).engine.set_failing(true),
            Fault::FullDisk(ms) => {
                let machine = self.faulty_machine(machine_id);
                machine.disk_full = true;
                machine.disk.set_full(true);
                self.end_after(ms, FaultEnd::FreeDisk(machine_id));
            }
            Fault::ReadErrors(ms) => {
                let machine = self.faulty_machine(machine_id);
                machine.disk_unreadable = true;
                machine.disk.set_unreadable(true);
                self.end_after(ms, FaultEnd::RestoreReads(machine_id));
            }
            Fault::SlowDisk(ms) => {
                self.machine(machine_id).slow_syncs_us.push_back(u64::from(ms) * 1_000);
                let end = FaultEnd::RestoreSync(machine_id);
                self.schedule(SLOW_DISK_DURATION_US, Event::EndFault(end));
            }
            Fault::Pause(ms) => {
                self.pause(machine_id);
                self.end_after(ms, FaultEnd::Resume(machine_id));
            }
            Fault::Suspend(ms) => {
                self.pause(machine_id);
                let machine = self.machine(machine_id);
                machine.suspended_since_us.get_or_insert(machine.clock.boot_us());
                self.end_after(ms, FaultEnd::Resume(machine_id));
            }
            Fault::ClockJump(ms) => self.machine(machine_id).clock.jump(i64::from(ms) * 1_000),
            Fault::FarClockJump { ahead_s, for_ms } => {
                self.jumping_machine = Some(machine_id);
                self.machine(machine_id).clock.set_ahead(u64::from(ahead_s) * 1_000_000);
                self.end_after(for_ms, FaultEnd::RestoreClock(machine_id));
            }
            Fault::ClockDrift(ppm) => self.machine(machine_id).clock.drift(i64::from(ppm)),
            Fault::PacketLoss(ms) => {
                self.degrade_links(ms, LinkFault { loss_percent: 30, ..LinkFault::default() })
            }
            Fault::Reorder(ms) => {
                self.degrade_links(
                    ms,
                    LinkFault { duplicate_percent: 30, reorder: true, ..LinkFault::default() },
                );
            }
            Fault::Delay(ms) => {
                self.degrade_links(ms, LinkFault { delay_us: DELAY_US, ..LinkFault::default() });
            }
            Fault::BreakConnections(ms) => {
                self.degrade_links(ms, LinkFault { break_percent: 10, ..LinkFault::default() });
            }
            Fault::SlowRequests(ms) => {
                let slow_sender = Some(machine_id);
                self.degrade_links(ms, LinkFault { slow_sender, ..LinkFault::default() });
            }
            Fault::SnapshotFaults(ms) => {
                self.snapshot_faults += 1;
                self.end_after(ms, FaultEnd::RestoreSnapshots);
            }
            Fault::Isolate(ms)
            | Fault::BlockInbound(ms)
            | Fault::BlockOutbound(ms)
            | Fault::Bridge(ms)
            | Fault::Ring(ms) => self.partition(ms, machine_id, fault),
            Fault::LeaderTransfers(ms) => {
                let steps = 1 + u64::from(ms) * 1_000 / TRANSFER_INTERVAL_US;
                self.end_fault(FaultEnd::NextTransfer { machine_id, steps, away: true });
            }
            Fault::DiskLoss => return self.replace_lost_disk(machine_id),
            Fault::BitRot => return self.damage_log(machine_id),
            Fault::Clone => {
                self.take_image(machine_id);
                return self.start_copies(machine_id);
            }
            Fault::Join | Fault::Leave => return self.change_members(fault == Fault::Join, choice),
        }
        true
    }

    /// Ends one of a fault's effects.
    pub(crate) fn end_fault(&mut self, end: FaultEnd) {
        match end {
            FaultEnd::Unblock(links) => self.network.unblock(&links),
            FaultEnd::RestoreLinks(fault) => self.network.remove_fault(fault),
            FaultEnd::Resume(machine_id) => self.resume(machine_id),
            FaultEnd::RestoreReads(machine_id) => {
                let machine = self.machine(machine_id);
                machine.disk_unreadable = false;
                machine.disk.set_unreadable(false);
            }
            FaultEnd::RestoreClock(machine_id) => {
                self.machine(machine_id).clock.set_ahead(0);
                self.log(format!("machine {}: the clock comes back", machine_id.0));
            }
            FaultEnd::FreeDisk(machine_id) => {
                let machine = self.machine(machine_id);
                machine.disk_full = false;
                machine.disk.set_full(false);
            }
            FaultEnd::RestoreSync(machine_id) => {
                self.machine(machine_id).slow_syncs_us.pop_front();
            }
            FaultEnd::RestoreSnapshots => {
                self.snapshot_faults = self.snapshot_faults.saturating_sub(1)
            }
            FaultEnd::NextTransfer { machine_id, steps, away } => {
                let away = away && !self.healed && steps > 0;
                if let Some(process) = self.running_process(machine_id) {
                    process.groups.send(Input::StepDown { undo: !away });
                    self.after_step(machine_id);
                }
                if steps > 0 && !self.healed {
                    let next = FaultEnd::NextTransfer { machine_id, steps: steps - 1, away: !away };
                    self.schedule(TRANSFER_INTERVAL_US, Event::EndFault(next));
                }
            }
            FaultEnd::ReplaceDisk { machine_id, disk_id } => {
                if self.machines[&machine_id].disk_id == disk_id
                    && !self.control_plane.is_joining_or_repairing(disk_id)
                {
                    self.log(format!("machine {}: the damaged disk is replaced", machine_id.0));
                    self.replace_disk(machine_id);
                }
            }
        }
    }

    /// Ends all faults, stops injecting new ones, and completes an unfinished upgrade.
    pub(crate) fn heal(&mut self) {
        self.healed = true;
        self.control_plane.allow_finalization();
        self.snapshot_faults = 0;
        self.network.heal();

        for machine_id in self.machines.keys().copied().collect::<Vec<_>>() {
            let machine = self.machine(machine_id);
            machine.clock.reset();
            machine.disk.set_full(false);
            machine.disk.clear_faults();
            machine.engine.set_failing(false);
            machine.disk_full = false;
            machine.disk_unreadable = false;

            self.resume(machine_id);
            self.end_fault(FaultEnd::NextTransfer { machine_id, steps: 0, away: false });
            if self.machines[&machine_id].feature_level < FeatureLevel::NEWEST {
                self.machine(machine_id).feature_level = FeatureLevel::NEWEST;
                self.crash(machine_id, Crash::Kill);
            }
            self.restart(machine_id);
        }

        self.log("all faults have ended");
    }

    fn machine(&mut self, machine_id: MachineId) -> &mut Machine {
        self.machines.get_mut(&machine_id).expect("the machine is in the plan")
    }

    /// Returns the machine after marking it as faulty, so that an exit of its process does not
    /// count as a violation.
    fn faulty_machine(&mut self, machine_id: MachineId) -> &mut Machine {
        let machine = self.machine(machine_id);
        machine.disk_faulty = true;
        machine
    }

    /// Crashes a machine's process and schedules a restart after a random delay.
    fn crash_and_restart(&mut self, machine_id: MachineId, how: Crash) {
        self.crash(machine_id, how);
        let after_us = self.prng.range(20_000, 3_000_000);
        self.schedule(after_us, Event::Restart(machine_id));
    }

    fn end_after(&mut self, ms: u16, end: FaultEnd) {
        self.schedule(u64::from(ms) * 1_000, Event::EndFault(end));
    }

    fn degrade_links(&mut self, ms: u16, fault: LinkFault) {
        self.network.add_fault(fault);
        self.end_after(ms, FaultEnd::RestoreLinks(fault));
    }

    /// Blocks the links that `fault` cuts for `machine_id`.
    fn partition(&mut self, ms: u16, machine_id: MachineId, fault: Fault) {
        let mut machine_ids: Vec<MachineId> = self.machines.keys().copied().collect();
        self.prng.shuffle(&mut machine_ids);
        let position = |id: MachineId| machine_ids.iter().position(|at| *at == id).unwrap_or(0);
        let half = machine_ids.len() / 2;

        let blocked = |from: MachineId, to: MachineId| match fault {
            Fault::Isolate(_) => from == machine_id || to == machine_id,
            Fault::BlockInbound(_) => to == machine_id,
            Fault::BlockOutbound(_) => from == machine_id,
            // The machine at position `half` can reach both sides.
            Fault::Bridge(_) => {
                let from = position(from);
                let to = position(to);
                from != half && to != half && (from < half) != (to < half)
            }
            _ => {
                let distance = position(from).abs_diff(position(to));
                distance != 1 && distance != machine_ids.len() - 1
            }
        };

        let pairs =
            machine_ids.iter().flat_map(|from| machine_ids.iter().map(move |to| (*from, *to)));
        let links: BTreeSet<_> =
            pairs.filter(|(from, to)| from != to && blocked(*from, *to)).collect();
        self.network.block(&links);

        // Packets in flight are lost, and the nodes that are waiting for them notice after a delay.
        for (from, to) in &links {
            let peer = self.running_process(*to).map(|process| process.node);
            if let (Some(sender), Some(peer)) = (self.process_on(*from), peer) {
                self.schedule_disconnect(sender, peer);
            }
        }

        self.end_after(ms, FaultEnd::Unblock(links));
    }

    /// Replaces a machine's disk with an empty one. Returns false if the cluster cannot afford to
    /// lose the disk.
    fn replace_lost_disk(&mut self, machine_id: MachineId) -> bool {
        if !self.can_lose_disk(machine_id) {
            return false;
        }
        self.replace_disk(machine_id);
        true
    }

    /// Corrupts a machine's log while its node is down.
    fn damage_log(&mut self, machine_id: MachineId) -> bool {
        if !self.can_lose_disk(machine_id) {
            return false;
        }

        self.machine(machine_id).record_log();
        self.crash(machine_id, Crash::Kill);

        let seed = self.prng.next_u64();
        let machine = self.machine(machine_id);
        let disk_id = machine.disk_id;
        let damaged = crate::damage::damage(&machine.disk, seed);
        machine.log_damaged = damaged;
        if damaged {
            self.schedule(
                DISK_REPLACEMENT_DELAY_US,
                Event::EndFault(FaultEnd::ReplaceDisk { machine_id, disk_id }),
            );
        }

        let after_us = self.prng.range(20_000, 1_000_000);
        self.schedule(after_us, Event::Restart(machine_id));
        damaged
    }

    /// Kills a machine's process and gives the machine an empty disk.
    pub(crate) fn replace_disk(&mut self, machine_id: MachineId) {
        self.crash(machine_id, Crash::Kill);
        self.disks += 1;
        let disk_id = self.disks;
        self.machine(machine_id).replace_disk(disk_id);
        self.publish_disks();
    }

    /// Adds one machine to the desired members, or removes one.
    fn change_members(&mut self, join: bool, choice: u64) -> bool {
        let factor = usize::from(self.replication_factor());
        let mut desired = self.control_plane.desired_members();
        let candidates: Vec<MachineId> = match join {
            true => self
                .machines
                .keys()
                .copied()
                .filter(|machine_id| !desired.contains(machine_id))
                .collect(),
            false if desired.len() <= factor => Vec::new(),
            false => desired.iter().copied().collect(),
        };
        if candidates.is_empty() {
            return false;
        }

        let machine_id = candidates[usize::try_from(choice % candidates.len() as u64).unwrap_or(0)];
        if join {
            desired.insert(machine_id);
        } else {
            desired.remove(&machine_id);
        }

        let numbers: Vec<u8> = desired.iter().map(|machine_id| machine_id.0).collect();
        self.log(format!("desired members: machines {numbers:?}"));
        self.control_plane.set_desired_members(desired);
        true
    }

    /// Changes the membership so that replicas move, because learners only exist during a move.
    fn create_learners(&mut self, choice: u64) {
        let changed = self.change_members(choice & 1 == 0, choice >> 1);
        if !changed {
            self.change_members(choice & 1 != 0, choice >> 1);
        }
    }

    fn replication_factor(&self) -> u8 {
        self.newest_state().map_or(self.genesis.replication_factor, |s| s.replication_factor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::{Plan, PlanSize};
    use crate::prng::Prng;
    use crate::trace::Trace;

    #[test]
    fn disk_is_slow_until_the_last_of_its_overlapping_faults_ends() {
        let plan = Plan::from_seed(1, PlanSize::default());
        let mut simulator =
            Simulator::new(Prng::new(1), plan.genesis(), plan.log_size(), Trace::new(false));
        let machine_id = MachineId(0);
        simulator.add_machine(machine_id, 500);

        simulator.start_fault(Fault::SlowDisk(10), machine_id, 0);
        simulator.start_fault(Fault::SlowDisk(20), machine_id, 0);
        for expected_us in [20_000, 500] {
            simulator.end_fault(FaultEnd::RestoreSync(machine_id));
            assert_eq!(simulator.machine(machine_id).current_sync_us(), expected_us);
        }
    }
}
