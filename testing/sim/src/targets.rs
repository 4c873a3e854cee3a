//! Selects the machines that faults are injected into.

use std::collections::BTreeSet;

use flin_meta::ClusterState;
use flin_storage::ids::{GroupId, NodeId, ReplicaId};

use crate::fault::Role;
use crate::ids::MachineId;
use crate::machine::Machine;
use crate::simulator::Simulator;

impl Simulator {
    /// Picks a machine whose node has `role`. If there is none and `or_any` is set, picks any
    /// running node and counts it as a follower.
    pub(crate) fn target(
        &self,
        role: Role,
        choice: u64,
        or_any: bool,
    ) -> Option<(MachineId, Role)> {
        let mut candidates: Vec<MachineId> = match role {
            Role::MetaLeader => self.leader_of(GroupId::META).into_iter().collect(),
            Role::Leader => {
                self.data_groups().into_iter().filter_map(|group| self.leader_of(group)).collect()
            }
            Role::Follower => self.followers(),
            Role::Learner => self.learners(),
        };
        candidates.sort_unstable();
        candidates.dedup();

        let pick = |machine_ids: &[MachineId]| {
            let at = usize::try_from(choice % machine_ids.len().max(1) as u64).unwrap_or(0);
            machine_ids.get(at).copied()
        };
        if let Some(machine_id) = pick(&candidates) {
            return Some((machine_id, role));
        }

        let running: Vec<MachineId> =
            self.running_processes().map(|process| process.machine).collect();
        pick(&running).filter(|_| or_any).map(|machine_id| (machine_id, Role::Follower))
    }

    /// Returns the machine whose clock should jump far ahead, if it leads a partition or `or_any`
    /// is set.
    ///
    /// The first jump picks a leader. Later jumps hit the same machine, because a majority of the
    /// clocks must stay correct.
    pub(crate) fn far_jump_target(&self, choice: u64, or_any: bool) -> Option<(MachineId, Role)> {
        let Some(machine_id) = self.jumping_machine else {
            return self.target(Role::Leader, choice, or_any);
        };
        if self.machines[&machine_id].clock.is_ahead() {
            return None;
        }
        let mut groups = self.data_groups().into_iter();
        match groups.any(|group| self.leader_of(group) == Some(machine_id)) {
            true => Some((machine_id, Role::Leader)),
            false => or_any.then_some((machine_id, Role::Follower)),
        }
    }

    /// Returns the roles that at least one node has.
    pub(crate) fn roles(&self) -> BTreeSet<Role> {
        Role::ALL.into_iter().filter(|role| self.target(*role, 0, false).is_some()).collect()
    }

    /// Returns the Raft groups that own partitions.
    pub(crate) fn data_groups(&self) -> Vec<GroupId> {
        self.newest_state().map(|state| state.data_groups().collect()).unwrap_or_default()
    }

    fn followers(&self) -> Vec<MachineId> {
        let follows = |(machine_id, machine): (&MachineId, &Machine)| {
            let stepper = &machine.process.as_ref()?.stepper;
            stepper.replicas().any(|(_, _, _, leads)| !leads).then_some(*machine_id)
        };
        self.machines.iter().filter_map(follows).collect()
    }

    /// Returns the machines with a replica that its Raft group's leader considers a learner.
    fn learners(&self) -> Vec<MachineId> {
        let learns = |machine_id: &MachineId| {
            let process = self.machines[machine_id].process.as_ref()?;
            let learner = process.stepper.replicas().any(|(group, replica, _, _)| {
                let leader = self.leader_of(group).and_then(|l| self.machines[&l].process.as_ref());
                let known = leader.and_then(|leader| leader.stepper.configuration(group));
                known.is_some_and(|configuration| configuration.learners.contains(&replica))
            });
            learner.then_some(*machine_id)
        };
        self.machines.keys().filter_map(learns).collect()
    }

    /// Returns whether every Raft group would keep a majority of voters with intact disks if
    /// `machine_id` lost its disk. This must hold in every configuration that a replica knows or
    /// that a move leads to.
    pub(crate) fn can_lose_disk(&self, machine_id: MachineId) -> bool {
        let Some(state) = self.newest_state() else { return false };
        let is_intact = |node: NodeId| {
            let machine = self.machine_of(node).filter(|other| *other != machine_id);
            machine.is_some_and(|machine| self.machines[&machine].is_intact())
        };
        let has_majority = |voters: &[(ReplicaId, NodeId)]| {
            let left = voters.iter().filter(|(_, node)| is_intact(*node)).count();
            voters.is_empty() || left * 2 > voters.len()
        };
        self.machines[&machine_id].identity.is_some()
            && state.groups().all(|group| {
                self.voter_sets(group, &state).iter().all(|voters| has_majority(voters))
            })
    }

    /// Returns the voter sets in which a Raft group needs a majority, now or after a move.
    pub(crate) fn voter_sets(
        &self,
        group: GroupId,
        state: &ClusterState,
    ) -> Vec<Vec<(ReplicaId, NodeId)>> {
        let mut voter_sets = Vec::new();
        for machine in self.machines.values() {
            let process = machine.process.as_ref();
            let known = process.and_then(|process| process.stepper.configuration(group));
            let Some(known) = known else { continue };
            let named = |voters: &BTreeSet<ReplicaId>| {
                let node = |replica: &ReplicaId| Some((*replica, *known.nodes.get(replica)?));
                voters.iter().filter_map(node).collect()
            };
            voter_sets.push(named(&known.voters));
            voter_sets.push(named(&known.voters_outgoing));
        }

        let placed = state.replicas_of(group).iter().map(|p| (p.replica, p.node));
        let placed: Vec<_> = placed.collect();
        if let Some(job) = state.jobs.get(&group) {
            let removed = job.remove.map(|placement| placement.replica);
            let added = job.add.map(|placement| (placement.replica, placement.node));
            let kept = placed.iter().copied().filter(|(replica, _)| Some(*replica) != removed);
            voter_sets.push(kept.chain(added).collect());
        }
        voter_sets.push(placed);
        voter_sets
    }
}
