//! Decides the balancer's next changes as a pure function of the meta state, the leaders' reports
//! and the planned moves.

use std::collections::BTreeMap;

use flin_data::handover::Outcome;
use flin_meta::{
    Change, ClusterState, Handover, MemberState, MoveJob, Placement, Plan, Position, Workload,
};
use flin_proto::peer::JobReport;
use flin_storage::ids::{GroupId, HandoverId, NodeId};

use crate::routing::cluster_view::LIVENESS_TIMEOUT_MS;

/// The information about groups and nodes that the balancer has in addition to the meta state.
#[derive(Clone, Debug, Default)]
pub(super) struct Observation {
    /// How long the balancer has watched each member without interruption.
    pub(super) watched_ms: BTreeMap<NodeId, u64>,
    /// The latest report about each group.
    pub(super) groups: BTreeMap<GroupId, ObservedGroup>,
    /// The time since each node's last report. Nodes that have not reported since this node started
    /// are omitted.
    pub(super) unresponsive_ms: BTreeMap<NodeId, u64>,
    /// The workload that the measurements suggest, if it differs from the one in the meta state.
    pub(super) workload: Option<Workload>,
}

/// The latest report from a group's leader.
#[derive(Clone, Debug, Default)]
pub(super) struct ObservedGroup {
    /// The estimated bytes of live data.
    pub(super) bytes: u64,
    /// The progress of the group's job.
    pub(super) job: Option<JobReport>,
    /// Whether the report is recent.
    pub(super) is_recent: bool,
    /// The voters, if they are settled and the report is recent.
    pub(super) voters: Option<Vec<Placement>>,
    /// The leader's term and applied index at the time of the report.
    pub(super) as_of: Position,
    /// The outcome of the last handover in which the group was the source.
    pub(super) resolved: Outcome,
}

impl ObservedGroup {
    /// Returns the settled voters, unless `state` has a newer placement for the group. A report
    /// that was sent before a move finished but arrived afterwards would otherwise revert the move
    /// in the placement, though not in the group itself.
    fn settled_voters(&self, state: &ClusterState, group: GroupId) -> Option<&[Placement]> {
        self.voters.as_deref().filter(|_| !state.is_overtaken(group, self.as_of))
    }
}

impl Observation {
    /// Returns the size of a group's live data, or 0 if it is unknown.
    pub(super) fn bytes(&self, group: GroupId) -> u64 {
        self.groups.get(&group).map_or(0, |known| known.bytes)
    }

    /// Returns how long a node is known to have been silent. Time before this node became the
    /// balancer does not count, because this node may have been the one that was cut off. Neither
    /// does time before the other node joined.
    pub(super) fn unresponsive_ms(&self, node: NodeId) -> u64 {
        let watched_ms = self.watched_ms.get(&node).copied().unwrap_or(0);
        self.unresponsive_ms.get(&node).map_or(watched_ms, |elapsed_ms| watched_ms.min(*elapsed_ms))
    }

    fn is_alive(&self, node: NodeId) -> bool {
        self.unresponsive_ms.get(&node).is_some_and(|elapsed_ms| *elapsed_ms <= LIVENESS_TIMEOUT_MS)
    }

    /// Returns the leader's recent report that `job` has finished, if there is one.
    fn finished_job(&self, group: GroupId, job: u64) -> Option<JobReport> {
        let known = self.groups.get(&group).filter(|known| known.is_recent)?;
        known.job.filter(|report| report.finished && report.job == job)
    }
}

/// Returns the changes to propose, in order. Changes that record events (finished moves, and nodes
/// that were lost or came back) come first, followed by the new moves in `plan`, which is valid
/// only for this `state`.
pub(super) fn decide(state: &ClusterState, observation: &Observation, plan: Plan) -> Vec<Change> {
    let mut changes = finished_moves(state, observation);
    changes.extend(finished_handovers(state, observation));
    changes.extend(adopt_unexpected_voters(state, observation));
    changes.extend(roll_back_impossible_jobs(state, observation));
    changes.extend(liveness_changes(state, observation));
    changes.extend(remove_empty_members(state));

    let undo = plan.undo.into_iter();
    let undo = undo.filter(|(group, job)| observation.finished_job(*group, *job).is_none());
    changes.extend(undo.map(|(group, job)| Change::UndoMove { group, job }));

    let based_on = state.revision;
    if let Some(workload) = observation.workload.clone() {
        changes.push(Change::SetWorkload { based_on, workload });
    }
    if !plan.moves.is_empty() {
        changes.push(Change::StartMoves { based_on, moves: plan.moves });
    }
    if !plan.handovers.is_empty() {
        changes.push(Change::StartHandovers { based_on, handovers: plan.handovers });
    }
    if !plan.leaders.is_empty() {
        changes.push(Change::PreferLeaders { based_on, leaders: plan.leaders });
    }

    changes
}

fn finished_moves(state: &ClusterState, observation: &Observation) -> Vec<Change> {
    let finish = |(group, job): (&GroupId, &MoveJob)| {
        let report = observation.finished_job(*group, job.id)?;
        let ObservedGroup { bytes, as_of, .. } = *observation.groups.get(group)?;
        Some(Change::FinishMove { group: *group, job: job.id, undone: report.undone, bytes, as_of })
    };
    state.jobs.iter().filter_map(finish).collect()
}

/// Finishes each handover whose source has applied the target's decision.
fn finished_handovers(state: &ClusterState, observation: &Observation) -> Vec<Change> {
    let finish = |(id, handover): (&HandoverId, &Handover)| {
        let resolved = observation.groups.get(&handover.source)?.resolved;
        (resolved.id == *id).then_some(Change::FinishHandover { id: *id, taken: resolved.is_taken })
    };
    state.handovers.iter().filter_map(finish).collect()
}

/// Adopts the actual voters of each group that has no job, if they differ from the placement.
fn adopt_unexpected_voters(state: &ClusterState, observation: &Observation) -> Vec<Change> {
    let adopt = |(group, known): (&GroupId, &ObservedGroup)| {
        let voters = known.settled_voters(state, *group)?;
        if state.jobs.contains_key(group) {
            return None;
        }
        let placed = state.replicas_of(*group);
        let is_same = placed.len() == voters.len() && placed.iter().all(|p| voters.contains(p));
        let voters = voters.to_vec();
        let as_of = known.as_of;
        (!is_same).then_some(Change::AdoptVoters { group: *group, voters, as_of })
    };
    observation.groups.iter().filter_map(adopt).collect()
}

/// Rolls back the job of each group whose voters match neither the placement nor the job's intended
/// result.
///
/// This happens when a leader continues a job because it has not learned that the job ended. The
/// next job is then planned for voters that the group does not have, and may never finish, because
/// the node that should receive a replica may already have one. After the rollback,
/// [`adopt_unexpected_voters`] corrects the placement.
fn roll_back_impossible_jobs(state: &ClusterState, observation: &Observation) -> Vec<Change> {
    let undo = |(group, job): (&GroupId, &MoveJob)| {
        let voters = observation.groups.get(group)?.settled_voters(state, *group)?;
        if job.undo {
            return None;
        }
        let placed = state.replicas_of(*group);
        let is_unexpected =
            voters.iter().any(|voter| !placed.contains(voter) && job.add != Some(*voter));
        let is_missing =
            placed.iter().any(|voter| !voters.contains(voter) && job.remove != Some(*voter));
        (is_unexpected || is_missing).then_some(Change::UndoMove { group: *group, job: job.id })
    };
    state.jobs.iter().filter_map(undo).collect()
}

/// Marks nodes as lost when they have not reported for too long, and as serving when they come
/// back.
///
/// No node is marked as lost if the remaining nodes cannot hold all replicas. There would be
/// nowhere to put new copies, and more replicas would be moved to the node when it came back.
fn liveness_changes(state: &ClusterState, observation: &Observation) -> Vec<Change> {
    let of = |wanted| {
        let members = state.members.iter();
        members.filter(move |(_, member)| member.state == wanted).map(|(node, _)| *node)
    };

    let returned = of(MemberState::Lost).filter(|node| observation.is_alive(*node));
    let returned: Vec<NodeId> = returned.collect();

    let after_ms = state.rebalance.replace_after_seconds.saturating_mul(1_000);
    let is_lost = |node: &NodeId| after_ms > 0 && observation.unresponsive_ms(*node) > after_ms;
    let (mut lost, serving): (Vec<_>, Vec<_>) = of(MemberState::Serving).partition(is_lost);
    if serving.len() + returned.len() < usize::from(state.replication_factor) {
        lost.clear();
    }

    let set = |lost| move |node| Change::SetLost { node, lost };
    returned.into_iter().map(set(false)).chain(lost.into_iter().map(set(true))).collect()
}

/// Removes members that were replaced and have no replicas left.
fn remove_empty_members(state: &ClusterState) -> Vec<Change> {
    let replaced = state.members.iter().filter(|(_, member)| member.state == MemberState::Replaced);
    let gone = replaced.filter(|(node, _)| state.holds(**node) == 0);
    gone.map(|(node, _)| Change::RemoveMember { node: *node }).collect()
}

#[cfg(test)]
pub(super) mod tests {
    use flin_meta::{Genesis, GenesisMember, Move, RebalanceSettings};
    use flin_storage::ids::{ClusterId, FeatureLevel, LogIndex, ReplicaId, Term};

    use super::*;

    /// Returns a cluster of `nodes` serving nodes, numbered from 1, with 8 partitions of 3 replicas
    /// each. A node is lost after 10 seconds.
    pub(in crate::membership::rebalance) fn cluster(nodes: u64) -> ClusterState {
        let member = |id: u64| GenesisMember {
            name: format!("n{id}"),
            node_id: NodeId(id),
            peer_address: format!("n{id}:1"),
            client_address: format!("n{id}:2"),
            zone: String::new(),
        };
        let genesis = Genesis {
            cluster_id: ClusterId(7),
            partitions: 8,
            replication_factor: 3,
            members: (1..=nodes).map(member).collect(),
        };
        let rebalance = RebalanceSettings { replace_after_seconds: 10, ..Default::default() };
        ClusterState {
            formed: true,
            rebalance,
            ..genesis.begin_at(FeatureLevel::FIRST).expect("a valid genesis")
        }
    }

    fn plan() -> Plan {
        Plan::default()
    }

    const GROUP: GroupId = GroupId(3);

    fn with_job(mut state: ClusterState) -> ClusterState {
        let remove = state.replicas_of(GROUP).first().copied();
        let add = Some(Placement { replica: ReplicaId(99), node: NodeId(4) });
        state.jobs.insert(GROUP, MoveJob { id: 5, add, remove, undo: false });
        state
    }

    fn reported(job: u64, finished: bool, is_recent: bool) -> Observation {
        let report = JobReport { job, finished, undone: true };
        let known =
            ObservedGroup { bytes: 123, job: Some(report), is_recent, ..ObservedGroup::default() };
        Observation { groups: BTreeMap::from([(GROUP, known)]), ..all_alive(4) }
    }

    fn all_alive(nodes: u64) -> Observation {
        let all = |ms| (1..=nodes).map(|node| (NodeId(node), ms)).collect();
        Observation {
            watched_ms: all(1_000_000),
            unresponsive_ms: all(0),
            ..Observation::default()
        }
    }

    #[test]
    fn only_a_recent_report_for_its_own_job_finishes_a_move() {
        let state = with_job(cluster(4));
        let as_of = Position::default();
        let finish = [Change::FinishMove { group: GROUP, job: 5, undone: true, bytes: 123, as_of }];
        assert_eq!(decide(&state, &reported(5, true, true), plan()), finish);
        for observation in
            [reported(5, false, true), reported(4, true, true), reported(5, true, false)]
        {
            assert_eq!(decide(&state, &observation, plan()), [], "{observation:?}");
        }

        // A finished move is not undone.
        let undo = || Plan { undo: vec![(GROUP, 5)], ..plan() };
        assert_eq!(decide(&state, &reported(5, true, true), undo()), finish);
        let wanted = [Change::UndoMove { group: GROUP, job: 5 }];
        assert_eq!(decide(&state, &reported(5, false, true), undo()), wanted);
    }

    #[test]
    fn placement_adopts_the_voters_of_a_group_without_a_job() {
        let state = cluster(4);
        let placed = state.replicas_of(GROUP).to_vec();
        let observation = |voters| {
            let known = ObservedGroup { is_recent: true, voters, ..ObservedGroup::default() };
            Observation { groups: BTreeMap::from([(GROUP, known)]), ..all_alive(4) }
        };
        let reordered = placed.iter().rev().copied().collect();
        let moved: Vec<_> = placed[1..]
            .iter()
            .copied()
            .chain([Placement { replica: ReplicaId(3), node: NodeId(4) }])
            .collect();

        assert_eq!(decide(&state, &observation(None), plan()), []);
        assert_eq!(decide(&state, &observation(Some(reordered)), plan()), []);
        let adopt =
            Change::AdoptVoters { group: GROUP, voters: moved.clone(), as_of: Position::default() };
        assert_eq!(decide(&state, &observation(Some(moved.clone())), plan()), [adopt]);
        let adopts = |change: &Change| matches!(change, Change::AdoptVoters { .. });
        let decided = decide(&with_job(state.clone()), &observation(Some(moved.clone())), plan());
        assert!(!decided.iter().any(adopts), "{decided:?}");

        // A move has finished since the report.
        let known = [(GROUP, Position { term: Term(1), index: LogIndex(9) })].into();
        let state = ClusterState { known, ..state };
        assert_eq!(decide(&state, &observation(Some(moved)), plan()), []);
    }

    #[test]
    fn move_planned_for_different_voters_is_rolled_back() {
        let mut state = with_job(cluster(4));
        let placed = state.replicas_of(GROUP).to_vec();
        let added = state.jobs[&GROUP].add.expect("the job adds one");
        let decided = |state: &ClusterState, voters: &[Placement]| {
            let voters = Some(voters.to_vec());
            let known = ObservedGroup { is_recent: true, voters, ..ObservedGroup::default() };
            let groups = BTreeMap::from([(GROUP, known)]);
            decide(state, &Observation { groups, ..all_alive(4) }, plan())
        };
        let replaced = |by: Placement| [&placed[1..], &[by]].concat();

        // The voters before, after and during the job.
        for voters in [placed.clone(), replaced(added), [&placed[..], &[added]].concat()] {
            assert_eq!(decided(&state, &voters), [], "{voters:?}");
        }

        // Two impossible cases: an earlier job placed a replica on the same node, or a replica is
        // missing although no job removes it.
        let earlier = Placement { replica: ReplicaId(3), node: added.node };
        let undo = [Change::UndoMove { group: GROUP, job: 5 }];
        for voters in [replaced(earlier), placed[..2].to_vec()] {
            assert_eq!(decided(&state, &voters), undo, "{voters:?}");
        }

        if let Some(job) = state.jobs.get_mut(&GROUP) {
            job.undo = true;
        }
        assert_eq!(decided(&state, &replaced(earlier)), [], "already being rolled back");
    }

    #[test]
    fn timed_out_nodes_are_marked_lost_if_capacity_allows_and_serve_again_on_return() {
        let lost = |node| Change::SetLost { node: NodeId(node), lost: true };
        let back = |node| Change::SetLost { node: NodeId(node), lost: false };

        struct Row {
            what: &'static str,
            nodes: u64,
            /// The silent nodes and how long each has been silent, or `None` if it has never
            /// reported.
            not_reporting: &'static [(u64, Option<u64>)],
            already: &'static [(u64, MemberState)],
            watched_ms: u64,
            expected: Vec<Change>,
        }

        let row = |what, nodes, not_reporting, expected| Row {
            what,
            nodes,
            not_reporting,
            already: &[],
            watched_ms: 60_000,
            expected,
        };
        let rows = [
            row("within the timeout", 4, &[(4, Some(10_000))], vec![]),
            row("after the timeout", 4, &[(4, Some(10_001))], vec![lost(4)]),
            row("never reported", 4, &[(4, None)], vec![lost(4)]),
            row("no room for copies", 3, &[(3, Some(60_000))], vec![]),
            row("two of five", 5, &[(4, Some(20_000)), (5, None)], vec![lost(4), lost(5)]),
            row("three of five", 5, &[(3, Some(20_000)), (4, None), (5, Some(20_000))], vec![]),
            Row {
                watched_ms: 9_000,
                ..row(
                    "no report before this node became the balancer",
                    4,
                    &[(4, Some(99_000))],
                    vec![],
                )
            },
            Row { watched_ms: 9_000, ..row("no report yet", 4, &[(4, None)], vec![]) },
            Row {
                already: &[(4, MemberState::Lost)],
                ..row("lost and still down", 4, &[(4, Some(20_000))], vec![])
            },
            Row { already: &[(4, MemberState::Lost)], ..row("back", 4, &[], vec![back(4)]) },
            Row {
                already: &[(3, MemberState::Lost)],
                ..row("one is back when the other is lost", 4, &[(4, None)], vec![back(3), lost(4)])
            },
            Row {
                already: &[(4, MemberState::Draining)],
                ..row("draining anyway", 4, &[(4, None)], vec![])
            },
        ];

        for row in rows {
            let mut state = cluster(row.nodes);
            for (node, member_state) in row.already {
                state.members.get_mut(&NodeId(*node)).expect("a member").state = *member_state;
            }
            let mut observation = all_alive(row.nodes);
            observation.watched_ms.values_mut().for_each(|ms| *ms = row.watched_ms);
            for (node, elapsed_ms) in row.not_reporting {
                observation.unresponsive_ms.remove(&NodeId(*node));
                observation
                    .unresponsive_ms
                    .extend(elapsed_ms.map(|elapsed_ms| (NodeId(*node), elapsed_ms)));
            }
            assert_eq!(decide(&state, &observation, plan()), row.expected, "{}", row.what);
        }
    }

    #[test]
    fn node_that_has_joined_gets_the_whole_timeout_for_its_first_report() {
        let decided = |watched_ms| {
            let mut observation = all_alive(3);
            observation.watched_ms.insert(NodeId(4), watched_ms);
            decide(&cluster(4), &observation, plan())
        };
        assert_eq!(decided(10_000), []);
        assert_eq!(decided(10_001), [Change::SetLost { node: NodeId(4), lost: true }]);
    }

    #[test]
    fn no_node_is_lost_if_replacement_is_switched_off() {
        let mut state = cluster(4);
        state.rebalance.replace_after_seconds = 0;
        let mut observation = all_alive(4);
        observation.unresponsive_ms.insert(NodeId(4), u64::MAX);
        assert_eq!(decide(&state, &observation, plan()), []);
    }

    #[test]
    fn replaced_member_is_removed_once_it_has_no_replicas() {
        let mut state = cluster(4);
        state.members.get_mut(&NodeId(4)).expect("a member").state = MemberState::Replaced;
        assert_eq!(decide(&state, &all_alive(4), plan()), []);
        for group in state.data_groups().collect::<Vec<_>>() {
            state
                .replicas_mut(group)
                .expect("it exists")
                .retain(|placement| placement.node != NodeId(4));
        }
        let remove = Change::RemoveMember { node: NodeId(4) };
        assert_eq!(decide(&state, &all_alive(4), plan()), [remove]);
    }

    #[test]
    fn planned_changes_come_last_and_carry_their_base_revision() {
        let mut state = with_job(cluster(4));
        state.revision = 17;
        let moves = vec![Move { group: GroupId(1), add: Some(NodeId(4)), remove: None }];
        let leaders = BTreeMap::from([(GroupId(2), ReplicaId(9))]);
        let plan = Plan { moves: moves.clone(), leaders: leaders.clone(), ..plan() };
        let changes = decide(&state, &reported(5, true, true), plan);
        assert!(matches!(changes[0], Change::FinishMove { .. }));
        let wanted = [
            Change::StartMoves { based_on: 17, moves },
            Change::PreferLeaders { based_on: 17, leaders },
        ];
        assert_eq!(changes[1..], wanted);
    }
}
