//! Checks that the cluster has converged after all faults have ended.

use std::collections::{BTreeMap, BTreeSet};

use flin_data::database::Database;
use flin_data::keys::{
    EngineKey, GroupState, PartitionState, PartitionVersion, Space, group_range, partition_range,
    space_range,
};
use flin_groups::membership::rebalance::balancer_input;
use flin_meta::{BalancerInput, ClusterState, MemberState, plan_moves};
use flin_storage::engine::{KeyRange, Reader};
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{GroupId, LogIndex, NodeId, PartitionId};
use flin_storage::membership::Configuration;

use crate::ids::MachineId;
use crate::older_version::drop_new_fields;
use crate::simulator::Simulator;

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

        // The balancer must have nothing left to do.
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

    /// Describes any leftover data: a replica of a dissolved Raft group, or a partition's rows on a
    /// node that does not host the partition.
    fn garbage(&self, state: &ClusterState) -> Option<String> {
        self.machines.values().filter_map(|machine| machine.process.as_ref()).find_map(|process| {
            let dissolved =
                process.stepper.replicas().find(|(group, ..)| state.is_dissolved(*group));
            let ownership = process.stepper.ownership();
            let is_left = |partition: &PartitionId| {
                !ownership.values().any(|owned| owned.lists(*partition))
                    && matches!(PartitionState::load(&*process.engine, *partition), Ok(Some(_)))
            };
            let left =
                self.partitions().find(is_left).map(|partition| format!("partition {partition}"));
            let left = left.or(dissolved.map(|(group, ..)| format!("group {group}")))?;
            Some(format!("node {} still has {left}", process.node))
        })
    }

    fn partitions(&self) -> impl Iterator<Item = PartitionId> + use<> {
        (0..self.genesis.partitions).map(PartitionId)
    }

    /// Describes anything that transactions have left behind in a replica: locks, intents and, if
    /// `outcomes` is set, recorded outcomes.
    pub(crate) fn transaction_leftover(&self, outcomes: bool) -> Option<String> {
        let mut processes = self.machines.values().filter_map(|machine| machine.process.as_ref());
        processes.find_map(|process| {
            self.partitions().find_map(|partition| {
                let table = PartitionState::load(&*process.engine, partition).ok()??.transactions;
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
            applied.insert(stored.applied);
        }

        (applied.len() > 1)
            .then(|| format!("the replicas of group {group} have applied up to {applied:?}"))
    }

    /// Checks that replicas of a Raft group or partition have identical state if they are at the
    /// same index. This must hold at all times.
    pub(crate) fn compare_replicas(&mut self) {
        let mut states = BTreeMap::<(GroupId, LogIndex), (MachineId, u32)>::new();
        let mut partitions = BTreeMap::<(PartitionId, PartitionVersion), (MachineId, u32)>::new();
        let mut violations = Vec::new();

        for (machine_id, machine) in &self.machines {
            let Some(process) = &machine.process else { continue };
            if machine.feature_level < FeatureLevel::NEWEST {
                drop_new_fields(&*process.engine);
            }

            // Skip the partitions whose data was discarded to make way for a snapshot, because only
            // their state records remain.
            let mut discarded = GroupState::load_separate(&*process.engine).unwrap_or_default();
            discarded.retain(|(_, state)| state.needed_snapshot.is_some());
            let has_data = |partition: &PartitionId| {
                discarded.iter().all(|(_, state)| !state.ownership.partitions.contains(partition))
            };
            for partition in self.partitions().filter(has_data) {
                let Ok(Some(state)) = PartitionState::load(&*process.engine, partition) else {
                    continue;
                };
                let hash = fingerprint(&*process.engine, partition_range(partition));
                let first =
                    *partitions.entry((partition, state.version())).or_insert((*machine_id, hash));
                if first.1 != hash {
                    violations.push(format!(
                        "partition {partition} at index {}: the states on \
                        machines {} and {} differ",
                        state.applied, first.0.0, machine_id.0
                    ));
                }
            }

            for (group, ..) in process.stepper.replicas() {
                let Ok(Some(state)) = GroupState::load(&*process.engine, group) else { continue };
                if state.applied == LogIndex(0) || state.needed_snapshot.is_some() {
                    continue;
                }
                let hash = fingerprint(&*process.engine, group_range(group));
                let first = *states.entry((group, state.applied)).or_insert((*machine_id, hash));
                if first.1 != hash {
                    violations.push(format!(
                        "group {group} at index {}: the states on machines {} and {} differ",
                        state.applied, first.0.0, machine_id.0
                    ));
                }
            }
        }

        violations.into_iter().for_each(|violation| self.invariants.report_violation(violation));
    }
}

fn has_intents(engine: &dyn Reader, partition: PartitionId) -> bool {
    let (from, to) = space_range(partition, Space::Intent);
    let mut found = false;
    let read = engine.scan(&from, &to, &mut |_, _| {
        found = true;
        std::ops::ControlFlow::Break(())
    });
    read.expect("a memory engine can be read");
    found
}

fn has_staging_key(engine: &dyn Reader, partition: PartitionId) -> bool {
    let (from, to) = space_range(partition, Space::Data);
    let mut found = false;
    let read = engine.scan(&from, &to, &mut |row, _| {
        found |= matches!(
            EngineKey::parse(row),
            Some((_, EngineKey::Data(key))) if Database::is_staging_key(key)
        );
        std::ops::ControlFlow::Continue(())
    });
    read.expect("a memory engine can be read");
    found
}

/// Returns a hash of the rows in a key range.
fn fingerprint(engine: &dyn Reader, (from, to): KeyRange) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    let read = engine.scan(&from, &to, &mut |key, value| {
        hasher.update(&(key.len() as u64).to_le_bytes());
        hasher.update(key);
        hasher.update(&(value.len() as u64).to_le_bytes());
        hasher.update(value);
        std::ops::ControlFlow::Continue(())
    });
    read.expect("a memory engine can be read");
    hasher.finalize()
}
