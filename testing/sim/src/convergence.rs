//! Checks that the cluster has converged after all faults have ended.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use flin_data::database::Database;
use flin_data::keys::{
    EngineKey, GroupState, PartitionState, PartitionVersion, Space, group_range, partition_range,
    space_range,
};
use flin_groups::membership::rebalance::balancer_input;
use flin_meta::{BalancerInput, ClusterState, MemberState, plan_moves};
use flin_storage::engine::{EngineError, KeyRange, Reader};
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{GroupId, LogIndex, NodeId, PartitionId};
use flin_storage::membership::Configuration;

use crate::ids::MachineId;
use crate::machine::Process;
use crate::simulator::Simulator;
use crate::upgrade::drop_new_fields;

/// Healing ends the faults of every engine, so a failed read is a corrupt record.
const READABLE: &str = "the records in a healed engine can be read";

impl Simulator {
    /// Returns the reason that the cluster has not converged yet, or `None` once it has.
    ///
    /// The cluster has converged when it has exactly the desired members, no replica is moving or
    /// needs to move, and every Raft group has a leader and exactly the replicas in its placement,
    /// all at the same index.
    pub(crate) fn convergence_error(&self) -> Option<String> {
        let Some(state) = self.newest_state() else {
            return Some("no node knows the meta state".into());
        };
        if let Some(group) = state.groups().find(|group| self.leader_of(*group).is_none()) {
            return Some(format!("group {group} has no leader\n{}", self.replica_views(group)));
        }
        if let Some((group, job)) = state.jobs.first_key_value() {
            let views = self.replica_views(*group);
            return Some(format!("group {group} still has a job: {job:?}\n{views}"));
        }
        if state.feature_level < FeatureLevel::NEWEST {
            return Some(format!("the feature level is still {}", state.feature_level));
        }
        if let Some(error) = self.membership_error(&state) {
            return Some(error);
        }

        // The balancer must have nothing left to do, even if it considers every member to be up.
        let leader =
            self.leader_of(GroupId::META).and_then(|machine_id| self.machines.get(&machine_id));
        let Some(process) = leader.and_then(|machine| machine.process.as_ref()) else {
            return Some("the meta group's leader does not run".into());
        };
        let plan = plan_moves(
            &state,
            &BalancerInput {
                down: BTreeSet::new(),
                ..balancer_input(&process.cluster_view, &state, 0)
            },
        );
        if !plan.moves.is_empty() {
            return Some(format!("{} replicas have to be moved", plan.moves.len()));
        }
        if plan.handovers_left > 0 {
            let views = state
                .handovers
                .values()
                .flat_map(|handover| [handover.source, handover.target])
                .map(|group| self.replica_views(group));
            return Some(format!(
                "{} handovers are left: {:?}\n{}",
                plan.handovers_left,
                state.handovers,
                views.into_iter().collect::<Vec<_>>().join("\n")
            ));
        }

        state
            .groups()
            .find_map(|group| self.replica_mismatch(group, &state))
            .or_else(|| self.garbage(&state))
    }

    /// Describes any leftover data: a running replica of a dissolved Raft group, or a partition's
    /// rows on a node where no running replica serves the partition.
    ///
    /// A retired replica may keep its log and its group's record, because a backup may hold them.
    fn garbage(&self, state: &ClusterState) -> Option<String> {
        for process in self.machines.values().filter_map(|machine| machine.process.as_ref()) {
            let node = process.node;
            let ownership = process.stepper.ownership();
            let mut served = BTreeSet::<PartitionId>::new();
            for (group, ..) in process.stepper.replicas() {
                if state.is_dissolved(group) {
                    return Some(format!("node {node} still has group {group}"));
                }
                served.extend(ownership.get(&group).iter().flat_map(|owned| &owned.partitions));
            }

            for partition in self.partitions().filter(|partition| !served.contains(partition)) {
                let (from, to) = partition_range(partition);
                if process.engine.has_any(&from, &to).expect(READABLE) {
                    return Some(format!("node {node} still has partition {partition}"));
                }
            }
        }
        None
    }

    fn partitions(&self) -> impl Iterator<Item = PartitionId> + use<> {
        (0..self.genesis.partitions).map(PartitionId)
    }

    /// Describes anything that transactions have left behind in a replica: locks, intents and, if
    /// `outcomes` is set, recorded outcomes. Outcomes are retained for longer than most runs last,
    /// so only the runs that wait for that long check them.
    pub(crate) fn transaction_leftover(&self, outcomes: bool) -> Option<String> {
        let mut processes = self.machines.values().filter_map(|machine| machine.process.as_ref());
        processes.find_map(|process| {
            self.partitions().find_map(|partition| {
                let record = PartitionState::load(&*process.engine, partition).expect(READABLE)?;
                let table = record.transactions;
                let is_left = table.has_locks()
                    || (outcomes && !table.entries.is_empty())
                    || has_intents(&*process.engine, partition)
                    || has_staging_key(&*process.engine, partition);
                is_left.then(|| {
                    format!("partition {partition} still has transactions or their rows: {table:?}")
                })
            })
        })
    }

    /// Describes a Raft group as each of its replicas sees it, with one line per replica.
    fn replica_views(&self, group: GroupId) -> String {
        let views = self.machines.iter().filter_map(|(machine_id, machine)| {
            let process = machine.process.as_ref()?;
            let (_, replica, term, leads) =
                process.stepper.replicas().find(|(hosted, ..)| *hosted == group)?;
            let known = process.stepper.configuration(group)?;
            let known = format!(
                "voters {:?} outgoing {:?} learners {:?}",
                known.voters, known.voters_outgoing, known.learners
            );
            let reported = process.cluster_view.leadership(group);

            Some(format!(
                "  machine {} node {} replica {replica} term {term} leads {leads}: {known}; \
                 {reported:?}; {:?}; {}",
                machine_id.0,
                process.node,
                process.stepper.ownership().get(&group),
                process.stepper.describe(group)
            ))
        });
        views.collect::<Vec<_>>().join("\n")
    }

    fn membership_error(&self, state: &ClusterState) -> Option<String> {
        let machine_of = |node: &NodeId| {
            let machine_id = self.machine_of(*node)?;
            self.machines[&machine_id].process.as_ref().map(|_| machine_id)
        };

        for (node, member) in &state.members {
            if member.state != MemberState::Serving {
                return Some(format!("node {node} is {:?}", member.state));
            }
            if machine_of(node).is_none() {
                return Some(format!("node {node} does not run"));
            }
        }

        let members: BTreeSet<MachineId> = state.members.keys().filter_map(machine_of).collect();
        let desired = self.control_plane.desired_members();
        (members != desired).then(|| format!("members are {members:?}, desired are {desired:?}"))
    }

    /// Describes how a Raft group's replicas differ from its placement or from each other, if they
    /// do.
    fn replica_mismatch(&self, group: GroupId, state: &ClusterState) -> Option<String> {
        let placed = Configuration::from_voters(
            state.replicas_of(group).iter().map(|placed| (placed.replica, placed.node)),
        );
        if placed.voters.len() != usize::from(state.replication_factor) {
            return Some(format!("group {group} has {} replicas", placed.voters.len()));
        }

        let mut applied = BTreeSet::<LogIndex>::new();
        for (machine_id, machine) in &self.machines {
            // `membership_error` has already checked that every member is running.
            let Some(process) = &machine.process else { continue };
            let hosts = process.stepper.replicas().any(|(hosted, ..)| hosted == group);
            let belongs = placed.replica_on(process.node).is_some();
            if hosts != belongs {
                let has = if hosts { "still has" } else { "lacks" };
                let views = self.replica_views(group);
                return Some(format!(
                    "machine {} {has} a replica of group {group}\n{views}",
                    machine_id.0
                ));
            }
            if !hosts {
                continue;
            }

            if process.stepper.configuration(group) != Some(&placed) {
                let views = self.replica_views(group);
                return Some(format!(
                    "the configuration of group {group} on machine {} differs from its placement \
                     {placed:?}\n{views}",
                    machine_id.0
                ));
            }

            let stored = match GroupState::load(&*process.engine, group) {
                Ok(Some(stored)) => stored,
                found => {
                    return Some(format!(
                        "the state of group {group} on machine {} is {found:?}",
                        machine_id.0
                    ));
                }
            };
            if stored.ownership.partitions != *state.partitions_of(group)
                || stored.ownership.frozen.is_some()
            {
                return Some(format!(
                    "group {group} has {:?} on machine {}",
                    stored.ownership, machine_id.0
                ));
            }
            if stored.needed_snapshot.is_some() {
                return Some(format!("group {group} needs a snapshot on machine {}", machine_id.0));
            }
            applied.insert(stored.applied);
        }

        (applied.len() > 1)
            .then(|| format!("the replicas of group {group} have applied up to {applied:?}"))
    }

    /// Checks that replicas of a Raft group or partition have identical state if they are at the
    /// same index. This must hold at all times, and in a converged cluster it covers every replica.
    pub(crate) fn compare_replicas(&mut self) {
        let mut first_seen = BTreeMap::new();
        for (machine_id, machine) in &self.machines {
            // A stopped node's engine may be in a state that only its next start repairs.
            let Some(process) = &machine.process else { continue };
            if machine.feature_level < FeatureLevel::NEWEST {
                drop_new_fields(&*process.engine);
            }

            let fingerprints = match self.fingerprints(process) {
                Ok(fingerprints) => fingerprints,
                // An injected fault makes all of the engine's reads fail.
                Err(_) if machine.disk_faulty && !self.healed => continue,
                Err(error) => {
                    let violation = format!("machine {} is unreadable: {error}", machine_id.0);
                    return self.invariants.report_violation(violation);
                }
            };

            for (subject, hash) in fingerprints {
                let (first, first_hash) = *first_seen.entry(subject).or_insert((*machine_id, hash));
                if first_hash != hash {
                    self.invariants.report_violation(format!(
                        "{subject}: the states on machines {} and {} differ",
                        first.0, machine_id.0
                    ));
                }
            }
        }
    }

    /// Returns a hash of each partition in a node's engine, whether or not a replica owns it, and
    /// of each running replica.
    fn fingerprints(&self, process: &Process) -> Result<Vec<(Subject, u32)>, EngineError> {
        let engine = &*process.engine;

        // Skip the partitions whose data was discarded to make way for a snapshot, because only
        // their state records remain. A cluster with such a replica has not converged.
        let mut discarded = BTreeSet::new();
        for (_, state) in GroupState::load_separate(engine)? {
            if state.needed_snapshot.is_some() {
                discarded.extend(state.ownership.partitions);
            }
        }

        let mut fingerprints = Vec::new();
        for partition in self.partitions().filter(|partition| !discarded.contains(partition)) {
            // Rows without a record are waiting to be reclaimed, which `garbage` checks.
            let Some(state) = PartitionState::load(engine, partition)? else { continue };
            let hash = fingerprint(engine, [partition_range(partition)])?;
            fingerprints.push((Subject::Partition(partition, state.version()), hash));
        }

        for (group, ..) in process.stepper.replicas() {
            // A replica that is waiting for a snapshot has no state to compare.
            let Some(state) = GroupState::load(engine, group)? else { continue };
            if state.applied == LogIndex(0) || state.needed_snapshot.is_some() {
                continue;
            }

            // Include the partitions, whose versions could otherwise differ unnoticed.
            let partitions = state.ownership.partitions.iter().copied().map(partition_range);
            let hash = fingerprint(engine, partitions.chain([group_range(group)]))?;
            fingerprints.push((Subject::Group(group, state.applied), hash));
        }
        Ok(fingerprints)
    }
}

/// A state that must be identical on every node that has it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Partition(PartitionId, PartitionVersion),
    Group(GroupId, LogIndex),
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Subject::Partition(id, version) => write!(f, "partition {id} at {version:?}"),
            Subject::Group(id, index) => write!(f, "group {id} at index {index}"),
        }
    }
}

fn has_intents(engine: &dyn Reader, partition: PartitionId) -> bool {
    let (from, to) = space_range(partition, Space::Intent);
    engine.has_any(&from, &to).expect(READABLE)
}

fn has_staging_key(engine: &dyn Reader, partition: PartitionId) -> bool {
    let (from, to) = space_range(partition, Space::Data);
    let mut found = false;
    let read = engine.scan(&from, &to, &mut |row, _| {
        found |= matches!(
            EngineKey::parse(row),
            Some((_, EngineKey::Data(key)))
                if Database::is_temporary_key(key) && !Database::is_receipt_key(key)
        );
        std::ops::ControlFlow::Continue(())
    });
    read.expect(READABLE);
    found
}

/// Returns a hash of the rows in some key ranges.
fn fingerprint(
    engine: &dyn Reader,
    ranges: impl IntoIterator<Item = KeyRange>,
) -> Result<u32, EngineError> {
    let mut hasher = crc32fast::Hasher::new();
    for (from, to) in ranges {
        engine.scan(&from, &to, &mut |key, value| {
            hasher.update(&(key.len() as u64).to_le_bytes());
            hasher.update(key);
            hasher.update(&(value.len() as u64).to_le_bytes());
            hasher.update(value);
            std::ops::ControlFlow::Continue(())
        })?;
    }
    Ok(hasher.finalize())
}
