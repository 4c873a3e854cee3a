//! A node's admin service, which reports on the node and the cluster, and applies changes to the
//! cluster.

mod defects;
mod overview;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use flin_data::operation::{DatabaseWrite, Reply, Write};
use flin_groups::agreed_clock::PARTITION_TOLERANCE_MS;
use flin_groups::clock::Clock;
use flin_groups::membership::form::check_members;
use flin_groups::membership::rebalance::RebalanceMetrics;
use flin_groups::routing::cluster_view::ClusterView;
use flin_groups::routing::requests::Requests as _;
use flin_groups::routing::router::Router;
use flin_groups::{Groups, Input};
use flin_meta::{Change, ClusterState, Genesis};
use flin_proto::admin::{
    Cluster, ListPartitionsResponse, Node, RecoverResponse, ResetTimeResponse,
};
use flin_settings::KeyFamilies;
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{ClusterId, NodeId, PartitionId};
use flin_storage::log::Log;
use futures::future::join_all;
use tokio::time::{Instant, sleep};

use crate::api::grpc::admin::{AdminError, AdminResult, Administration};
use crate::api::http::Health;
use crate::peer::cluster::UpgradeCoordinator;
use crate::peer::recovery::RecoveryCoordinator;
use overview::Overview;

/// How long `ConfirmFormed` waits for the cluster to become healthy, measured from the start of the
/// call. `flin-node dev` times out a call after 3 s.
const FORMING_TIMEOUT: Duration = Duration::from_millis(1_500);
const FORMING_INTERVAL: Duration = Duration::from_millis(5);

/// The handler that serves administrative requests from this node's view of the cluster.
pub(crate) struct AdminHandler {
    pub(crate) name: String,
    pub(crate) genesis: Genesis,
    pub(crate) cluster_view: Arc<ClusterView>,
    pub(crate) groups: Groups,
    pub(crate) router: Router,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) log: Arc<dyn Log>,
    pub(crate) rebalance: RebalanceMetrics,
    pub(crate) recovery: Arc<RecoveryCoordinator>,
    pub(crate) upgrade: Arc<UpgradeCoordinator>,
    pub(crate) health: Arc<dyn Health>,
    /// The value of the `key_families` setting.
    pub(crate) key_families: Option<KeyFamilies>,
}

#[tonic::async_trait]
impl Administration for AdminHandler {
    async fn get_cluster(&self) -> AdminResult<Cluster> {
        let state = self.state()?;
        Ok(self.overview(&state).cluster(&self.rebalance, self.clock.now()))
    }

    async fn list_partitions(&self) -> AdminResult<ListPartitionsResponse> {
        let state = self.state()?;
        Ok(ListPartitionsResponse { partitions: self.overview(&state).partitions() })
    }

    async fn get_node(&self) -> AdminResult<Node> {
        let ready = self.health.ready();
        Ok(Node {
            node_id: self.cluster_view.node().0,
            name: self.name.clone(),
            version: env!("CARGO_PKG_VERSION").into(),
            ready: ready.is_ok(),
            not_ready_reason: ready.err().unwrap_or_default(),
            replicas: u32::try_from(self.cluster_view.replicas()).unwrap_or(u32::MAX),
            leaders: u32::try_from(self.cluster_view.leaderships()).unwrap_or(u32::MAX),
            log_bytes: self.log.size_bytes(),
        })
    }

    async fn confirm_formed(&self, cluster_id: ClusterId) -> AdminResult<()> {
        let state = self.state_of(cluster_id)?;
        if state.formed {
            return self.change(Change::ConfirmFormed { cluster_id }).await;
        }

        let deadline = Instant::now() + FORMING_TIMEOUT;
        self.check_all_have_leaders(&state)?;
        self.wait_until(deadline, is_ready_to_serve).await;
        let state = self.state()?;
        self.upgrade.check_new_cluster(&state).await?;
        if !is_ready_to_serve(&self.get_cluster().await?) {
            return Err(AdminError::TryLater("the replicas are still starting".into()));
        }

        let families =
            self.key_families.clone().unwrap_or_else(KeyFamilies::default_for_new_cluster);
        self.change(Change::SetKeyFamilies { families, is_standby: false }).await?;
        self.change(Change::ConfirmFormed { cluster_id }).await?;
        self.wait_until(deadline, |cluster| cluster.formed).await;
        Ok(())
    }

    async fn apply(&self, cluster_id: ClusterId, changes: Vec<Change>) -> AdminResult<()> {
        let state = self.state_of(cluster_id)?;
        for mut change in changes {
            // The level of old data cannot be raised until a lost member has been drained, and
            // such a level has only the change that sets all drains.
            if let Change::UpdateDraining { drain, undo } = &change
                && !state.allows(change.feature_level())
            {
                change = Change::SetDraining { nodes: state.draining_after(drain, undo) };
            }

            if let Change::RemoveMember { node } = change
                && self.overview(&state).waits_for_backup(node)
            {
                return Err(AdminError::TryLater(format!(
                    "{} has log entries that the archiver has not stored yet: try again in a \
                     moment",
                    self.cluster_view.name_of(node)
                )));
            }
            self.change(change).await?;
        }
        Ok(())
    }

    async fn recover(
        &self,
        cluster_id: ClusterId,
        lost: BTreeSet<NodeId>,
        accept: bool,
    ) -> AdminResult<RecoverResponse> {
        let state = self.state_of(cluster_id)?;
        self.recovery.recover(&state, lost, accept).await
    }

    async fn finalize_upgrade(&self, cluster_id: ClusterId) -> AdminResult<FeatureLevel> {
        let state = self.state_of(cluster_id)?;
        self.upgrade.finalize(&state).await
    }

    async fn reset_time(&self, cluster_id: ClusterId) -> AdminResult<ResetTimeResponse> {
        let state = self.state_of(cluster_id)?;
        let partitions = (0..state.partitions).map(PartitionId);
        let reset =
            Write::Database(DatabaseWrite::ResetTime { tolerance_ms: PARTITION_TOLERANCE_MS });
        let writes = partitions.map(|partition| self.router.write(partition, vec![reset.clone()]));

        let mut response = ResetTimeResponse::default();
        for replies in join_all(writes).await {
            let ahead_ms = match replies?.pop() {
                Some(Reply::Int(ahead_ms)) => ahead_ms.unsigned_abs(),
                _ => return Err(AdminError::TryLater("a partition is being restored".into())),
            };
            response.partitions += u32::from(ahead_ms > 0);
            response.ahead_ms = response.ahead_ms.max(ahead_ms);
        }
        Ok(response)
    }

    async fn step_down(&self, undo: bool) -> AdminResult<u32> {
        if !self.groups.send(Input::StepDown { undo }) {
            return Err(AdminError::TryLater("the node is overloaded or stopping".into()));
        }
        Ok(u32::try_from(self.cluster_view.leaderships()).unwrap_or(u32::MAX))
    }
}

impl AdminHandler {
    fn state(&self) -> AdminResult<Arc<ClusterState>> {
        if let Some(state) = self.cluster_view.topology().cluster.clone() {
            return Ok(state);
        }

        let mut message = "this node does not know the cluster's state yet".to_owned();
        if let Err(reason) = check_members(&self.genesis, FeatureLevel::NEWEST, &self.cluster_view)
        {
            message += &format!(" ({reason})");
        }
        Err(AdminError::TryLater(message))
    }

    /// Returns the cluster state, after checking that `cluster_id` identifies this cluster.
    fn state_of(&self, cluster_id: ClusterId) -> AdminResult<Arc<ClusterState>> {
        let state = self.state()?;
        if state.cluster_id != cluster_id {
            let actual = state.cluster_id;
            return Err(AdminError::Refused(format!("this is cluster {actual}, not {cluster_id}")));
        }
        Ok(state)
    }

    fn overview<'a>(&'a self, state: &'a ClusterState) -> Overview<'a> {
        Overview { cluster_view: &self.cluster_view, state, now_ms: self.clock.monotonic_ms() }
    }

    fn check_all_have_leaders(&self, state: &ClusterState) -> AdminResult<()> {
        match self.overview(state).leaderless() {
            0 => Ok(()),
            leaderless => Err(AdminError::TryLater(format!(
                "{leaderless} of {} partitions have no leader yet",
                state.partitions
            ))),
        }
    }

    /// Waits until `is_done` holds for this node's view of the cluster, or until `deadline` passes.
    async fn wait_until(&self, deadline: Instant, is_done: fn(&Cluster) -> bool) {
        while !self.get_cluster().await.is_ok_and(|cluster| is_done(&cluster))
            && Instant::now() < deadline
        {
            sleep(FORMING_INTERVAL).await;
        }
    }

    /// Commits a change to the cluster state through the meta group's leader.
    async fn change(&self, change: Change) -> AdminResult<()> {
        let changed = self.router.change(change).await;
        changed.map_err(|error| match self.state() {
            Ok(state) => AdminError::from(error).with_node_names(&state),
            Err(_) => AdminError::from(error),
        })
    }
}

/// Returns whether a new cluster has a feature level at which it serves, all its members are up,
/// and each Raft group has a leader and all of its replicas.
fn is_ready_to_serve(cluster: &Cluster) -> bool {
    cluster.feature_level >= FeatureLevel::OLDEST_SERVED.0
        && cluster.leaderless == 0
        && cluster.under_replicated == 0
        && cluster.members.iter().all(|member| member.alive)
}

#[cfg(test)]
mod tests {
    use flin_meta::GenesisMember;

    use super::*;

    #[test]
    fn messages_refer_to_members_by_name() {
        let member = |id: u64| GenesisMember {
            name: format!("demo-{}", id - 1),
            node_id: NodeId(id),
            peer_address: format!("demo-{id}:6383"),
            client_address: format!("demo-{id}:6384"),
            zone: String::new(),
        };
        let cluster_id = ClusterId(7);
        let partitions = 2;
        let members = (1..=2).map(member).collect();
        let state = Genesis { cluster_id, partitions, replication_factor: 1, members };
        let state = state.begin().unwrap();
        for (message, named) in [
            ("node 2 serves: drain it", "demo-1 serves: drain it"),
            ("from node 1 to node 2", "from demo-0 to demo-1"),
            ("node 7 is no member", "node 7 is no member"),
            ("no node that is left serves", "no node that is left serves"),
        ] {
            let error = AdminError::Refused(message.into()).with_node_names(&state);
            assert!(matches!(&error, AdminError::Refused(message) if message == named), "{error}");
        }
    }

    #[test]
    fn new_cluster_is_not_ready_without_its_level_its_leaders_and_its_replicas() {
        let ready = || Cluster { feature_level: FeatureLevel::NEWEST.0, ..Cluster::default() };
        assert!(is_ready_to_serve(&ready()));
        assert!(!is_ready_to_serve(&Cluster { feature_level: 1, ..ready() }));
        assert!(!is_ready_to_serve(&Cluster { leaderless: 64, ..ready() }));
        assert!(!is_ready_to_serve(&Cluster { under_replicated: 64, ..ready() }));
    }
}
