//! The admin gRPC service, which the operator and administrators call on a node.

use std::collections::BTreeSet;
use std::sync::Arc;

use flin_groups::routing::requests::RequestError;
use flin_meta::{Change, ClusterState, MOVES_MAX, RebalanceSettings, RebalanceUpdate};
use flin_proto::admin::admin_server::Admin;
use flin_proto::admin::{
    Cluster, ConfigureRequest, ConfigureResponse, ConfirmFormedRequest, ConfirmFormedResponse,
    FinalizeUpgradeRequest, FinalizeUpgradeResponse, GetClusterRequest, GetNodeRequest,
    ListPartitionsRequest, ListPartitionsResponse, Node, RecoverRequest, RecoverResponse,
    RemoveMemberRequest, RemoveMemberResponse, ResetTimeRequest, ResetTimeResponse,
    SetDrainingRequest, SetDrainingResponse, SetRaftGroupsRequest, SetRaftGroupsResponse,
    StepDownRequest, StepDownResponse, UpdateDrainingRequest, UpdateDrainingResponse,
    UpdateRebalanceRequest, UpdateRebalanceResponse,
};
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{BadClusterId, ClusterId, NodeId};
use tonic::{Request, Response, Status};

use crate::answer::GrpcResult;
use crate::api::auth::{Login, redact_status};

/// The result of an administrative request.
pub type AdminResult<T> = Result<T, AdminError>;

/// The reason that an administrative request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdminError {
    /// The request conflicts with the current state, and retrying will not help. Maps to
    /// `FAILED_PRECONDITION`.
    #[error("{0}")]
    Refused(String),
    /// The request cannot be executed right now. Maps to `UNAVAILABLE`.
    #[error("{0}")]
    TryLater(String),
}

impl AdminError {
    /// Returns this error with member ids replaced by member names.
    pub(crate) fn with_node_names(self, state: &ClusterState) -> Self {
        match self {
            AdminError::Refused(message) => AdminError::Refused(state.with_node_names(&message)),
            AdminError::TryLater(message) => AdminError::TryLater(state.with_node_names(&message)),
        }
    }
}

impl From<RequestError> for AdminError {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Refused(message) => AdminError::Refused(message),
            error => AdminError::TryLater(error.to_string()),
        }
    }
}

/// A node's interface for inspecting and administering itself and its cluster. The responses are
/// the messages in `admin.proto`, whose comments define the contract.
#[tonic::async_trait]
pub trait Administration: Send + Sync + 'static {
    /// Returns this node's view of the cluster.
    async fn get_cluster(&self) -> AdminResult<Cluster>;

    /// Returns every partition, in order.
    async fn list_partitions(&self) -> AdminResult<ListPartitionsResponse>;

    /// Returns the status of this node.
    async fn get_node(&self) -> AdminResult<Node>;

    /// Records that the bootstrap is complete. Calling this again is not an error.
    ///
    /// # Errors
    /// Returns [`AdminError::Refused`] for another cluster's id. Returns [`AdminError::TryLater`]
    /// while any partition has no leader, including in the Raft groups that replace the genesis
    /// groups.
    async fn confirm_formed(&self, cluster_id: ClusterId) -> AdminResult<()>;

    /// Transfers all of this node's leaderships and stops it from leading. With `undo`, allows it
    /// to lead again. Returns the number of leaderships that remain on this node.
    async fn step_down(&self, undo: bool) -> AdminResult<u32>;

    /// Commits `changes` to members and settings in order, stopping at the first failure.
    ///
    /// # Errors
    /// Returns [`AdminError::Refused`] for another cluster's id, for a change that the meta group
    /// rejects, and for an update of individual settings below feature level 4.
    async fn apply(&self, cluster_id: ClusterId, changes: Vec<Change>) -> AdminResult<()>;

    /// Determines what remains of the cluster without the `lost` nodes, which will never return. If
    /// `accept` is true, also performs the next step of recovering from what remains.
    ///
    /// # Errors
    /// Returns [`AdminError::Refused`] for another cluster's id, if a node listed as lost responds,
    /// or if an unlisted node does not respond. Returns [`AdminError::TryLater`] while the cluster
    /// is still settling.
    async fn recover(
        &self,
        cluster_id: ClusterId,
        lost: BTreeSet<NodeId>,
        accept: bool,
    ) -> AdminResult<RecoverResponse>;

    /// Raises the feature level to the newest level that all nodes support, and returns that level.
    ///
    /// # Errors
    /// Returns [`AdminError::Refused`] for another cluster's id, and while a node is unresponsive
    /// or runs an older version than the others. Returns [`AdminError::TryLater`] if the operation
    /// failed partway through.
    async fn finalize_upgrade(&self, cluster_id: ClusterId) -> AdminResult<FeatureLevel>;

    /// Resets the time of partitions that are too far ahead of their leaders' clocks.
    ///
    /// # Errors
    /// Returns [`AdminError::Refused`] for another cluster's id, and below feature level 4. Returns
    /// [`AdminError::TryLater`] if a partition has no leader.
    async fn reset_time(&self, cluster_id: ClusterId) -> AdminResult<ResetTimeResponse>;
}

/// The `flin.admin.v1.Admin` service, backed by an [`Administration`].
pub(crate) struct AdminService(pub(crate) Arc<dyn Administration>);

impl AdminService {
    /// Commits `changes` and responds with an empty message.
    async fn apply<T: Default>(
        &self,
        cluster_id: ClusterId,
        changes: Vec<Change>,
    ) -> GrpcResult<T> {
        self.0.apply(cluster_id, changes).await?;
        Ok(Response::new(T::default()))
    }
}

impl From<AdminError> for Status {
    fn from(error: AdminError) -> Status {
        match error {
            AdminError::Refused(message) => Status::failed_precondition(message),
            AdminError::TryLater(message) => Status::unavailable(message),
        }
    }
}

#[tonic::async_trait]
impl Admin for AdminService {
    async fn get_cluster(&self, request: Request<GetClusterRequest>) -> GrpcResult<Cluster> {
        let mut cluster = self.0.get_cluster().await?;
        redact_status(&mut cluster, request.extensions().get::<Login>());
        Ok(Response::new(cluster))
    }

    async fn list_partitions(
        &self,
        _: Request<ListPartitionsRequest>,
    ) -> GrpcResult<ListPartitionsResponse> {
        Ok(Response::new(self.0.list_partitions().await?))
    }

    async fn get_node(&self, _: Request<GetNodeRequest>) -> GrpcResult<Node> {
        Ok(Response::new(self.0.get_node().await?))
    }

    async fn confirm_formed(
        &self,
        request: Request<ConfirmFormedRequest>,
    ) -> GrpcResult<ConfirmFormedResponse> {
        let cluster_id = parse_cluster_id(&request.get_ref().cluster_id)?;
        self.0.confirm_formed(cluster_id).await?;
        Ok(Response::new(ConfirmFormedResponse {}))
    }

    async fn step_down(&self, request: Request<StepDownRequest>) -> GrpcResult<StepDownResponse> {
        let remaining = self.0.step_down(request.get_ref().undo).await?;
        Ok(Response::new(StepDownResponse { remaining }))
    }

    async fn set_draining(
        &self,
        request: Request<SetDrainingRequest>,
    ) -> GrpcResult<SetDrainingResponse> {
        let request = request.into_inner();
        let cluster_id = parse_cluster_id(&request.cluster_id)?;
        let nodes = parse_node_ids(request.node_ids)?;
        self.apply(cluster_id, vec![Change::SetDraining { nodes }]).await
    }

    async fn update_draining(
        &self,
        request: Request<UpdateDrainingRequest>,
    ) -> GrpcResult<UpdateDrainingResponse> {
        let request = request.into_inner();
        let cluster_id = parse_cluster_id(&request.cluster_id)?;
        let drain = parse_node_ids(request.drain_node_ids)?;
        let undo = parse_node_ids(request.undo_node_ids)?;
        if let Some(node) = drain.intersection(&undo).next() {
            return Err(Status::invalid_argument(format!("node {node} is in both lists")));
        }
        self.apply(cluster_id, vec![Change::UpdateDraining { drain, undo }]).await
    }

    async fn remove_member(
        &self,
        request: Request<RemoveMemberRequest>,
    ) -> GrpcResult<RemoveMemberResponse> {
        let request = request.into_inner();
        let cluster_id = parse_cluster_id(&request.cluster_id)?;
        let node = parse_node_id(request.node_id)?;
        self.apply(cluster_id, vec![Change::RemoveMember { node }]).await
    }

    async fn configure(&self, request: Request<ConfigureRequest>) -> GrpcResult<ConfigureResponse> {
        let request = request.into_inner();
        self.apply(parse_cluster_id(&request.cluster_id)?, parse_changes(&request)?).await
    }

    async fn update_rebalance(
        &self,
        request: Request<UpdateRebalanceRequest>,
    ) -> GrpcResult<UpdateRebalanceResponse> {
        let request = request.into_inner();
        let cluster_id = parse_cluster_id(&request.cluster_id)?;
        request.max_moves.map(check_max_moves).transpose()?;
        let update = RebalanceUpdate {
            paused: request.paused,
            max_moves: request.max_moves,
            bytes_per_second: request.bytes_per_second,
            replace_after_seconds: request.replace_after_seconds,
        };
        self.apply(cluster_id, vec![Change::UpdateRebalance { update }]).await
    }

    async fn set_raft_groups(
        &self,
        request: Request<SetRaftGroupsRequest>,
    ) -> GrpcResult<SetRaftGroupsResponse> {
        let SetRaftGroupsRequest { cluster_id, count } = request.into_inner();
        let too_many = |_| {
            Status::invalid_argument(format!("{count} Raft groups are more than the partitions"))
        };
        let count = u16::try_from(count).map_err(too_many)?;

        // A count of 0 lets the number of Raft groups follow the number of nodes.
        let change = Change::SetRaftGroups { count: (count > 0).then_some(count) };
        self.apply(parse_cluster_id(&cluster_id)?, vec![change]).await
    }

    async fn recover(&self, request: Request<RecoverRequest>) -> GrpcResult<RecoverResponse> {
        let request = request.into_inner();
        let cluster_id = parse_cluster_id(&request.cluster_id)?;
        let lost = parse_node_ids(request.lost_node_ids)?;
        Ok(Response::new(self.0.recover(cluster_id, lost, request.accept_data_loss).await?))
    }

    async fn finalize_upgrade(
        &self,
        request: Request<FinalizeUpgradeRequest>,
    ) -> GrpcResult<FinalizeUpgradeResponse> {
        let cluster_id = parse_cluster_id(&request.get_ref().cluster_id)?;
        let FeatureLevel(feature_level) = self.0.finalize_upgrade(cluster_id).await?;
        Ok(Response::new(FinalizeUpgradeResponse { feature_level }))
    }

    async fn reset_time(
        &self,
        request: Request<ResetTimeRequest>,
    ) -> GrpcResult<ResetTimeResponse> {
        let cluster_id = parse_cluster_id(&request.get_ref().cluster_id)?;
        Ok(Response::new(self.0.reset_time(cluster_id).await?))
    }
}

fn parse_cluster_id(text: &str) -> Result<ClusterId, Status> {
    text.parse().map_err(|error: BadClusterId| Status::invalid_argument(error.to_string()))
}

fn parse_node_id(number: u64) -> Result<NodeId, Status> {
    match number {
        0 => Err(Status::invalid_argument("0 is no node; ids are those that GetCluster tells")),
        number => Ok(NodeId(number)),
    }
}

fn parse_node_ids(numbers: Vec<u64>) -> Result<BTreeSet<NodeId>, Status> {
    numbers.into_iter().map(parse_node_id).collect()
}

fn check_max_moves(max_moves: u32) -> Result<(), Status> {
    if (1..=MOVES_MAX).contains(&max_moves) {
        return Ok(());
    }
    let message = format!("max_moves must be from 1 to {MOVES_MAX}, not {max_moves}");
    Err(Status::invalid_argument(message))
}

/// Converts a request into changes. The change that can be rejected comes first, so that a
/// rejection leaves everything unchanged.
fn parse_changes(request: &ConfigureRequest) -> Result<Vec<Change>, Status> {
    let invalid = |message: String| Err(Status::invalid_argument(message));
    let mut changes = match request.replication_factor {
        0 => Vec::new(),
        factor @ (1 | 3 | 5) => {
            vec![Change::SetReplicationFactor { replication_factor: factor as u8 }]
        }
        other => return invalid(format!("replication_factor must be 1, 3 or 5, not {other}")),
    };

    if let Some(given) = request.rebalance {
        check_max_moves(given.max_moves)?;
        let settings = RebalanceSettings {
            paused: given.paused,
            max_moves: given.max_moves,
            bytes_per_second: given.bytes_per_second,
            replace_after_seconds: given.replace_after_seconds,
        };
        changes.push(Change::SetRebalance { settings });
    }
    Ok(changes)
}
