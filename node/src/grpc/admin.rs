//! Administration: what the operator and people ask of a node.

use std::collections::BTreeSet;
use std::future::Future;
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

/// Why an administrative request was not done.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdminError {
    /// It contradicts what is; asking again does not help. FAILED_PRECONDITION.
    #[error("{0}")]
    Refused(String),
    /// It cannot be done now. UNAVAILABLE.
    #[error("{0}")]
    TryLater(String),
}

impl AdminError {
    /// The same error with the names of members in place of their ids.
    pub(crate) fn with_node_names(self, state: &ClusterState) -> Self {
        match self {
            AdminError::Refused(words) => AdminError::Refused(state.with_node_names(&words)),
            AdminError::TryLater(words) => AdminError::TryLater(state.with_node_names(&words)),
        }
    }
}

impl From<RequestError> for AdminError {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Refused(words) => AdminError::Refused(words),
            error => AdminError::TryLater(error.to_string()),
        }
    }
}

/// What a node answers about itself and its cluster. The answers are the messages of `admin.proto`, whose
/// comments are the contract.
pub trait Administration: Send + Sync + 'static {
    /// The cluster as this node knows it.
    fn get_cluster(&self) -> impl Future<Output = Result<Cluster, AdminError>> + Send;

    /// Every partition, in order.
    fn list_partitions(
        &self,
    ) -> impl Future<Output = Result<ListPartitionsResponse, AdminError>> + Send;

    /// This node.
    fn get_node(&self) -> impl Future<Output = Result<Node, AdminError>> + Send;

    /// Declares the bootstrap recorded as done. Repeating it is no error.
    ///
    /// # Errors
    /// [`AdminError::Refused`] for another cluster's id, [`AdminError::TryLater`] while a partition has no
    /// leader, also in the groups that replace those of the genesis.
    fn confirm_formed(
        &self,
        cluster_id: ClusterId,
    ) -> impl Future<Output = Result<(), AdminError>> + Send;

    /// Hands every leadership over and leads no more, or may lead again with `undo`. Answers how many
    /// leaderships are still here.
    fn step_down(&self, undo: bool) -> impl Future<Output = Result<u32, AdminError>> + Send;

    /// Commits `changes` of members and settings in their order, up to the first one that fails.
    ///
    /// # Errors
    /// [`AdminError::Refused`] for another cluster's id, for a change that the meta group rejects,
    /// and for an update of single settings below feature level 4.
    fn apply(
        &self,
        cluster_id: ClusterId,
        changes: Vec<Change>,
    ) -> impl Future<Output = Result<(), AdminError>> + Send;

    /// Finds out what is left without `lost`, which never come back, and unless not `accept`ed does the next
    /// step of going on with that.
    ///
    /// # Errors
    /// [`AdminError::Refused`] for another cluster's id, for a node named as lost that answers, and for one that
    /// is not named and does not; [`AdminError::TryLater`] while something is still settling.
    fn recover(
        &self,
        cluster_id: ClusterId,
        lost: BTreeSet<NodeId>,
        accept: bool,
    ) -> impl Future<Output = Result<RecoverResponse, AdminError>> + Send;

    /// Raises the feature level to the newest one that all nodes know, and returns it.
    ///
    /// # Errors
    /// [`AdminError::Refused`] for another cluster's id, and while a node runs an older version than others or does not
    /// respond; [`AdminError::TryLater`] if it failed on the way.
    fn finalize_upgrade(
        &self,
        cluster_id: ClusterId,
    ) -> impl Future<Output = Result<FeatureLevel, AdminError>> + Send;

    /// Sets the time of the partitions back that are too far ahead of their leaders' clocks.
    ///
    /// # Errors
    /// [`AdminError::Refused`] for another cluster's id and below feature level 4; [`AdminError::TryLater`] if a partition has
    /// no leader.
    fn reset_time(
        &self,
        cluster_id: ClusterId,
    ) -> impl Future<Output = Result<ResetTimeResponse, AdminError>> + Send;
}

/// `flin.admin.v1.Admin` over an [`Administration`].
pub(crate) struct AdminService<A>(pub(crate) Arc<A>);

impl From<AdminError> for Status {
    fn from(error: AdminError) -> Status {
        match error {
            AdminError::Refused(words) => Status::failed_precondition(words),
            AdminError::TryLater(words) => Status::unavailable(words),
        }
    }
}

#[tonic::async_trait]
impl<A: Administration> Admin for AdminService<A> {
    async fn get_cluster(
        &self,
        _: Request<GetClusterRequest>,
    ) -> Result<Response<Cluster>, Status> {
        Ok(Response::new(self.0.get_cluster().await?))
    }

    async fn list_partitions(
        &self,
        _: Request<ListPartitionsRequest>,
    ) -> Result<Response<ListPartitionsResponse>, Status> {
        Ok(Response::new(self.0.list_partitions().await?))
    }

    async fn get_node(&self, _: Request<GetNodeRequest>) -> Result<Response<Node>, Status> {
        Ok(Response::new(self.0.get_node().await?))
    }

    async fn confirm_formed(
        &self,
        request: Request<ConfirmFormedRequest>,
    ) -> Result<Response<ConfirmFormedResponse>, Status> {
        let cluster_id = parse_cluster_id(&request.get_ref().cluster_id)?;
        self.0.confirm_formed(cluster_id).await?;
        Ok(Response::new(ConfirmFormedResponse {}))
    }

    async fn step_down(
        &self,
        request: Request<StepDownRequest>,
    ) -> Result<Response<StepDownResponse>, Status> {
        let remaining = self.0.step_down(request.get_ref().undo).await?;
        Ok(Response::new(StepDownResponse { remaining }))
    }

    async fn set_draining(
        &self,
        request: Request<SetDrainingRequest>,
    ) -> Result<Response<SetDrainingResponse>, Status> {
        let request = request.into_inner();
        let cluster_id = parse_cluster_id(&request.cluster_id)?;
        let nodes = parse_node_ids(request.node_ids)?;
        self.0.apply(cluster_id, vec![Change::SetDraining { nodes }]).await?;
        Ok(Response::new(SetDrainingResponse {}))
    }

    async fn update_draining(
        &self,
        request: Request<UpdateDrainingRequest>,
    ) -> Result<Response<UpdateDrainingResponse>, Status> {
        let request = request.into_inner();
        let cluster_id = parse_cluster_id(&request.cluster_id)?;
        let drain = parse_node_ids(request.drain_node_ids)?;
        let undo = parse_node_ids(request.undo_node_ids)?;
        if let Some(node) = drain.intersection(&undo).next() {
            return Err(Status::invalid_argument(format!("node {node} is in both lists")));
        }
        self.0.apply(cluster_id, vec![Change::UpdateDraining { drain, undo }]).await?;
        Ok(Response::new(UpdateDrainingResponse {}))
    }

    async fn remove_member(
        &self,
        request: Request<RemoveMemberRequest>,
    ) -> Result<Response<RemoveMemberResponse>, Status> {
        let request = request.into_inner();
        let cluster_id = parse_cluster_id(&request.cluster_id)?;
        let node = parse_node_id(request.node_id)?;
        self.0.apply(cluster_id, vec![Change::RemoveMember { node }]).await?;
        Ok(Response::new(RemoveMemberResponse {}))
    }

    async fn configure(
        &self,
        request: Request<ConfigureRequest>,
    ) -> Result<Response<ConfigureResponse>, Status> {
        let request = request.into_inner();
        let cluster_id = parse_cluster_id(&request.cluster_id)?;
        self.0.apply(cluster_id, parse_changes(&request)?).await?;
        Ok(Response::new(ConfigureResponse {}))
    }

    async fn update_rebalance(
        &self,
        request: Request<UpdateRebalanceRequest>,
    ) -> Result<Response<UpdateRebalanceResponse>, Status> {
        let request = request.into_inner();
        let cluster_id = parse_cluster_id(&request.cluster_id)?;
        request.max_moves.map(check_max_moves).transpose()?;
        let update = RebalanceUpdate {
            paused: request.paused,
            max_moves: request.max_moves,
            bytes_per_second: request.bytes_per_second,
            replace_after_seconds: request.replace_after_seconds,
        };
        self.0.apply(cluster_id, vec![Change::UpdateRebalance { update }]).await?;
        Ok(Response::new(UpdateRebalanceResponse {}))
    }

    async fn set_raft_groups(
        &self,
        request: Request<SetRaftGroupsRequest>,
    ) -> Result<Response<SetRaftGroupsResponse>, Status> {
        let SetRaftGroupsRequest { cluster_id, count } = request.into_inner();
        let too_many = |_| {
            Status::invalid_argument(format!("{count} Raft groups are more than the partitions"))
        };
        let count = u16::try_from(count).map_err(too_many)?;

        // 0 lets the number follow the nodes.
        let change = Change::SetRaftGroups { count: (count > 0).then_some(count) };
        self.0.apply(parse_cluster_id(&cluster_id)?, vec![change]).await?;
        Ok(Response::new(SetRaftGroupsResponse {}))
    }

    async fn recover(
        &self,
        request: Request<RecoverRequest>,
    ) -> Result<Response<RecoverResponse>, Status> {
        let request = request.into_inner();
        let cluster_id = parse_cluster_id(&request.cluster_id)?;
        let lost = parse_node_ids(request.lost_node_ids)?;
        let accept = request.accept_data_loss;
        Ok(Response::new(self.0.recover(cluster_id, lost, accept).await?))
    }

    async fn finalize_upgrade(
        &self,
        request: Request<FinalizeUpgradeRequest>,
    ) -> Result<Response<FinalizeUpgradeResponse>, Status> {
        let cluster_id = parse_cluster_id(&request.get_ref().cluster_id)?;
        let FeatureLevel(feature_level) = self.0.finalize_upgrade(cluster_id).await?;
        Ok(Response::new(FinalizeUpgradeResponse { feature_level }))
    }

    async fn reset_time(
        &self,
        request: Request<ResetTimeRequest>,
    ) -> Result<Response<ResetTimeResponse>, Status> {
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
    let words = format!("max_moves must be from 1 to {MOVES_MAX}, not {max_moves}");
    Err(Status::invalid_argument(words))
}

/// The change that may be refused comes first: if it is, nothing has changed.
fn parse_changes(request: &ConfigureRequest) -> Result<Vec<Change>, Status> {
    let invalid = |words: String| Err(Status::invalid_argument(words));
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
