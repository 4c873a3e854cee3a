//! Reads and changes the users in the cluster state.

use std::sync::Arc;
use std::time::Duration;

use flin_groups::clock::Clock;
use flin_groups::routing::cluster_view::ClusterView;
use flin_groups::routing::requests::RequestError;
use flin_groups::routing::router::Router;
use flin_meta::{Change, ClusterState, MemberState};
use flin_proto::peer::WatchClusterRequest;
use flin_storage::ids::{GroupId, NodeId};
use futures::future::join_all;
use tokio::time::timeout;

use crate::peer::cluster::has_leader;
use crate::peer::transport::peers::Peers;

/// How long another node may take to send its state or to learn of a change.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// This node's handle for reading and changing the cluster state.
pub(crate) struct UserStore {
    pub(crate) cluster_view: Arc<ClusterView>,
    pub(crate) router: Router,
    pub(crate) peers: Arc<Peers>,
    pub(crate) clock: Arc<dyn Clock>,
}

impl UserStore {
    /// Returns the latest cluster state that this node knows.
    pub(super) fn state(&self) -> Option<Arc<ClusterState>> {
        self.cluster_view.topology().cluster.clone()
    }

    /// Commits `change`. If it has an effect, also waits until all live nodes have received it, so
    /// that a client's next request sees the change on any node.
    pub(super) async fn commit(
        &self,
        change: Change,
        has_effect: bool,
    ) -> Result<(), RequestError> {
        self.router.change(change).await?;
        if has_effect {
            self.fetch().await;
            let revision = self.state().map_or(0, |state| state.revision);
            self.fetch_from(self.members_up().0, revision).await;
        }
        Ok(())
    }

    /// Returns whether this node is connected well enough to learn of changes.
    pub(super) fn is_connected(&self) -> bool {
        let (up, majority) = self.members_up();
        up.len() >= majority || self.meta_leader().is_some()
    }

    /// Fetches the cluster state from the meta group's leader or, if there is no leader, from a
    /// majority of the members. Returns whether that succeeded.
    pub(super) async fn fetch(&self) -> bool {
        let (nodes, needed) =
            self.meta_leader().map_or_else(|| self.members_up(), |leader| (vec![leader], 1));
        self.fetch_from(nodes, 0).await >= needed
    }

    /// Fetches every change to users that was committed before this call. Returns whether that
    /// succeeded.
    ///
    /// Newly started nodes may not have applied their logs yet, and that can include a majority of
    /// the nodes or even a leader. This method therefore trusts only the leader's state, and only
    /// after the leader has applied a no-op change.
    pub(super) async fn catch_up(&self) -> bool {
        if !self.fetch().await {
            return false;
        }

        let Some(state) = self.state() else { return false };
        if state.users.is_empty() {
            return true;
        }

        let known = || self.cluster_view.leadership(GroupId::META);
        let (Some(leader), term) = (known().leader, known().term) else { return false };
        let barrier = Change::ConfirmFormed { cluster_id: state.cluster_id };
        self.router.change(barrier).await.is_ok()
            && known().term == term
            && self.fetch_from(vec![leader], 0).await == 1
    }

    fn meta_leader(&self) -> Option<NodeId> {
        let known = self.cluster_view.leadership(GroupId::META);
        known.leader.filter(|_| has_leader(&known, self.clock.monotonic_ms()))
    }

    /// Returns the members that have reported recently, and the size of a majority of all members.
    fn members_up(&self) -> (Vec<NodeId>, usize) {
        let state = self.state();
        let now_ms = self.clock.monotonic_ms();
        let members = state.iter().flat_map(|state| &state.members);
        let nodes = members
            .filter(|(_, member)| member.state != MemberState::Replaced)
            .map(|(node, _)| *node);
        let majority = nodes.clone().count() / 2 + 1;
        (nodes.filter(|node| self.cluster_view.is_alive(*node, now_ms)).collect(), majority)
    }

    /// Returns the number of `nodes` that reached at least `revision` before the timeout.
    async fn fetch_from(&self, nodes: Vec<NodeId>, revision: u64) -> usize {
        let fetch = |node| timeout(PEER_TIMEOUT, self.follow_until(node, revision));
        join_all(nodes.into_iter().map(fetch)).await.into_iter().flatten().flatten().count()
    }

    async fn follow_until(&self, node: NodeId, revision: u64) -> Option<()> {
        if node == self.cluster_view.node() {
            return Some(());
        }
        let request = self.peers.credentials.request(node, WatchClusterRequest {});
        let mut client = self.peers.client(node).await.ok()?;
        let mut states = client.watch_cluster(request).await.ok()?.into_inner();
        loop {
            let state = ClusterState::from_json(&states.message().await.ok()??.json).ok()?;
            if state.revision >= revision {
                self.cluster_view.set_cluster(Arc::new(state));
                return Some(());
            }
        }
    }
}
