//! Records when a node has to know the outcome of every command that its clients send.
//!
//! That is promised while the node is up and reaches a majority of every Raft group. The record is
//! conservative, so that it causes no false alarms. A node counts as *healthy* only if it has run
//! for [`RECOVERY_US`] without a pause, a disk fault, a snapshot or its isolation. No node is
//! healthy while Raft messages are lost or slow, the network is partly connected, snapshots are
//! interrupted or a wall clock is far off.
//!
//! A node is then bound by the promise while it is a healthy member, and a majority of every group
//! is healthy too. This leaves the other nodes bound when a leader is killed, paused or isolated,
//! and all nodes when leaderships are transferred or connections break.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use flin_groups::clock::Clock;
use flin_meta::{ClusterState, MemberState};
use flin_storage::ids::NodeId;

use crate::clock::EPOCH_MS;
use crate::ids::{MachineId, ProcessId};
use crate::machine::Machine;
use crate::runtime::Owner;
use crate::simulator::Simulator;

/// The interval between samples. Every fault lasts longer, unless it ends a process.
const SAMPLE_INTERVAL_US: u64 = 10_000;
/// How long a node is given to find the leaders and to catch up after a fault.
const RECOVERY_US: u64 = 2_000_000;
/// The largest wall clock error that is well within the deadline of a forwarded request.
const CLOCK_ERROR_MAX_MS: u64 = 5_000;

/// The periods in which each node was bound by the promise, and the failures of leaders.
#[derive(Default)]
pub(crate) struct Availability {
    sampled_us: u64,
    /// The time since which each process has been free of faults.
    sound_since_us: BTreeMap<ProcessId, u64>,
    /// Each period runs from the first to the last of its samples.
    periods_us: BTreeMap<MachineId, Vec<Range<u64>>>,
    leader_failures_us: Vec<u64>,
}

impl Availability {
    /// Returns whether a machine's node was bound by the promise throughout `span_us`.
    pub fn is_promised(&self, machine_id: MachineId, span_us: &Range<u64>) -> bool {
        let mut periods = self.periods_us.get(&machine_id).into_iter().flatten();
        periods.any(|period| period.start <= span_us.start && span_us.end < period.end)
    }

    /// Returns whether the leader of a partition failed during `span_us`.
    pub fn has_leader_failure(&self, span_us: &Range<u64>) -> bool {
        self.leader_failures_us.iter().any(|at_us| span_us.contains(at_us))
    }

    fn add_sample(&mut self, now_us: u64, bound: Vec<MachineId>) {
        for machine_id in bound {
            let periods = self.periods_us.entry(machine_id).or_default();
            match periods.last_mut() {
                Some(period) if period.end == self.sampled_us => period.end = now_us,
                _ => periods.push(now_us..now_us),
            }
        }
        self.sampled_us = now_us;
    }
}

impl Simulator {
    /// Records which nodes are bound by the promise, if the next sample is due.
    pub(crate) fn sample_availability(&mut self) {
        let now_us = self.time.now_us();
        if now_us < self.availability.sampled_us + SAMPLE_INTERVAL_US {
            return;
        }

        let mut sound_since_us = BTreeMap::new();
        let mut healthy = BTreeMap::new();
        for (id, node) in self.sound_processes() {
            let since_us = self.availability.sound_since_us.get(&id).copied().unwrap_or(now_us);
            sound_since_us.insert(id, since_us);
            if now_us >= since_us + RECOVERY_US {
                healthy.insert(node, id.machine);
            }
        }
        self.availability.sound_since_us = sound_since_us;

        let mut bound = Vec::new();
        if let Some(state) = self.newest_state()
            && self.has_majorities(&state, &healthy)
        {
            for (node, member) in &state.members {
                if member.state == MemberState::Serving {
                    bound.extend(healthy.get(node));
                }
            }
        }
        self.availability.add_sample(now_us, bound);
    }

    /// Records that a machine is about to fail, if it leads a partition.
    pub(crate) fn record_failure(&mut self, machine_id: MachineId) {
        if self.data_groups().into_iter().any(|group| self.leader_of(group) == Some(machine_id)) {
            self.availability.leader_failures_us.push(self.time.now_us());
        }
    }

    /// Returns the processes that no fault affects at the moment, with their nodes.
    fn sound_processes(&self) -> Vec<(ProcessId, NodeId)> {
        let true_ms = EPOCH_MS + self.time.now_us() / 1_000;
        let is_far_off =
            |machine: &Machine| machine.clock.now().0.abs_diff(true_ms) > CLOCK_ERROR_MAX_MS;
        if self.network.is_degraded()
            || self.snapshot_faults > 0
            || self.machines.values().any(is_far_off)
        {
            return Vec::new();
        }

        let machine_ids: BTreeSet<_> = self.machines.keys().copied().collect();
        let Some(isolated) = self.network.isolated(&machine_ids) else { return Vec::new() };

        let mut sound = Vec::new();
        for machine in self.machines.values() {
            let Some(process) = &machine.process else { continue };
            let is_affected = isolated.contains(&machine.id)
                || self.paused.contains(&Owner::Process(machine.id))
                || machine.disk_faulty
                || machine.log_damaged
                || !machine.slow_syncs_us.is_empty()
                || !process.incoming_snapshots.is_empty()
                || process.stepper.is_installer_busy();
            if !is_affected {
                sound.push((process.id, process.node));
            }
        }
        sound
    }

    /// Returns whether the `healthy` nodes are a majority in every configuration of every group.
    fn has_majorities(&self, state: &ClusterState, healthy: &BTreeMap<NodeId, MachineId>) -> bool {
        // Examining the groups is slow, and most samples find either all or no nodes healthy.
        if state.members.keys().all(|node| healthy.contains_key(node)) {
            return true;
        }
        if healthy.is_empty() {
            return false;
        }

        state.groups().flat_map(|group| self.voter_sets(group, state)).all(|voters| {
            let count = voters.iter().filter(|(_, node)| healthy.contains_key(node)).count();
            voters.is_empty() || count * 2 > voters.len()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn promise_needs_an_unbroken_series_of_samples_that_outlasts_the_span() {
        let machine_id = MachineId(0);
        let mut availability = Availability::default();
        for now_us in [10, 20, 30, 40, 50, 60] {
            let bound = if now_us == 40 { Vec::new() } else { vec![machine_id] };
            availability.add_sample(now_us, bound);
        }

        let spans_us = [10..29, 50..55, 5..15, 25..30, 25..55];
        let promised = spans_us.map(|span_us| availability.is_promised(machine_id, &span_us));
        assert_eq!(promised, [true, true, false, false, false]);
        assert!(!availability.is_promised(MachineId(1), &(10..29)));
    }
}
