//! Looks up groups, replicas and members in the cluster state.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;

use flin_storage::mutant::{Bug, is_active};

use crate::groups::{DataGroup, FIRST_POST_GENESIS_GROUP, NO_GROUP, Origin};
use crate::workload::Peak;
use crate::{ClusterState, Handover, MemberState, MoveJob, Placement, Position};
use flin_data::partitioner::Partitioner;
use flin_storage::ids::{FeatureLevel, GroupId, HandoverId, NodeId, PartitionId, ReplicaId};
use flin_storage::membership::Configuration;

/// The reason why a node has stopped being a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovalReason {
    /// The node was removed. The cluster has all the data that the node stored, so the node's data
    /// can be deleted.
    Removed,
    /// Another node took over its name, and the cluster has not replaced all of its replicas yet.
    Replaced,
}

/// The initial state of a group's first replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialReplicaState {
    /// The initial configuration, in which all of these replicas are voters.
    pub configuration: Configuration,
    /// The partitions that the group owned when it was created. Empty for the target of a split.
    pub partitions: BTreeSet<PartitionId>,
}

impl ClusterState {
    /// Returns whether the features of `level` may be used. If so, every running node can read
    /// their formats, because a node that cannot read them does not start.
    pub fn allows(&self, level: FeatureLevel) -> bool {
        self.feature_level >= level || is_active(Bug::IgnoreFeatureLevel)
    }

    /// Replaces references such as `node 2` in a message with the member's name, because users know
    /// pod names rather than ids.
    ///
    /// This operates on text because the reason for a rejected change is sent between nodes as
    /// text.
    pub fn with_node_names(&self, message: &str) -> String {
        let mut parts = message.split("node ");
        let mut named = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let digits = part.bytes().take_while(u8::is_ascii_digit).count();
            let (id, rest) = part.split_at(digits);
            let member = id.parse().ok().and_then(|id| self.members.get(&NodeId(id)));
            match member {
                Some(member) => named.extend([member.name.as_str(), rest]),
                None => named.extend(["node ", part]),
            }
        }
        named
    }

    /// Returns why `node` has stopped being a member, or `None` if it is still a member or joined
    /// after this state.
    pub fn removal_reason(&self, node: NodeId) -> Option<RemovalReason> {
        match self.members.get(&node) {
            None => (self.next_node_id > node).then_some(RemovalReason::Removed),
            Some(member) if member.state != MemberState::Replaced => None,
            Some(_) if self.holds(node) == 0 => Some(RemovalReason::Removed),
            Some(_) => Some(RemovalReason::Replaced),
        }
    }

    /// Returns all groups in id order, starting with the meta group.
    pub fn groups(&self) -> impl Iterator<Item = GroupId> + Clone + '_ {
        iter::once(GroupId::META).chain(self.data_groups())
    }

    /// Returns all groups except the meta group, in id order.
    pub fn data_groups(&self) -> impl Iterator<Item = GroupId> + Clone + '_ {
        self.placement.ids()
    }

    /// Returns a group's replicas as of its last finished move, or an empty slice if the group does
    /// not exist.
    pub fn replicas_of(&self, group: GroupId) -> &[Placement] {
        match group {
            GroupId::META => &self.meta,
            _ => self.placement.get(group).map_or(&[], |group| &group.replicas),
        }
    }

    /// Returns the nodes that host the replicas in [`ClusterState::replicas_of`].
    pub fn nodes_of(&self, group: GroupId) -> BTreeSet<NodeId> {
        self.replicas_of(group).iter().map(|placement| placement.node).collect()
    }

    /// Returns the group that owns a partition as of the last finished handover, in constant time.
    /// For a partition that does not exist, returns an id that no group has.
    pub fn group_of(&self, partition: PartitionId) -> GroupId {
        self.placement.owner(partition).unwrap_or(NO_GROUP)
    }

    /// Returns a group's partitions as of its last finished handover. The set is empty for the meta
    /// group and for a group that does not exist.
    pub fn partitions_of(&self, group: GroupId) -> &BTreeSet<PartitionId> {
        static NONE: BTreeSet<PartitionId> = BTreeSet::new();
        self.placement.get(group).map_or(&NONE, DataGroup::partitions)
    }

    /// Returns whether a group existed at some point up to this revision but has been dissolved.
    pub fn is_dissolved(&self, group: GroupId) -> bool {
        let was_assigned = (1..=self.partitions).contains(&group.0)
            || (FIRST_POST_GENESIS_GROUP..self.next_group_id).contains(&group);
        was_assigned && self.placement.get(group).is_none()
    }

    /// Returns the most recent finished handover in which a group received partitions, or 0 if
    /// there is none.
    pub fn last_received_handover(&self, group: GroupId) -> HandoverId {
        self.placement.get(group).map_or(HandoverId(0), |group| group.taken)
    }

    /// Returns the open handover that has `group` as its source or target, if any.
    pub fn handover_of(&self, group: GroupId) -> Option<(HandoverId, &Handover)> {
        let mut open = self.handovers.iter().map(|(id, handover)| (*id, handover));
        open.find(|(_, handover)| handover.source == group || handover.target == group)
    }

    /// Returns whether an open handover is a merge, meaning that its target already owns
    /// partitions. Otherwise, the handover is a split.
    pub fn is_merge(&self, handover: &Handover) -> bool {
        !self.partitions_of(handover.target).is_empty()
    }

    /// Returns whether a group is neither being moved nor taking part in a handover.
    pub(super) fn is_idle(&self, group: GroupId) -> bool {
        !self.jobs.contains_key(&group) && self.handover_of(group).is_none()
    }

    /// Returns how many more groups can be created.
    pub(super) fn group_ids_left(&self) -> usize {
        usize::from(NO_GROUP.0 - self.next_group_id.0)
    }

    /// Returns how many replicas one replica of `group` represents in user-facing counts. It counts
    /// once per partition, and at least once.
    pub(super) fn weight(&self, group: GroupId) -> usize {
        self.partitions_of(group).len().max(1)
    }

    /// Returns the relative load on the leader of `group`.
    pub(super) fn leader_weight(&self, group: GroupId) -> usize {
        self.workload.weight_of(self.partitions_of(group)).max(1)
    }

    /// Returns the largest shares of work and data that the placement assigns to any node.
    pub(super) fn peak(&self) -> Peak {
        let mut led = BTreeMap::new();
        let mut held = BTreeMap::new();
        for group in self.data_groups() {
            let partitions = self.partitions_of(group);
            *led.entry(self.preferred_leader(group)).or_default() +=
                self.workload.weight_of(partitions);
            for placed in self.replicas_of(group) {
                *held.entry(placed.node).or_default() += partitions.len();
            }
        }

        let percent = |part: Option<&usize>, all: usize| (part.unwrap_or(&0) * 100 + all / 2) / all;
        Peak {
            led_percent: percent(led.values().max(), led.values().sum::<usize>().max(1)),
            held_percent: percent(held.values().max(), self.partitions.into()),
        }
    }

    /// Returns whether the planner may keep tied partitions in a dedicated group. It may not if the
    /// number of groups is fixed, or if every node stores all data, in which case there is only one
    /// group.
    pub(super) fn groups_follow_workload(&self) -> bool {
        self.raft_groups.is_none() && self.serving().count() > usize::from(self.replication_factor)
    }

    /// Returns the partitioner that maps this cluster's keys to partitions.
    pub fn partitioner(&self) -> Partitioner {
        Partitioner::new(self.partitions).with_families(self.key_families.clone())
    }

    /// Returns whether the recorded placement of `group` was reported at a later log position than
    /// `as_of`. If so, a membership report from `as_of` is stale.
    pub fn is_overtaken(&self, group: GroupId, as_of: Position) -> bool {
        self.known.get(&group).is_some_and(|known| as_of < *known)
    }

    /// Returns the node that should lead `group`.
    pub fn preferred_leader(&self, group: GroupId) -> Option<NodeId> {
        self.replicas_of(group).first().map(|placement| placement.node)
    }

    /// Returns the replica that should lead `group`.
    pub fn preferred_replica(&self, group: GroupId) -> Option<ReplicaId> {
        self.replicas_of(group).first().map(|placement| placement.replica)
    }

    /// Returns a configuration whose voters are the group's replicas in the placement.
    pub fn first_configuration(&self, group: GroupId) -> Configuration {
        Configuration::from_voters(self.replicas_of(group).iter().map(|p| (p.replica, p.node)))
    }

    /// Returns the initial state for a new replica of `group`, provided that the replica is one of
    /// the group's first replicas and that the group still has exactly those replicas. A group from
    /// the genesis has no such state once it has taken part in a finished handover.
    ///
    /// If this returns `None`, the replica starts empty and without a vote, and waits for a
    /// snapshot from the group's leader.
    pub fn initial_replica_state(
        &self,
        group: GroupId,
        replica: ReplicaId,
    ) -> Option<InitialReplicaState> {
        let (first, partitions) = match self.placement.get(group).map(|group| &group.origin) {
            Some(Origin::Regrouped) => return None,
            Some(Origin::Created { replicas, partitions }) => (replicas.clone(), partitions),
            Some(Origin::Genesis) | None => match self.begun_anew.get(&group) {
                Some(alone) => ([*alone].into(), self.partitions_of(group)),
                None => (self.genesis_replicas(group), self.partitions_of(group)),
            },
        };

        let current: BTreeSet<_> = self.replicas_of(group).iter().map(|p| p.replica).collect();
        (current == first && first.contains(&replica)).then(|| InitialReplicaState {
            configuration: self.first_configuration(group),
            partitions: partitions.clone(),
        })
    }

    /// Returns the replica ids that the genesis assigned to `group`. The genesis assigns ids in
    /// group order, with the same number for each group.
    fn genesis_replicas(&self, group: GroupId) -> BTreeSet<ReplicaId> {
        let minted = self.first_later_replica.0.saturating_sub(1);
        let each = minted / (u64::from(self.partitions) + 1);
        let first = 1 + u64::from(group.0) * each;
        (first..first + each).map(ReplicaId).collect()
    }

    /// Returns the member that joined with `nonce`, if any.
    pub fn member_by_nonce(&self, nonce: &str) -> Option<NodeId> {
        let mut joined = self.members.iter().filter(|(_, member)| !member.nonce.is_empty());
        joined.find(|(_, member)| member.nonce == nonce).map(|(node, _)| *node)
    }

    /// Returns whether `node` is a serving member.
    pub fn serves(&self, node: NodeId) -> bool {
        self.members.get(&node).is_some_and(|member| member.state == MemberState::Serving)
    }

    /// Returns the members that are draining once `drain` has been added to them and `undo` has
    /// been taken out.
    pub fn draining_after(
        &self,
        drain: &BTreeSet<NodeId>,
        undo: &BTreeSet<NodeId>,
    ) -> BTreeSet<NodeId> {
        let draining = self.members.iter().filter(|(_, m)| m.state == MemberState::Draining);
        let kept = draining.map(|(node, _)| node).filter(|node| !undo.contains(node));
        kept.chain(drain).copied().collect()
    }

    /// Returns the serving members in id order.
    pub(super) fn serving(&self) -> impl Iterator<Item = NodeId> {
        self.members.keys().copied().filter(|node| self.serves(*node))
    }

    /// Returns the node that hosts a replica, if the replica is in its group's placement or running
    /// job.
    pub fn node_of(&self, group: GroupId, replica: ReplicaId) -> Option<NodeId> {
        self.placed_and_added_replicas(group)
            .find(|placement| placement.replica == replica)
            .map(|p| p.node)
    }

    /// Returns whether the replica is in the group's placement or running job.
    pub fn contains_replica(&self, group: GroupId, replica: ReplicaId) -> bool {
        self.node_of(group, replica).is_some()
    }

    /// Returns the number of partition replicas on a node, including the ones that are being added
    /// or removed. A replica of the meta group, or of a group without partitions, counts as one. A
    /// member can be removed once this is zero.
    pub fn holds(&self, node: NodeId) -> u32 {
        let held: usize = self.groups_on(node).map(|(group, _)| self.weight(group)).sum();
        u32::try_from(held).unwrap_or(u32::MAX)
    }

    /// Returns the groups that have a replica on `node`, in id order and starting with the meta
    /// group. This includes replicas that a running job is adding or removing.
    pub fn groups_on(&self, node: NodeId) -> impl Iterator<Item = (GroupId, ReplicaId)> + '_ {
        self.groups().filter_map(move |group| {
            let here =
                self.placed_and_added_replicas(group).find(|placement| placement.node == node)?;
            Some((group, here.replica))
        })
    }

    /// Returns the replicas in a group's placement, plus the replica that its running job adds.
    fn placed_and_added_replicas(&self, group: GroupId) -> impl Iterator<Item = Placement> + '_ {
        let added = self.jobs.get(&group).and_then(|job| job.add);
        self.replicas_of(group).iter().copied().chain(added)
    }

    /// Returns whether a majority of a group's replicas are on members that are neither lost nor
    /// replaced. Without a majority, the group cannot commit anything, not even a move of its own
    /// replicas.
    pub(super) fn has_quorum(&self, group: GroupId) -> bool {
        let gone = |placement: &&Placement| self.is_gone(placement.node);
        let replicas = self.replicas_of(group);
        replicas.iter().filter(gone).count() * 2 < replicas.len()
    }

    /// Returns the jobs that count towards the limits on moves. Jobs of groups without a majority
    /// are excluded, because they may never finish and must not block the repair of other groups.
    pub(super) fn running_jobs(&self) -> impl Iterator<Item = &MoveJob> {
        self.jobs.iter().filter(|(group, _)| self.has_quorum(**group)).map(|(_, job)| job)
    }

    /// Returns whether `node` is lost, replaced or removed.
    pub(super) fn is_gone(&self, node: NodeId) -> bool {
        let state = self.members.get(&node).map(|member| member.state);
        matches!(state, None | Some(MemberState::Lost | MemberState::Replaced))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MoveJob;
    use crate::genesis::tests::genesis;

    fn moving() -> ClusterState {
        let mut state = genesis(2, 3, &[""; 4]).begin_at(FeatureLevel::FIRST).expect("valid");
        let placed: Vec<_> =
            state.replicas_of(GroupId(1)).iter().map(|p| (p.replica.0, p.node.0)).collect();
        assert_eq!(placed, [(4, 1), (5, 2), (6, 3)]);
        let add = Some(Placement { replica: ReplicaId(10), node: NodeId(4) });
        let job =
            MoveJob { id: 1, add, remove: Some(state.replicas_of(GroupId(1))[0]), undo: false };
        state.jobs.insert(GroupId(1), job);
        state
    }

    #[test]
    fn added_and_removed_replicas_both_count_until_the_move_finishes() {
        let state = moving();
        let before = genesis(2, 3, &[""; 4]).begin_at(FeatureLevel::FIRST).expect("valid");
        assert_eq!(state.holds(NodeId(4)), before.holds(NodeId(4)) + 1);
        assert_eq!(state.holds(NodeId(1)), before.holds(NodeId(1)));
        assert!(state.groups_on(NodeId(4)).any(|here| here == (GroupId(1), ReplicaId(10))));
        assert!(state.groups_on(NodeId(1)).any(|here| here == (GroupId(1), ReplicaId(4))));
        assert_eq!(state.node_of(GroupId(1), ReplicaId(10)), Some(NodeId(4)));
        assert_eq!(state.node_of(GroupId(1), ReplicaId(4)), Some(NodeId(1)));
        assert!(state.contains_replica(GroupId(1), ReplicaId(10)));
        assert!(!state.contains_replica(GroupId(2), ReplicaId(10)));
        assert_eq!(state.node_of(GroupId(9), ReplicaId(10)), None);
    }

    #[test]
    fn only_replicas_of_an_unchanged_genesis_start_as_voters() {
        let mut state = moving();
        for group in state.groups() {
            for placement in state.replicas_of(group) {
                let born = state
                    .initial_replica_state(group, placement.replica)
                    .map(|birth| birth.configuration);
                assert_eq!(born, Some(state.first_configuration(group)), "group {group}");
            }
        }
        assert_eq!(state.initial_replica_state(GroupId(1), ReplicaId(10)), None);
        assert_eq!(state.initial_replica_state(GroupId(2), ReplicaId(4)), None);

        state.replicas_mut(GroupId(1)).unwrap().swap(0, 2);
        assert!(state.initial_replica_state(GroupId(1), ReplicaId(5)).is_some());

        let removed = state.replicas_mut(GroupId(1)).unwrap().remove(0);
        assert_eq!(state.initial_replica_state(GroupId(1), ReplicaId(5)), None);

        state
            .replicas_mut(GroupId(1))
            .unwrap()
            .push(Placement { replica: ReplicaId(10), ..removed });
        assert_eq!(state.initial_replica_state(GroupId(1), ReplicaId(5)), None);
        assert_eq!(state.initial_replica_state(GroupId(1), ReplicaId(10)), None);
    }

    #[test]
    fn member_is_found_by_its_nonce_but_initial_members_have_none() {
        let mut state = moving();
        state.members.get_mut(&NodeId(2)).expect("a member").nonce = "x".to_owned();
        assert_eq!(state.member_by_nonce("x"), Some(NodeId(2)));
        assert_eq!(state.member_by_nonce("y"), None);
        assert_eq!(state.member_by_nonce(""), None);
    }

    #[test]
    fn only_a_removed_or_replaced_node_has_a_removal_reason() {
        let mut state = genesis(1, 1, &[""; 3]).begin_at(FeatureLevel::FIRST).expect("valid");
        let holder = state.meta[0].node;
        let idle = (1..=3).map(NodeId).find(|node| state.holds(*node) == 0).expect("an idle node");
        assert_eq!(state.removal_reason(holder), None);
        assert_eq!(state.removal_reason(NodeId(4)), None, "a state from before it joined");

        for (member_state, of_holder, of_idle) in [
            (MemberState::Draining, None, None),
            (MemberState::Lost, None, None),
            (MemberState::Replaced, Some(RemovalReason::Replaced), Some(RemovalReason::Removed)),
        ] {
            for member in state.members.values_mut() {
                member.state = member_state;
            }
            assert_eq!(state.removal_reason(holder), of_holder, "{member_state:?}");
            assert_eq!(state.removal_reason(idle), of_idle, "{member_state:?}");
        }

        state.members.remove(&idle);
        assert_eq!(state.removal_reason(idle), Some(RemovalReason::Removed));
    }

    #[test]
    fn group_has_a_quorum_while_a_majority_of_its_replicas_is_not_lost() {
        let mut state = moving();
        for (node, decides) in [(1, true), (2, false)] {
            state.members.get_mut(&NodeId(node)).expect("a member").state = MemberState::Lost;
            assert_eq!(state.has_quorum(GroupId::META), decides);
        }
        for node in [1, 2] {
            state.members.get_mut(&NodeId(node)).expect("a member").state = MemberState::Draining;
        }
        assert!(state.has_quorum(GroupId::META));
    }
}
