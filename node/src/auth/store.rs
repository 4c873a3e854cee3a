//! The users in the cluster state: reading the latest ones, and changing them.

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

use crate::cluster::has_leader;
use crate::transport::peers::Peers;

/// How long another node may take to send its state, or to learn of a change.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// This node's access to the cluster state.
pub(crate) struct UserStore {
    pub(crate) cluster_view: Arc<ClusterView>,
    pub(crate) router: Router,
    pub(crate) peers: Arc<Peers>,
    pub(crate) clock: Arc<dyn Clock>,
}

impl UserStore {
    /// The latest state that this node knows.
    pub(super) fn state(&self) -> Option<Arc<ClusterState>> {
        self.cluster_view.topology().cluster.clone()
    }

    /// Commits `change`. Unless it has no effect, waits until the nodes that are up have it, so
    /// that a client's next request finds it on any of them.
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

    /// Whether this node would hear of changes.
    pub(super) fn is_connected(&self) -> bool {
        let (up, majority) = self.members_up();
        up.len() >= majority || self.meta_leader().is_some()
    }

    /// Gets the state of the meta group's leader, or else those of a majority of the members;
    /// returns whether that worked.
    pub(super) async fn fetch(&self) -> bool {
        let (nodes, needed) =
            self.meta_leader().map_or_else(|| self.members_up(), |it| (vec![it], 1));
        self.fetch_from(nodes, 0).await >= needed
    }

    /// Gets every change of the users that was committed before the call; returns whether that
    /// worked.
    ///
    /// Nodes that have just started may not have applied their logs yet, even a majority of them or
    /// a leader. So only the state of a leader counts, after it has applied a change without
    /// effect.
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

    /// The members that have reported lately, and how many are a majority of all.
    fn members_up(&self) -> (Vec<NodeId>, usize) {
        let state = self.state();
        let now_ms = self.clock.monotonic_ms();
        let members = state.iter().flat_map(|state| &state.members);
        let nodes =
            members.filter(|(_, it)| it.state != MemberState::Replaced).map(|(node, _)| *node);
        let majority = nodes.clone().count() / 2 + 1;
        (nodes.filter(|node| self.cluster_view.is_alive(*node, now_ms)).collect(), majority)
    }

    /// Returns how many of `nodes` had at least `revision` in time.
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
