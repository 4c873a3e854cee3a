//! What a node knows of the cluster when it looks at the progress of moves.

use flin_meta::{ClusterState, Job};
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{GroupId, NodeId};

use super::move_rate::Copied;
use crate::routing::cluster_view::ClusterView;

/// What a node knows at one moment.
#[derive(Clone, Copy)]
pub(super) struct Moment<'a> {
    pub(super) cluster_view: &'a ClusterView,
    pub(super) state: &'a ClusterState,
    pub(super) now_ms: u64,
}

impl Moment<'_> {
    /// What the running moves have copied, except those that are `unwanted`.
    pub(super) fn copied(&self, unwanted: &[(GroupId, u64)]) -> Copied {
        let mut copied = Copied::default();
        for (group, job) in &self.state.jobs {
            let is_wanted = !job.undo && !unwanted.contains(&(*group, job.id));
            let Some(node) = added_node(job).filter(|_| is_wanted) else { continue };
            let known = self.cluster_view.leadership(*group);
            let is_done = known.job.is_some_and(|it| it.job == job.id && it.finished && !it.undone);
            let reports = self.cluster_view.transfers(*group).map(|reported| reported.reports);
            let report = reports.into_iter().flatten().find(|report| report.node == node.0);
            let done = if is_done { u64::MAX } else { report.map_or(0, |it| it.bytes_done) };
            copied.add(done.min(known.bytes), known.bytes, self.state.partitions_of(*group).len());
        }
        copied
    }

    /// The leader of a group, if it has reported lately.
    pub(super) fn leader(&self, group: GroupId) -> Option<NodeId> {
        let known = self.cluster_view.leadership(group);
        known.leader.filter(|_| known.is_recent(self.now_ms))
    }

    pub(super) fn is_alive(&self, node: NodeId) -> bool {
        self.cluster_view.is_alive(node, self.now_ms)
    }

    /// Whether the group's leader reports a transfer to a node that is up or that a move adds, or
    /// is too old to report any.
    pub(super) fn may_be_copying(&self, group: GroupId) -> bool {
        let Some(leader) = self.leader(group) else { return false };
        let build = self.cluster_view.build(leader);
        let added = self.state.jobs.get(&group).and_then(added_node);
        let reports = self.cluster_view.transfers(group).map(|reported| reported.reports);
        let mut nodes = reports.into_iter().flatten().map(|report| NodeId(report.node));
        build.is_none_or(|build| build.feature_level < FeatureLevel::FOURTH)
            || nodes.any(|node| added == Some(node) || self.is_alive(node))
    }
}

pub(super) fn added_node(job: &Job) -> Option<NodeId> {
    job.add.map(|added| added.node)
}
