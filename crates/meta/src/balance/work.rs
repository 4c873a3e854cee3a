//! The missing moves of each group, and which of them to begin now.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use super::ADDITIONS_PER_NODE_MAX;
use super::outline::Part;
use crate::{ClusterState, Job, MemberState, Move, Placement};
use flin_storage::ids::{GroupId, NodeId};

/// The missing moves of a group, or of a part that is to be split off.
#[derive(Debug)]
pub(super) struct GroupWork {
    pub(super) group: GroupId,
    /// How many partitions it is for; 1 for the meta group.
    partitions: usize,
    /// Their live data.
    bytes: u64,
    /// Whether a split comes before its moves, or another part decides where the group goes.
    held_back: bool,
    /// The running move.
    pub(super) job: Option<Job>,
    /// Whether the running move should be undone.
    pub(super) unwanted: bool,
    /// The number of replicas once the running move has ended.
    replicas: usize,
    /// The nodes that are still to get a replica.
    add: Vec<NodeId>,
    /// The replicas that are still to be removed, the least useful first.
    remove: Vec<Placement>,
    /// The priority of the moves.
    urgency: Urgency,
    /// Whether a majority of its replicas is on members that are not lost.
    pub(super) can_decide: bool,
}

/// Why a group is moved, the most important reason first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Urgency {
    /// The meta group, without which nothing can be moved.
    Meta,
    /// The group has too few replicas, or some on lost nodes.
    Repair,
    /// The group has too many replicas, or some on draining nodes.
    Leave,
    /// Only to balance nodes and separate zones.
    Even,
}

impl GroupWork {
    /// The work of each part of a group. `bytes` gives the live data of a part.
    pub(super) fn of_parts(
        state: &ClusterState,
        down: &BTreeSet<NodeId>,
        group: GroupId,
        parts: &[Part],
        bytes: impl Fn(&Part) -> u64,
    ) -> Vec<GroupWork> {
        let work = |part: &Part| GroupWork {
            partitions: part.partitions.len(),
            held_back: true,
            ..GroupWork::of(state, group, &part.nodes, bytes(part))
        };
        let mut work: Vec<_> = parts.iter().map(work).collect();
        if let Some(largest) = work.first_mut() {
            largest.held_back = parts.len() > 1 && !cannot_wait_for_split(state, down, group);
        }
        // A move that one part needs is finished. The other parts return after a split.
        if work.iter().any(|work| !work.unwanted) {
            work.iter_mut().for_each(|work| work.unwanted = false);
        }
        work
    }

    pub(super) fn of(
        state: &ClusterState,
        group: GroupId,
        goal: &BTreeSet<NodeId>,
        bytes: u64,
    ) -> GroupWork {
        let job = state.jobs.get(&group).copied();
        let unwanted = job.is_some_and(|job| !job.undo && leads_away(&job, goal));
        let there = after(state.replicas_of(group), job.filter(|job| !job.undo && !unwanted));
        let held: BTreeSet<_> = there.iter().map(|placement| placement.node).collect();
        let add: Vec<_> = goal.difference(&held).copied().collect();
        let out = there.iter().enumerate().filter(|(_, placement)| !goal.contains(&placement.node));
        let mut out: Vec<_> =
            out.map(|(place, p)| (usefulness(state, p.node), place == 0, *p)).collect();
        out.sort_by_key(|(usefulness, leads, placement)| (*usefulness, *leads, placement.node));
        let first = out.first().map(|(usefulness, ..)| *usefulness);
        let wanted = usize::from(state.replication_factor);
        let urgency = match first {
            _ if group == GroupId::META => Urgency::Meta,
            Some(Usefulness::Useless) => Urgency::Repair,
            _ if there.len() < wanted => Urgency::Repair,
            Some(Usefulness::Temporary) => Urgency::Leave,
            _ if there.len() > wanted => Urgency::Leave,
            _ => Urgency::Even,
        };
        GroupWork {
            group,
            partitions: 1,
            bytes,
            held_back: false,
            job,
            unwanted,
            replicas: there.len(),
            add,
            remove: out.into_iter().map(|(_, _, placement)| placement).collect(),
            urgency,
            can_decide: state.can_decide(group),
        }
    }

    /// Replicas of partitions to be added or removed by moves that do not run yet; one exchanged
    /// for another counts once.
    pub(super) fn replicas_waiting(&self) -> usize {
        self.add.len().max(self.remove.len()) * self.partitions
    }

    /// As [`GroupWork::replicas_waiting`], including the running move.
    pub(super) fn replicas_left(&self) -> usize {
        self.replicas_waiting() + usize::from(self.job.is_some()) * self.partitions
    }

    /// The live data of the replicas still to be added, the one that is being added included.
    pub(super) fn bytes_left(&self) -> u64 {
        let adding = self.job.is_some_and(|job| job.add.is_some() && !job.undo && !self.unwanted);
        self.bytes.saturating_mul(self.add.len() as u64 + u64::from(adding))
    }

    /// Whether a move of the group runs, or needs no split to begin.
    pub(super) fn is_under_way(&self) -> bool {
        let ready = !self.held_back && self.replicas_waiting() > 0;
        self.can_decide && (self.job.is_some() || ready)
    }

    /// The next move: to a zone in which the group keeps no replica, and there to the node with the
    /// fewest additions in `incoming`. None while a move runs, or if no node is available.
    fn next(&self, state: &ClusterState, incoming: &BTreeMap<NodeId, usize>) -> Option<Move> {
        if self.job.is_some() || !self.can_decide || self.held_back {
            return None;
        }
        let getting = |node: &NodeId| incoming.get(node).copied().unwrap_or(0);
        let remove = self.remove.first().map(|placement| placement.replica);
        let staying = state.replicas_of(self.group).iter().filter(|it| Some(it.replica) != remove);
        let zones: Vec<_> = staying.filter_map(|placement| state.zone_of(placement.node)).collect();
        let is_crowded =
            |node: NodeId| state.zone_of(node).is_some_and(|zone| zones.contains(&zone));
        let add =
            self.add.iter().copied().min_by_key(|node| (is_crowded(*node), getting(node), *node));
        let add = add.filter(|node| getting(node) < ADDITIONS_PER_NODE_MAX);

        let group = self.group;
        match self.replicas.cmp(&usize::from(state.replication_factor)) {
            Ordering::Greater => Some(Move { group, add: None, remove: Some(remove?) }),
            Ordering::Less => Some(Move { group, add: Some(add?), remove: None }),
            Ordering::Equal => Some(Move { group, add: Some(add?), remove: Some(remove?) }),
        }
    }
}

/// The moves to begin now: the most urgent first, as many at a time as the settings and each node
/// allow.
pub(super) fn next_moves(state: &ClusterState, work: &[GroupWork]) -> Vec<Move> {
    let mut incoming = BTreeMap::new();
    for added in state.running_jobs().filter_map(|job| job.add) {
        *incoming.entry(added.node).or_insert(0) += 1;
    }
    let mut work: Vec<_> = work.iter().filter(|work| state.is_idle(work.group)).collect();
    work.sort_by_key(|work| (work.urgency, work.group));
    let limit = usize::try_from(state.rebalance.max_moves).unwrap_or(usize::MAX);
    let room = limit.saturating_sub(state.running_jobs().count());
    let mut moves = Vec::new();
    for work in work {
        if moves.len() == room {
            break;
        }
        let next = work.next(state, &incoming);
        if let Some(added) = next.and_then(|next| next.add) {
            *incoming.entry(added).or_insert(0) += 1;
        }
        moves.extend(next);
    }
    moves
}

/// Whether a group moves whole although its partitions should end on different nodes. It is evened
/// out afterwards.
///
/// A split needs all replicas up. A lost node does not come back for it, and a draining one is
/// never declared lost.
fn cannot_wait_for_split(state: &ClusterState, down: &BTreeSet<NodeId>, group: GroupId) -> bool {
    let replicas = state.replicas_of(group);
    let must_go = |placement: &Placement| match usefulness(state, placement.node) {
        Usefulness::Useless => true,
        Usefulness::Temporary => down.contains(&placement.node) || state.group_ids_left() == 0,
        Usefulness::Full => false,
    };
    replicas.len() != usize::from(state.replication_factor) || replicas.iter().any(must_go)
}

/// Whether the result of a job is not wanted any more.
fn leads_away(job: &Job, goal: &BTreeSet<NodeId>) -> bool {
    match (job.add, job.remove) {
        (Some(added), _) => !goal.contains(&added.node),
        (None, removed) => removed.is_some_and(|removed| goal.contains(&removed.node)),
    }
}

/// The replicas once `job` is done.
fn after(placed: &[Placement], job: Option<Job>) -> Vec<Placement> {
    let removed = job.and_then(|job| job.remove);
    let stay = placed.iter().copied().filter(|placement| Some(*placement) != removed);
    stay.chain(job.and_then(|job| job.add)).collect()
}

/// How useful a replica is that is to be removed, by the state of its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Usefulness {
    /// The node is lost.
    Useless,
    /// The node is draining.
    Temporary,
    /// The node serves.
    Full,
}

fn usefulness(state: &ClusterState, node: NodeId) -> Usefulness {
    match state.members.get(&node).map(|member| member.state) {
        None | Some(MemberState::Lost | MemberState::Replaced) => Usefulness::Useless,
        Some(MemberState::Draining) => Usefulness::Temporary,
        Some(MemberState::Serving) => Usefulness::Full,
    }
}
