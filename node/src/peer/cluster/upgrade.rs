//! Finalizes an upgrade by raising the cluster's feature level once all nodes run the new version.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use flin_engine::data_dir::DataDir;
use flin_groups::clock::Clock;
use flin_groups::membership::feature_level::{
    FeatureLevelRaise, NotUpgraded, UnsupportedUpgrade, check_versions, next_raise,
};
use flin_groups::membership::log_filter::LogFilter;
use flin_groups::routing::cluster_view::ClusterView;
use flin_groups::routing::router::Router;
use flin_meta::{Change, ClusterState};
use flin_proto::peer::PrepareFeatureLevelRequest;
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::NodeId;
use futures::future::try_join_all;
use tokio::time::sleep;
use tonic::Status;
use tracing::{info, warn};

use crate::api::grpc::admin::{AdminError, AdminResult};
use crate::peer::transport::peers::Peers;

/// How long a node may take to mark its data directory.
const PREPARE_TIMEOUT: Duration = Duration::from_secs(3);

/// The interval between checks of the members' reports.
const INTERVAL: Duration = Duration::from_millis(50);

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
    /// Raises the feature level to the one that [`next_raise`] chooses, and returns the cluster's
    /// level.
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

        self.prepare_members(state, &members, level).await?;
        let change = Change::SetFeatureLevel { level, prepared: members };
        let changed = self.router.change(change).await;
        changed.map_err(|error| AdminError::from(error).with_node_names(state))?;
        info!(%level, "raised the feature level; versions that do not support it cannot start");
        Ok(level)
    }

    /// Checks that all members of a forming cluster are up and run the same version, and that no
    /// older version can start on their data.
    ///
    /// # Errors
    /// Returns [`AdminError::TryLater`] while an initial member is unresponsive, and
    /// [`AdminError::Refused`] if the members' versions differ.
    pub(crate) async fn check_new_cluster(&self, state: &ClusterState) -> AdminResult<()> {
        match next_raise(&self.cluster_view, state, self.clock.monotonic_ms()) {
            Ok(_) => {}
            Err(NotUpgraded::NoResponse(name)) => {
                let message =
                    format!("{name} does not respond, and a new cluster needs all its nodes");
                return Err(AdminError::TryLater(message));
            }
            Err(older) => return Err(AdminError::Refused(older.to_string())),
        }

        // The last release may have created a member's data directory.
        let members = state.members.keys().copied().collect();
        self.prepare_members(state, &members, state.feature_level).await
    }

    /// Raises a cluster that is below [`FeatureLevel::OLDEST_SERVED`] to that level, as soon as all
    /// members are up. Every node of this version does so, because the meta group's leader may run
    /// the last release.
    ///
    /// Returns only if this node must exit because another member is too old.
    pub(crate) async fn upgrade_old_cluster(&self) -> UnsupportedUpgrade {
        let mut filter = LogFilter::new(self.clock.monotonic_ms());
        loop {
            if let Some(state) = self.cluster_view.topology().cluster.clone() {
                // Decide and raise based on the same state. With a later state, `finalize` could go
                // on to the newest level.
                if state.allows(FeatureLevel::OLDEST_SERVED) {
                    return std::future::pending().await;
                }

                let now_ms = self.clock.monotonic_ms();
                if let Err(unsupported) = check_versions(&self.cluster_view, &state, now_ms) {
                    return unsupported;
                }

                if let Err(error) = self.finalize(&state).await
                    && filter.passes(&error.to_string(), now_ms)
                {
                    warn!(reason = %error, "cannot serve until the feature level is raised");
                }
            }
            sleep(INTERVAL).await;
        }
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

    /// Marks the data directory of each of `members` with `level`.
    async fn prepare_members(
        &self,
        state: &ClusterState,
        members: &BTreeSet<NodeId>,
        level: FeatureLevel,
    ) -> AdminResult<()> {
        let prepared = members.iter().map(|node| async move {
            self.prepare_member(*node, level).await.map_err(|status| {
                let name = &state.members[node].name;
                AdminError::TryLater(format!("cannot prepare {name}: {}", status.message()))
            })
        });
        try_join_all(prepared).await.map(drop)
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
