//! Finalizes an upgrade by raising the cluster's feature level once all nodes run the new version.

use std::sync::Arc;
use std::time::Duration;

use flin_engine::data_dir::DataDir;
use flin_groups::clock::Clock;
use flin_groups::membership::feature_level::{
    FeatureLevelRaise, NotUpgraded, UnsupportedUpgrade, check_versions, next_raise,
};
use flin_groups::routing::cluster_view::ClusterView;
use flin_groups::routing::router::Router;
use flin_meta::{Change, ClusterState};
use flin_proto::peer::PrepareFeatureLevelRequest;
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{GroupId, NodeId};
use futures::future::try_join_all;
use tokio::time::{Instant, sleep};
use tonic::Status;
use tracing::{info, warn};

use crate::api::grpc::admin::{AdminError, AdminResult};
use crate::peer::transport::peers::Peers;

/// How long a node may take to mark its data directory.
const PREPARE_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a new cluster waits for its nodes' reports, which arrive every second.
const FIRST_REPORTS_TIMEOUT: Duration = Duration::from_secs(2);
/// The length of the period, starting when a node first learns of a meta group leader, during which
/// the node exits if it finds a member that is too old. Every live member reports well within this
/// time.
const VERSION_CHECK_PERIOD: Duration = Duration::from_secs(10);
/// The interval between checks of a feature level that still needs to be raised.
const INTERVAL: Duration = Duration::from_millis(250);

/// The component that raises the cluster's feature level and marks this node's data directory with
/// a level.
pub(crate) struct UpgradeCoordinator {
    pub(crate) cluster_view: Arc<ClusterView>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) router: Router,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) directory: Arc<DataDir>,
}

impl UpgradeCoordinator {
    /// Raises the feature level to the newest level that all nodes support, and returns the
    /// cluster's level.
    ///
    /// # Errors
    /// Returns [`AdminError::Refused`] while a node is unresponsive or runs an older version than
    /// the others. Returns [`AdminError::TryLater`] if a node could not be prepared or has just
    /// joined. Nodes that have already been prepared can no longer start with an older version.
    pub(crate) async fn finalize(&self, state: &ClusterState) -> AdminResult<FeatureLevel> {
        let raise = next_raise(&self.cluster_view, state, self.clock.monotonic_ms());
        let raise = raise.map_err(|error| AdminError::Refused(error.to_string()))?;
        let Some(FeatureLevelRaise { level, members }) = raise else {
            return Ok(state.feature_level);
        };

        try_join_all(members.iter().map(|node| async move {
            self.prepare_member(*node, level).await.map_err(|status| {
                let name = state.members.get(node).map_or("", |member| &member.name);
                AdminError::TryLater(format!("cannot prepare {name}: {}", status.message()))
            })
        }))
        .await?;

        let change = Change::SetFeatureLevel { level, prepared: members };
        let changed = self.router.change(change).await;
        changed.map_err(|error| AdminError::from(error).with_node_names(state))?;
        info!(%level, "the upgrade is finalized: older versions can no longer start");
        Ok(level)
    }

    /// Raises the feature level of a cluster that is still forming. Such a cluster has no earlier
    /// version to roll back to.
    ///
    /// # Errors
    /// Returns [`AdminError::TryLater`] while an initial member is unresponsive, and
    /// [`AdminError::Refused`] if the members' versions differ.
    pub(crate) async fn finalize_new_cluster(&self, state: &ClusterState) -> AdminResult<()> {
        if state.allows(FeatureLevel::OLDEST_SERVED) {
            return Ok(());
        }

        let obstacle = || next_raise(&self.cluster_view, state, self.clock.monotonic_ms()).err();
        let deadline = Instant::now() + FIRST_REPORTS_TIMEOUT;
        while let Some(NotUpgraded::NoResponse(name)) = obstacle() {
            if Instant::now() >= deadline {
                let message =
                    format!("{name} does not respond, and a new cluster needs all its nodes");
                return Err(AdminError::TryLater(message));
            }
            sleep(INTERVAL).await;
        }
        self.finalize(state).await.map(drop)
    }

    /// Checks the members' versions until the cluster's feature level is high enough to exclude old
    /// versions. If the level is below [`FeatureLevel::OLDEST_SERVED`], raises it once all members
    /// support a newer level.
    ///
    /// Returns only if this node must exit because another member is too old.
    pub(crate) async fn upgrade_old_cluster(&self) -> UnsupportedUpgrade {
        // This node may have stopped in the middle of a finalization, in which case its cluster
        // state is outdated.
        let format = self.directory.identity().map(|identity| identity.format);
        let is_prepared = format.is_some_and(|format| format >= FeatureLevel::OLDEST_PEER);
        let view = &self.cluster_view;
        let mut connected_at = None;
        let mut logged = String::new();

        while !view.topology().allows(FeatureLevel::OLDEST_PEER) {
            let state = view.topology().cluster.clone();
            if let Some(state) =
                state.filter(|state| state.formed && !state.allows(FeatureLevel::OLDEST_PEER))
            {
                let leader = view.leadership(GroupId::META).leader;
                connected_at = connected_at.or_else(|| leader.map(|_| Instant::now()));

                // An old node that starts late must not take down nodes that are already serving
                // clients.
                let is_served = state.allows(FeatureLevel::OLDEST_SERVED);
                let is_established = is_served
                    && connected_at.is_some_and(|at| at.elapsed() >= VERSION_CHECK_PERIOD);

                let obstacle = match check_versions(view, &state, self.clock.monotonic_ms()) {
                    Err(unsupported) if !is_prepared && !is_established => return unsupported,
                    Err(UnsupportedUpgrade { name, version, .. }) => Some(format!(
                        "{name} runs Flin {version}, which is too old for this version; upgrade it"
                    )),
                    Ok(()) if !is_served && leader == Some(view.node()) => {
                        self.finalize(&state).await.err().map(|error| error.to_string())
                    }
                    Ok(()) => None,
                };
                if let Some(reason) = obstacle.filter(|reason| *reason != logged) {
                    warn!(
                        reason,
                        "the data is from an older version, and upgrading it requires all nodes"
                    );
                    logged = reason;
                }
            }
            sleep(INTERVAL).await;
        }
        std::future::pending().await
    }

    /// Durably marks this node's data directory with a feature level.
    ///
    /// # Errors
    /// Returns `FAILED_PRECONDITION` if this version does not support the level.
    pub(crate) async fn prepare(&self, level: FeatureLevel) -> Result<(), Status> {
        if level > FeatureLevel::NEWEST {
            let newest = FeatureLevel::NEWEST;
            return Err(Status::failed_precondition(format!(
                "this node knows feature levels up to {newest}, not {level}; upgrade it first"
            )));
        }

        let directory = self.directory.clone();
        let marked = tokio::task::spawn_blocking(move || directory.raise_format(level)).await;
        let marked = marked.map_err(|error| Status::internal(error.to_string()))?;
        marked.map_err(|error| Status::internal(error.to_string()))
    }

    async fn prepare_member(&self, node: NodeId, level: FeatureLevel) -> Result<(), Status> {
        if node == self.cluster_view.node() {
            return self.prepare(level).await;
        }

        let request = PrepareFeatureLevelRequest { level: level.0 };
        let request = self.peers.credentials.request(node, request);
        let preparing = async {
            self.peers.client(node).await?.prepare_feature_level(request).await.map(|_| ())
        };
        let prepared = tokio::time::timeout(PREPARE_TIMEOUT, preparing).await;
        prepared.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer in time")))
    }
}
