//! Makes a starting node ready without waiting for ticks.
//!
//! A node becomes ready once its groups have leaders and its replicas have caught up. On a running
//! node, each of these steps happens on a tick. A new cluster needs several of them in a row, so
//! until the node is ready for the first time, the worker takes them after every round.

use crate::raft::worker::Worker;

impl Worker {
    /// Takes the next steps towards readiness. Called after every round until the node is ready.
    pub(crate) fn advance_startup(&mut self) {
        let is_only_member = self.cluster.as_ref().is_some_and(|state| state.members.len() == 1);
        let context = self.next_context();

        for (group, hosted) in &mut self.groups {
            // Without other nodes, no earlier leader can hold a lease that has to expire first.
            if is_only_member && hosted.configuration.nodes.len() == 1 {
                hosted.replica.forget_leader();
                hosted.replica.campaign();
            }

            hosted.request_catch_up(context, self.tick);
            if hosted.replica.has_ready() && !hosted.is_throttled(&self.progress.backlog) {
                self.dirty.insert(*group);
            }
        }

        self.publish_readiness();
        self.is_starting = self.deps.cluster_view.ready().is_err();
    }

    /// Returns whether the cluster has yet to be confirmed as formed. The confirmation waits for
    /// reports that show every group as healthy.
    pub(crate) fn is_forming(&self) -> bool {
        self.cluster.as_ref().is_some_and(|state| !state.formed)
    }
}
