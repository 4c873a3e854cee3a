//! A node's view of the cluster at the time when it checks the progress of moves.

use flin_meta::{ClusterState, MoveJob};
use flin_storage::ids::{GroupId, NodeId};

use super::move_rate::Copied;
use crate::routing::cluster_view::ClusterView;

/// A node's view of the cluster at one instant.
#[derive(Clone, Copy)]
pub(super) struct Moment<'a> {
    pub(super) cluster_view: &'a ClusterView,
    pub(super) state: &'a ClusterState,
    pub(super) now_ms: u64,
}

impl Moment<'_> {
    /// Returns how much the running moves have copied, excluding the `unwanted` moves.
    pub(super) fn copied(&self, unwanted: &[(GroupId, u64)]) -> Copied {
        let mut copied = Copied::default();
        for (group, job) in &self.state.jobs {
            let is_wanted = !job.undo && !unwanted.contains(&(*group, job.id));
            let Some(node) = added_node(job).filter(|_| is_wanted) else { continue };

            let known = self.cluster_view.leadership(*group);
            let is_done = known
                .job
                .is_some_and(|report| report.job == job.id && report.finished && !report.undone);
            let reports = self.cluster_view.transfers(*group).map(|reported| reported.reports);
            let report = reports.into_iter().flatten().find(|report| report.node == node.0);
            let done =
                if is_done { u64::MAX } else { report.map_or(0, |report| report.bytes_done) };
            copied.add(done.min(known.bytes), known.bytes, self.state.partitions_of(*group).len());
        }
        copied
    }

    /// Returns a group's leader, if it has reported recently.
    pub(super) fn leader(&self, group: GroupId) -> Option<NodeId> {
        let known = self.cluster_view.leadership(group);
        known.leader.filter(|_| known.is_recent(self.now_ms))
    }

    pub(super) fn is_alive(&self, node: NodeId) -> bool {
        self.cluster_view.is_alive(node, self.now_ms)
    }

    /// Returns whether the group's leader reports a transfer to a node that is up or is being added
    /// by a move.
    pub(super) fn may_be_copying(&self, group: GroupId) -> bool {
        if self.leader(group).is_none() {
            return false;
        }

        let added = self.state.jobs.get(&group).and_then(added_node);
        let reports = self.cluster_view.transfers(group).map(|reported| reported.reports);
        let mut nodes = reports.into_iter().flatten().map(|report| NodeId(report.node));
        nodes.any(|node| added == Some(node) || self.is_alive(node))
    }
}

pub(super) fn added_node(job: &MoveJob) -> Option<NodeId> {
    job.add.map(|added| added.node)
}
