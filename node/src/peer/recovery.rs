//! Connects [`flin_membership::recovery`] to this node's peers and data directory.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use flin_engine::data_dir::RECOVERY_FILE;
use flin_engine::disk::{if_exists, sync_dir, write_durably};
use flin_groups::clock::Clock;
use flin_groups::routing::cluster_view::ClusterView;
use flin_groups::routing::requests::RequestError;
use flin_groups::routing::router::Router;
use flin_membership::answer::Refusal;
use flin_membership::recovery::{Coordinator, ForceError, Order, Survivors, carry_out, survey};
use flin_meta::{Change, ClusterState, Sighting};
use flin_proto::admin::RecoverResponse;
use flin_proto::peer::{ForceRecoverRequest, SurveyRequest, SurveyResponse};
use flin_storage::engine::Engine;
use flin_storage::ids::{GroupId, NodeId};
use flin_storage::log::Log;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tracing::warn;

use crate::api::grpc::admin::{AdminError, AdminResult};
use crate::peer::transport::peers::Peers;

/// The reason that a recovery order could not be carried out. The order stays on disk and is
/// retried at the next start.
#[derive(Debug, thiserror::Error)]
pub enum ForceRecoverError {
    /// The file cannot be read or removed.
    #[error("the recovery order in the data directory cannot be used")]
    File(#[from] io::Error),
    /// The log or the engine failed.
    #[error(transparent)]
    Data(#[from] ForceError),
}

/// Carries out the recovery order in `directory`, if there is one, and then removes it.
pub(crate) fn force_recover(
    directory: &Path,
    node: NodeId,
    engine: &Arc<dyn Engine>,
    log: &Arc<dyn Log>,
) -> Result<(), ForceRecoverError> {
    let path = directory.join(RECOVERY_FILE);
    let Some(bytes) = if_exists(fs::read(&path))? else { return Ok(()) };
    let order: Order = serde_json::from_slice(&bytes).map_err(io::Error::from)?;

    if order.node() == node {
        carry_out(&order, engine, log)?;
    }

    fs::remove_file(path)?;
    Ok(sync_dir(directory)?)
}

/// The component that coordinates recoveries and handles surveys and orders from other nodes.
pub(crate) struct RecoveryCoordinator {
    pub(crate) cluster_view: Arc<ClusterView>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) router: Router,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) log: Arc<dyn Log>,
    /// The node's data directory.
    pub(crate) directory: PathBuf,
    /// The token that restarts the node when it is cancelled.
    pub(crate) restart: CancellationToken,
}

impl RecoveryCoordinator {
    /// Runs a recovery. See [`Coordinator::recover`].
    pub(crate) async fn recover(
        &self,
        state: &ClusterState,
        lost: BTreeSet<NodeId>,
        accept: bool,
    ) -> AdminResult<RecoverResponse> {
        let coordinator =
            Coordinator { cluster_view: &self.cluster_view, clock: &*self.clock, survivors: self };
        coordinator.recover(state, lost, accept).await.map_err(|refusal| match refusal {
            Refusal::Rejected(reason) => AdminError::Refused(reason),
            Refusal::Unavailable(reason) => AdminError::TryLater(reason),
        })
    }

    /// Responds to a survey with the state of this node's replicas.
    pub(crate) async fn answer_survey(&self) -> Result<SurveyResponse, Status> {
        let replicas = self.replicas().await?;
        Ok(survey::encode(replicas, self.cluster_view.topology().cluster.as_deref()))
    }

    /// Durably stores a recovery order. The node restarts shortly after this returns.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if the order cannot be parsed, and `FAILED_PRECONDITION` if a
    /// replica has changed since the survey.
    pub(crate) async fn store_order(&self, json: &[u8]) -> Result<(), Status> {
        let order: Order = serde_json::from_slice(json)
            .map_err(|error| Status::invalid_argument(format!("not a recovery order: {error}")))?;
        let replicas = self.replicas().await?;
        order
            .check(self.peers.credentials.cluster, self.cluster_view.node(), &replicas)
            .map_err(Status::failed_precondition)?;

        let directory = self.directory.clone();
        let json = json.to_vec();
        spawn_blocking(move || write_durably(&directory, RECOVERY_FILE, &json))
            .await
            .map_err(|error| Status::internal(error.to_string()))?
            .map_err(|error| Status::internal(format!("write the recovery order: {error}")))?;

        warn!("restarting to recover groups that lost their quorum");
        self.restart.cancel();
        Ok(())
    }

    async fn replicas(&self) -> Result<BTreeMap<GroupId, Sighting>, Status> {
        let engine = self.engine.clone();
        let log = self.log.clone();
        let cluster_view = self.cluster_view.clone();

        spawn_blocking(move || survey::replicas(&*engine, &*log, &cluster_view))
            .await
            .map_err(|error| Status::internal(error.to_string()))?
            .map_err(|error| Status::internal(error.to_string()))
    }
}

impl Survivors for RecoveryCoordinator {
    async fn survey(&self, node: NodeId) -> Result<SurveyResponse, String> {
        let call = async {
            if node == self.cluster_view.node() {
                return self.answer_survey().await;
            }

            let request = self.peers.credentials.request(node, SurveyRequest {});
            Ok(self.peers.client(node).await?.survey(request).await?.into_inner())
        };
        call.await.map_err(|status| status.message().to_owned())
    }

    async fn send_order(&self, order: &Order) -> Result<(), String> {
        let node = order.node();
        let json = serde_json::to_vec(order).expect("an order always serializes to JSON");
        let call = async {
            if node == self.cluster_view.node() {
                return self.store_order(&json).await;
            }

            let request = ForceRecoverRequest { order: json.into() };
            let request = self.peers.credentials.request(node, request);
            self.peers.client(node).await?.go_on_alone(request).await.map(drop)
        };
        call.await.map_err(|status| status.message().to_owned())
    }

    async fn commit(&self, change: Change) -> Result<(), RequestError> {
        self.router.change(change).await
    }
}
