//! Models the part of the meta state that concerns one Raft group: its placement and its move job.

use flin_meta::{MoveJob, Placement};
use flin_storage::ids::{NodeId, ReplicaId};
use flin_storage::membership::Configuration;

use crate::rng::Rng;

pub const NODES: u64 = 5;

/// The meta state at one revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetaState {
    pub placement: Vec<Placement>,
    pub job: Option<MoveJob>,
    next_replica: u64,
    next_job: u64,
}

impl MetaState {
    pub fn new(configuration: &Configuration) -> Self {
        let placed = configuration.nodes.iter();
        let placement: Vec<_> =
            placed.map(|(replica, node)| Placement { replica: *replica, node: *node }).collect();
        let next_replica = placement.iter().map(|p| p.replica.0 + 1).max().unwrap();
        MetaState { placement, job: None, next_replica, next_job: 1 }
    }

    /// Returns the replicas in the placement, plus the replica that the job adds.
    pub fn named(&self) -> impl Iterator<Item = Placement> + '_ {
        let added = self.job.iter().filter_map(|job| job.add);
        self.placement.iter().copied().chain(added)
    }

    /// Returns the replicas that the group will have once the job finishes.
    pub fn goal(&self) -> Vec<Placement> {
        let removed = self.job.and_then(|job| job.remove);
        self.named().filter(|placement| Some(*placement) != removed).collect()
    }

    /// Returns the state that results from starting a random move, or `None` if a job is already
    /// running or there is nothing to move.
    pub fn begin(&self, rng: &mut Rng, dead_node: Option<NodeId>) -> Option<MetaState> {
        if self.job.is_some() {
            return None;
        }

        let used = |node| self.placement.iter().any(|placement| placement.node == node);
        let free: Vec<NodeId> = (1..=NODES)
            .map(NodeId)
            .filter(|node| !used(*node) && Some(*node) != dead_node)
            .collect();
        let lost =
            self.placement.iter().copied().find(|placement| Some(placement.node) == dead_node);
        let source = lost.or_else(|| rng.one_of(&self.placement));
        let target = rng.one_of(&free);

        let (add, remove) = match rng.below(10) {
            _ if lost.is_some() => (target, source),
            0..6 => (target, source),
            6..8 => (target, None),
            _ if self.placement.len() > 1 => (None, source),
            _ => (None, None),
        };
        let removes_last_replica = add.is_none() && remove.is_some() && self.placement.len() == 1;
        if removes_last_replica || (add.is_none() && remove.is_none()) {
            return None;
        }

        let mut next = self.clone();
        let add = add.map(|node| Placement { replica: ReplicaId(next.next_replica), node });
        next.job = Some(MoveJob { id: next.next_job, add, remove, undo: false });
        next.next_replica += 1;
        next.next_job += 1;
        Some(next)
    }

    /// Returns the state that results from requesting a rollback of the job.
    pub fn undo(&self) -> Option<MetaState> {
        let job = self.job.filter(|job| !job.undo)?;
        Some(MetaState { job: Some(MoveJob { undo: true, ..job }), ..self.clone() })
    }

    /// Returns the state that results from completing the job, or from rolling it back if `undone`
    /// is set.
    pub fn finish(&self, undone: bool) -> MetaState {
        let placement = if undone { self.placement.clone() } else { self.goal() };
        MetaState { placement, job: None, ..self.clone() }
    }
}
