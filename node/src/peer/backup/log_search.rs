//! Finds log entries that a partition's leader does not have, because its replica started from a
//! snapshot. They may be in another replica, or in a [removed
//! replica](flin_groups::membership::log_holds) on any node.

use flin_groups::clock::Clock;
use flin_groups::membership::log_holds::DOWNTIME_MS_MAX;
use flin_groups::routing::cluster_view::ClusterView;
use flin_meta::ClusterState;
use flin_proto::admin::{ReadLogRequest, ReadLogResponse};
use flin_storage::ids::NodeId;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tonic::Status;

use super::relay::Relay;
use super::replica::{lacks_entries, unavailable};

/// A search among all nodes.
pub(super) struct LogSearch<'a> {
    pub(super) relay: &'a Relay,
    pub(super) cluster_view: &'a ClusterView,
    pub(super) cluster: &'a ClusterState,
    pub(super) clock: &'a dyn Clock,
}

impl LogSearch<'_> {
    /// Asks all nodes other than `leader` for the entries. Returns `None` if they are gone.
    ///
    /// # Errors
    /// Fails with `UNAVAILABLE` if a node that may have the entries cannot answer at the moment.
    pub(super) async fn run(
        &self,
        leader: NodeId,
        request: ReadLogRequest,
    ) -> Result<Option<ReadLogResponse>, Status> {
        let now_ms = self.clock.monotonic_ms();
        let others = self.cluster.members.keys().copied().filter(|node| *node != leader);
        let (alive, mut silent): (Vec<_>, Vec<_>) =
            others.partition(|node| self.cluster_view.is_alive(*node, now_ms));

        let ask = |node| async move { (node, self.relay.read_log(node, request).await) };
        let mut answers: FuturesUnordered<_> = alive.into_iter().map(ask).collect();
        while let Some((node, answer)) = answers.next().await {
            match answer {
                Ok(response) => return Ok(Some(response.into_inner())),
                Err(status) if lacks_entries(&status) => {}
                Err(_) => silent.push(node),
            }
        }

        match silent.into_iter().find(|node| self.is_worth_waiting_for(*node, now_ms)) {
            Some(node) => Err(unavailable(format!(
                "{} may have the log of partition {}, but does not answer",
                self.cluster_view.name_of(node),
                request.partition
            ))),
            None => Ok(None),
        }
    }

    /// Returns whether to wait for a node that gave no answer. A backup that waits does not renew
    /// its hold, so the wait ends even if the node is alive and keeps failing.
    fn is_worth_waiting_for(&self, node: NodeId, now_ms: u64) -> bool {
        // If this node has not heard from the other node yet, it has been silent since the start.
        let silent_ms = self.cluster_view.unresponsive_ms(node, now_ms).unwrap_or(now_ms);
        silent_ms <= DOWNTIME_MS_MAX && self.cluster_view.log_holds.is_held(self.clock.now())
    }
}
