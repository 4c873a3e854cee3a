//! Upgrades a cluster from the last release while faults are injected.
//!
//! A node of the last release runs the current code, but reports that release's feature level. This
//! module checks or reproduces whatever else the release would do differently.

use bytes::Bytes;
use flin_data::envelope::Envelope;
use flin_data::operation::{DatabaseWrite, Write};
use flin_fakes::Crash;
use flin_meta::{Change, ClusterState};
use flin_storage::engine::{Edit, Engine, WriteBatch};
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::GroupId;
use flin_storage::log::{Entry, EntryKind};

use crate::event::Event;
use crate::ids::MachineId;
use crate::prng::Prng;
use crate::simulator::Simulator;

/// The newest feature level that the last release supports.
pub const LAST_RELEASE: FeatureLevel = FeatureLevel::OLDEST_SERVED;

/// The range of times that a node is down while another version is installed.
const DOWNTIME_US: (u64, u64) = (20_000, 800_000);
/// The maximum time between the request to finalize and a downgrade that races with it.
const LATE_DOWNGRADE_US: u64 = 500_000;
/// The percentage of a disk's new marks that are followed by an extra fault.
const MARK_FAULT_PERCENT: u64 = 30;

/// An administrator's action during an upgrade.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpgradeStep {
    /// Restarts a machine's node with the current version.
    Upgrade(MachineId),
    /// Restarts a machine's node with the last release, unless that release rejects the disk.
    Downgrade(MachineId),
    /// Tells the operator to raise the feature level once all members run the current version.
    Finalize,
}

/// Returns the steps that upgrade a cluster at `level`, with their times. The steps start after
/// 10% of `duration_us`, and the upgrade is finalized after about 70%.
pub(crate) fn plan_steps(
    prng: &mut Prng,
    level: FeatureLevel,
    machines: u8,
    duration_us: u64,
) -> Vec<(u64, UpgradeStep)> {
    let mut order: Vec<_> = (0..machines).map(MachineId).collect();
    prng.shuffle(&mut order);
    let start_us = duration_us / 10;
    let finalize_us = 7 * duration_us / 10;

    // A full stop lets the nodes raise an old cluster while all of them support the newest level.
    // The last release does not serve below level 3, so such a cluster has no rolling upgrade.
    let mut steps = Vec::new();
    if level < FeatureLevel::THIRD || (level < LAST_RELEASE && prng.percent(50)) {
        steps.extend(order.iter().map(|machine_id| (start_us, UpgradeStep::Upgrade(*machine_id))));
    } else {
        // Half of the administrators roll back their first attempt.
        let rolled_back = if prng.percent(50) { prng.range(1, machines.into()) } else { 0 };
        let first_attempt = order[..rolled_back as usize].iter().copied();
        let mut restarts: Vec<_> = first_attempt.clone().map(UpgradeStep::Upgrade).collect();
        restarts.extend(first_attempt.rev().map(UpgradeStep::Downgrade));
        restarts.extend(order.iter().copied().map(UpgradeStep::Upgrade));

        let interval_us = (finalize_us - start_us) / restarts.len() as u64;
        steps.extend((0..).map(|number| start_us + number * interval_us).zip(restarts));
    }
    steps.push((finalize_us, UpgradeStep::Finalize));

    // Either a late downgrade delays the finalization, or the disk is already marked.
    if prng.percent(50) {
        let at_us = finalize_us + prng.below(LATE_DOWNGRADE_US);
        steps.push((at_us, UpgradeStep::Downgrade(order[0])));
        steps.push((at_us + duration_us / 10, UpgradeStep::Upgrade(order[0])));
    }
    steps
}

impl Simulator {
    /// Performs a step of the upgrade, unless healing has already completed the upgrade.
    pub(crate) fn run_upgrade_step(&mut self, step: UpgradeStep) {
        if self.healed {
            return;
        }

        // The versions differ only until the last step, so the final comparison would be too late.
        self.compare_replicas();
        match step {
            UpgradeStep::Upgrade(machine_id) => self.install(machine_id, FeatureLevel::NEWEST),
            UpgradeStep::Downgrade(machine_id) => self.install(machine_id, LAST_RELEASE),
            UpgradeStep::Finalize => {
                self.log("the upgrade may be finalized");
                self.control_plane.allow_finalization();
            }
        }
    }

    /// Installs the version whose newest level is `version`, and restarts the machine's node.
    fn install(&mut self, machine_id: MachineId, version: FeatureLevel) {
        let machine = self.machines.get_mut(&machine_id).expect("the machine is in the plan");
        if machine.feature_level == version {
            return;
        }
        if machine.format > version {
            return self.log(format!("machine {}: the last release rejects it", machine_id.0));
        }

        machine.feature_level = version;
        self.invariants.counts.downgrades += u64::from(version == LAST_RELEASE);
        self.log(format!("machine {} gets the version of level {version}", machine_id.0));
        if self.process_on(machine_id).is_some() {
            self.crash(machine_id, Crash::Kill);
            let after_us = self.prng.range(DOWNTIME_US.0, DOWNTIME_US.1);
            self.schedule(after_us, Event::Restart(machine_id));
        }
    }

    /// Marks a machine's disk with a level to which the cluster is about to be raised.
    pub(crate) fn mark_disk(&mut self, machine_id: MachineId, level: FeatureLevel) {
        let machine = self.machines.get_mut(&machine_id).expect("the machine is in the plan");
        if machine.format >= level {
            return;
        }

        machine.format = level;
        if !self.faults.is_empty() && self.prng.percent(MARK_FAULT_PERCENT) {
            self.schedule_extra_fault(machine_id);
        }
    }
}

/// Returns the feature level that a node needs in order to read a committed entry. A node that does
/// not support the level stops at that entry.
pub(crate) fn required_feature_level(group: GroupId, entry: &Entry) -> FeatureLevel {
    match entry.kind {
        EntryKind::Command if entry.data.is_empty() => FeatureLevel::FIRST,
        EntryKind::Command if group == GroupId::META => {
            Change::decode(&entry.data).map_or(FeatureLevel::FIRST, |change| change.feature_level())
        }
        EntryKind::Command => Envelope::level_of(&entry.data).max(level_of_writes(entry)),
        EntryKind::Configuration => FeatureLevel::FIRST,
    }
}

/// Returns the feature level that a node needs in order to decode and apply an entry's writes.
fn level_of_writes(entry: &Entry) -> FeatureLevel {
    let Ok(envelope) = Envelope::decode(entry.data.clone()) else { return FeatureLevel::FIRST };
    let writes = envelope.sections.iter().flat_map(|section| section.writes().unwrap_or_default());
    let levels = writes.map(|write| match write {
        // This is the only level 4 write that a leader may log before it has learned that the
        // cluster is at level 4.
        Write::Database(DatabaseWrite::ResetTime { .. }) => FeatureLevel::FOURTH,
        _ => write.required_level(),
    });
    levels.max().unwrap_or(FeatureLevel::FIRST)
}

/// Rewrites the cluster state the way the last release stores it, dropping every field that the
/// release does not recognize.
pub(crate) fn drop_new_fields(engine: &dyn Engine) {
    if let Ok(Some(known)) = ClusterState::load(engine) {
        let key = ClusterState::key();
        let value = Bytes::from(known.to_json());
        let batch = WriteBatch { edits: vec![Edit::Put { key, value }] };
        // If the engine is failing, its state is compared as is.
        let _ = engine.write(batch);
    }
}
