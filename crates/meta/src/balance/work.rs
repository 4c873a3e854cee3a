//! Determines the outstanding moves of each group, and which of them to start now.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use super::ADDITIONS_PER_NODE_MAX;
use super::outline::GroupPart;
use crate::{ClusterState, MemberState, Move, MoveJob, Placement};
use flin_storage::ids::{GroupId, NodeId};

/// The outstanding moves of a group, or of a part that will be split off.
#[derive(Debug)]
pub(super) struct GroupWork {
    pub(super) group: GroupId,
    /// The number of partitions that the moves cover, or 1 for the meta group.
    partitions: usize,
    /// The size of these partitions' live data.
    bytes: u64,
    /// Whether the moves are held back, because a split must come first or because another part
    /// determines where the group goes.
    held_back: bool,
    /// The group's running move, if any.
    pub(super) job: Option<MoveJob>,
    /// Whether the running move should be rolled back.
    pub(super) unwanted: bool,
    /// The number of replicas once the running move has finished.
    replicas: usize,
    /// The nodes that still need to receive a replica.
    add: Vec<NodeId>,
    /// The replicas that still need to be removed, least useful first.
    remove: Vec<Placement>,
    /// The priority of the moves.
    urgency: Urgency,
    /// Whether a majority of the group's replicas are on members that are not lost.
    pub(super) has_quorum: bool,
}

/// The reason for moving a group, from most to least urgent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Urgency {
    /// The group is the meta group, without which nothing else can be moved.
    Meta,
    /// The group has too few replicas, or has replicas on lost nodes.
    Repair,
    /// The group has too many replicas, or has replicas on draining nodes.
    Leave,
    /// The move only balances the nodes or spreads replicas across zones.
    Even,
}

impl GroupWork {
    /// Returns the work for each part of a group. `bytes` returns the size of a part's live data.
    pub(super) fn for_parts(
        state: &ClusterState,
        down: &BTreeSet<NodeId>,
        group: GroupId,
        parts: &[GroupPart],
        bytes: impl Fn(&GroupPart) -> u64,
    ) -> Vec<GroupWork> {
        let work = |part: &GroupPart| GroupWork {
            partitions: part.partitions.len(),
            held_back: true,
            ..GroupWork::of(state, group, &part.nodes, bytes(part))
        };
        let mut work: Vec<_> = parts.iter().map(work).collect();
        if let Some(largest) = work.first_mut() {
            largest.held_back = parts.len() > 1 && !cannot_wait_for_split(state, down, group);
        }

        // Let the running move finish if any part needs it. The other parts move back after a
        // split.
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
        let unwanted = job.is_some_and(|job| !job.undo && conflicts_with_goal(&job, goal));
        let replicas =
            replicas_after(state.replicas_of(group), job.filter(|job| !job.undo && !unwanted));

        let held: BTreeSet<_> = replicas.iter().map(|placement| placement.node).collect();
        let add: Vec<_> = goal.difference(&held).copied().collect();

        let out =
            replicas.iter().enumerate().filter(|(_, placement)| !goal.contains(&placement.node));
        let mut out: Vec<_> =
            out.map(|(place, p)| (usefulness(state, p.node), place == 0, *p)).collect();
        out.sort_by_key(|(usefulness, leads, placement)| (*usefulness, *leads, placement.node));

        let first = out.first().map(|(usefulness, ..)| *usefulness);
        let wanted = usize::from(state.replication_factor);
        let urgency = match first {
            _ if group == GroupId::META => Urgency::Meta,
            Some(Usefulness::Useless) => Urgency::Repair,
            _ if replicas.len() < wanted => Urgency::Repair,
            Some(Usefulness::Temporary) => Urgency::Leave,
            _ if replicas.len() > wanted => Urgency::Leave,
            _ => Urgency::Even,
        };

        GroupWork {
            group,
            partitions: 1,
            bytes,
            held_back: false,
            job,
            unwanted,
            replicas: replicas.len(),
            add,
            remove: out.into_iter().map(|(_, _, placement)| placement).collect(),
            urgency,
            has_quorum: state.has_quorum(group),
        }
    }

    /// Returns the number of partition replicas to be added or removed by moves that have not
    /// started yet. Replacing one replica with another counts once.
    pub(super) fn replicas_waiting(&self) -> usize {
        self.add.len().max(self.remove.len()) * self.partitions
    }

    /// Returns the same count as [`GroupWork::replicas_waiting`], but including the running move.
    pub(super) fn replicas_left(&self) -> usize {
        self.replicas_waiting() + usize::from(self.job.is_some()) * self.partitions
    }

    /// Returns the size of the live data in the replicas that remain to be added, including the
    /// replica that is currently being added.
    pub(super) fn bytes_left(&self) -> u64 {
        let adding = self.job.is_some_and(|job| job.add.is_some() && !job.undo && !self.unwanted);
        self.bytes.saturating_mul(self.add.len() as u64 + u64::from(adding))
    }

    /// Returns whether the group has a running move, or has a move that can start without a split.
    pub(super) fn is_under_way(&self) -> bool {
        let ready = !self.held_back && self.replicas_waiting() > 0;
        self.has_quorum && (self.job.is_some() || ready)
    }

    /// Returns the next move. It prefers a zone in which the group keeps no replica, and then the
    /// node with the fewest additions in `incoming`. Returns `None` while a move is running, or if
    /// no node is available.
    fn next(&self, state: &ClusterState, incoming: &BTreeMap<NodeId, usize>) -> Option<Move> {
        if self.job.is_some() || !self.has_quorum || self.held_back {
            return None;
        }

        let getting = |node: &NodeId| incoming.get(node).copied().unwrap_or(0);
        let remove = self.remove.first().map(|placement| placement.replica);
        let staying = state
            .replicas_of(self.group)
            .iter()
            .filter(|placement| Some(placement.replica) != remove);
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

/// Returns the moves to start now, most urgent first, within the cluster-wide and per-node limits
/// on concurrent moves.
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

/// Returns whether a group must move as a whole even though its partitions should end up on
/// different nodes. The layout is evened out afterwards.
///
/// A split requires all replicas to be up, so it could wait forever. A lost node will not come back
/// for the split, and a draining node is never declared lost.
fn cannot_wait_for_split(state: &ClusterState, down: &BTreeSet<NodeId>, group: GroupId) -> bool {
    let replicas = state.replicas_of(group);
    let must_go = |placement: &Placement| match usefulness(state, placement.node) {
        Usefulness::Useless => true,
        Usefulness::Temporary => down.contains(&placement.node) || state.group_ids_left() == 0,
        Usefulness::Full => false,
    };
    replicas.len() != usize::from(state.replication_factor) || replicas.iter().any(must_go)
}

/// Returns whether a job's result conflicts with the group's `goal`.
fn conflicts_with_goal(job: &MoveJob, goal: &BTreeSet<NodeId>) -> bool {
    match (job.add, job.remove) {
        (Some(added), _) => !goal.contains(&added.node),
        (None, removed) => removed.is_some_and(|removed| goal.contains(&removed.node)),
    }
}

/// Returns the replicas that the group will have once `job` is done.
fn replicas_after(placed: &[Placement], job: Option<MoveJob>) -> Vec<Placement> {
    let removed = job.and_then(|job| job.remove);
    let stay = placed.iter().copied().filter(|placement| Some(*placement) != removed);
    stay.chain(job.and_then(|job| job.add)).collect()
}

/// How useful a replica that is due for removal still is, based on the state of its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Usefulness {
    /// The node is lost.
    Useless,
    /// The node is draining.
    Temporary,
    /// The node is serving.
    Full,
}

fn usefulness(state: &ClusterState, node: NodeId) -> Usefulness {
    match state.members.get(&node).map(|member| member.state) {
        None | Some(MemberState::Lost | MemberState::Replaced) => Usefulness::Useless,
        Some(MemberState::Draining) => Usefulness::Temporary,
        Some(MemberState::Serving) => Usefulness::Full,
    }
}
