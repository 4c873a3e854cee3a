//! The backup service, which `flin backup` can call on any node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use flin_data::operation::{Refusal, Reply, Write, check_level};
use flin_data::partitioner::{KeyFamilies, Partitioner};
use flin_data::restore::{RestoreWrite, Row};
use flin_data::standby::{Role, StandbyPhase, StandbyStatus, StandbyWrite};
use flin_dispatch::keyspace::OperationError;
use flin_groups::clock::Clock;
use flin_groups::routing::cluster_view::ClusterView;
use flin_groups::routing::requests::{Batch, Operations, Requests, Route};
use flin_groups::routing::roles::ClusterRole;
use flin_groups::routing::router::Router;
use flin_membership::copy::AddressBook;
use flin_meta::ClusterState;
use flin_proto::admin::backup_server::{Backup, BackupServer};
use flin_proto::admin::{
    AdoptKeyFamiliesRequest, AdoptKeyFamiliesResponse, AdoptTiesRequest, AdoptTiesResponse,
    GetPositionRequest, GetPositionsRequest, GetPositionsResponse, HoldLogRequest, HoldLogResponse,
    ReadLogRequest, ReadLogResponse, ReadSnapshotRequest, ReadSnapshotResponse, ReadUsersRequest,
    ReadUsersResponse, RestoreRequest, RestoreResponse, SetDemotedRequest, SetDemotedResponse,
    StoredUser,
};
use flin_storage::ids::{ClusterId, FeatureLevel, NodeId, PartitionId};
use futures::{StreamExt, TryStreamExt, stream};
use tokio::time::timeout;
use tonic::service::Routes;
use tonic::{Code, Request, Response, Status};

use super::layout::Layout;
use super::log_search::LogSearch;
use super::relay::Relay;
use super::replica::{LOG_REPLACED, LocalReplicas, partition_id, unavailable};
use crate::answer::GrpcResult;
use crate::api::auth::Auth;
use crate::peer::transport::peers::Peers;

/// The maximum number of concurrent position requests.
const POSITION_CONCURRENCY: usize = 64;
/// The maximum request size. It leaves space for a page that ends with a field and a value of the
/// maximum length.
const REQUEST_BYTES_MAX: usize = 64 << 20;
/// The maximum length of the id in a hold, which every node repeats in its reports.
const BACKUP_ID_BYTES_MAX: usize = 128;
/// How long a change of role waits to be reported. Nodes report at least once a second.
const ROLE_REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// The service that backs up and restores the whole cluster.
pub(crate) struct BackupService {
    router: Router,
    cluster_view: Arc<ClusterView>,
    relay: Relay,
    layout: Layout,
    address_book: Arc<AddressBook>,
    /// The peer address that this node advertises, if it is configured.
    own_address: Option<String>,
    auth: Arc<Auth>,
    clock: Arc<dyn Clock>,
}

impl BackupService {
    /// Returns the service's routes for the gRPC port. `has_fixed_families` is true if the
    /// `key_families` setting is set.
    pub(crate) fn routes(
        local: Arc<LocalReplicas>,
        peers: Arc<Peers>,
        auth: Arc<Auth>,
        clock: Arc<dyn Clock>,
        has_fixed_families: bool,
    ) -> Routes {
        let router = local.router.clone();
        let layout =
            Layout { router, cluster_view: peers.cluster_view.clone(), has_fixed_families };
        let service = BackupService {
            router: local.router.clone(),
            cluster_view: peers.cluster_view.clone(),
            layout,
            address_book: peers.address_book.clone(),
            own_address: peers.credentials.address.clone(),
            relay: Relay::new(local, peers),
            auth,
            clock,
        };
        Routes::new(BackupServer::new(service).max_decoding_message_size(REQUEST_BYTES_MAX))
    }

    fn cluster(&self) -> Result<Arc<ClusterState>, Status> {
        self.router.topology().cluster.clone().ok_or_else(|| unavailable("the node is starting"))
    }

    /// Returns the cluster's state, provided that the cluster is ready to receive a restore.
    fn writable_cluster(&self) -> Result<Arc<ClusterState>, Status> {
        // The key families are not final until the cluster has formed.
        let cluster = self.cluster()?;
        if !cluster.formed {
            return Err(unavailable("the cluster is still forming"));
        }
        if !cluster.allows(FeatureLevel::OLDEST_SERVED) {
            return Err(unavailable("the cluster is still raising its feature level"));
        }
        Ok(cluster)
    }

    /// Returns the id under which the backups of `cluster` are stored.
    fn backup_id(&self, cluster: &ClusterState) -> Result<ClusterId, Status> {
        let own = cluster.members.get(&self.router.topology().node);
        if own.is_some_and(|member| self.address_book.is_foreign(&member.peer_address)) {
            return Err(unavailable("this copy of a cluster is not independent yet"));
        }

        // A node decides whether its cluster needs a new id before it records its new address.
        if let (Some(member), Some(address)) = (own, &self.own_address)
            && member.peer_address != *address
        {
            return Err(unavailable("the cluster has not recorded this node's new address yet"));
        }
        Ok(cluster.backup_id.unwrap_or(cluster.cluster_id))
    }

    fn leader(&self, partition: u32) -> Result<NodeId, Status> {
        let leader = self.router.topology().leaders.get(partition as usize).copied().flatten();
        leader.ok_or_else(|| unavailable(format!("partition {partition} has no leader")))
    }

    /// Waits briefly until the leaders report a role that `is_expected` accepts, so that a status
    /// request that follows a change shows the new role.
    async fn await_reported_role(&self, is_expected: impl Fn(ClusterRole) -> bool) {
        let reported = async {
            loop {
                // Subscribe first, so that a report that arrives during the check is not missed.
                let updated = self.cluster_view.roles.updated();
                let role = self.router.role().role;
                if role == ClusterRole::Unknown || is_expected(role) {
                    break;
                }
                updated.await;
            }
        };

        // The change itself has succeeded, even if its report is late.
        let _ = timeout(ROLE_REPORT_TIMEOUT, reported).await;
    }

    /// Returns whether every partition is an emptied standby that is waiting for its snapshot.
    async fn is_loading(&self) -> Result<bool, Status> {
        let replies = self.send(1, RestoreWrite::Standby(StandbyWrite::Inquire), None).await?;
        let is_loading = |reply| match StandbyStatus::from_reply(reply).map(|status| status.role) {
            Some(Role::Standby(standby)) => standby.phase == StandbyPhase::Loading,
            _ => false,
        };
        Ok(replies.into_iter().all(is_loading))
    }

    /// Applies a step of the restore `id`, either to the partition `only` or to all partitions that
    /// the step concerns.
    async fn send(
        &self,
        id: u64,
        write: RestoreWrite,
        only: Option<u32>,
    ) -> Result<Vec<Reply>, Status> {
        let cluster = self.writable_cluster()?;
        let shares = match only {
            None => by_partition(write, &cluster.partitioner())?,
            Some(number) if number < cluster.partitions.into() => {
                vec![(partition_id(number)?, write)]
            }
            Some(number) => {
                return Err(Status::invalid_argument(format!("there is no partition {number}")));
            }
        };

        let batch = |(partition, write)| Batch {
            partition,
            operations: Operations::Writes(vec![Write::Restore { id, write }]),
            route: Route::LEADER,
        };
        let mut replies = Vec::new();
        for result in self.router.run_all(shares.into_iter().map(batch).collect()).await {
            replies
                .extend(result.map_err(|error| OperationError::Failed { error, is_write: true })?);
        }
        Ok(replies)
    }
}

#[tonic::async_trait]
impl Backup for BackupService {
    async fn get_positions(
        &self,
        _: Request<GetPositionsRequest>,
    ) -> GrpcResult<GetPositionsResponse> {
        let cluster = self.cluster()?;
        let time_ms = self.clock.now().0;
        let position = |partition| async move {
            let answer =
                self.relay.get_position(self.leader(partition)?, GetPositionRequest { partition });
            answer.await.map(Response::into_inner)
        };
        let positions = stream::iter(0..u32::from(cluster.partitions))
            .map(position)
            .buffered(POSITION_CONCURRENCY);

        Ok(Response::new(GetPositionsResponse {
            cluster_id: self.backup_id(&cluster)?.to_string(),
            feature_level: cluster.feature_level.data_level().0,
            key_families: cluster.key_families.patterns(),
            may_adopt_key_families: !self.layout.has_fixed_families,
            tied_partitions: cluster.workload.tied().iter().map(|id| id.0.into()).collect(),
            time_ms,
            revision: cluster.revision,
            positions: positions.try_collect().await?,
        }))
    }

    async fn read_snapshot(
        &self,
        request: Request<ReadSnapshotRequest>,
    ) -> GrpcResult<ReadSnapshotResponse> {
        let request = request.into_inner();
        let node = match request.cursor {
            Some(cursor) => NodeId(cursor.node_id),
            None => self.leader(request.partition)?,
        };
        self.relay.read_snapshot(node, request).await
    }

    async fn read_log(&self, request: Request<ReadLogRequest>) -> GrpcResult<ReadLogResponse> {
        let request = request.into_inner();
        let leader = self.leader(request.partition)?;
        let gone = match self.relay.read_log(leader, request).await {
            Err(status)
                if status.code() == Code::OutOfRange && status.message() != LOG_REPLACED =>
            {
                status
            }
            answer => return answer,
        };

        let search = LogSearch {
            relay: &self.relay,
            cluster_view: &self.cluster_view,
            cluster: &*self.cluster()?,
            clock: &*self.clock,
        };
        search.run(leader, request).await?.map(Response::new).ok_or(gone)
    }

    async fn hold_log(&self, request: Request<HoldLogRequest>) -> GrpcResult<HoldLogResponse> {
        let HoldLogRequest { backup_id, revision, seconds } = request.into_inner();
        if !(1..=BACKUP_ID_BYTES_MAX).contains(&backup_id.len()) {
            return Err(Status::invalid_argument(format!(
                "the backup id must have 1 to {BACKUP_ID_BYTES_MAX} bytes"
            )));
        }

        let holds = &self.cluster_view.log_holds;
        let now = self.clock.now();
        holds.renew(&backup_id, revision, Duration::from_secs(seconds.into()), now);
        let is_awaited = holds.awaited(self.cluster()?.revision, now).is_some();
        Ok(Response::new(HoldLogResponse { is_awaited }))
    }

    async fn read_users(&self, _: Request<ReadUsersRequest>) -> GrpcResult<ReadUsersResponse> {
        if self.auth.is_stale() {
            return Err(unavailable("the node may not know the latest users"));
        }
        let cluster = self.cluster()?;
        let users = cluster.users.iter().map(|(name, user)| StoredUser {
            name: name.clone(),
            rules: user.rules.clone(),
            managed_by: user.managed_by.clone(),
        });
        Ok(Response::new(ReadUsersResponse { users: users.collect() }))
    }

    async fn restore(&self, request: Request<RestoreRequest>) -> GrpcResult<RestoreResponse> {
        let RestoreRequest { write, partition, checks_key_families } = request.into_inner();
        // Every tool from 0.5.0 on sets this field.
        if !checks_key_families {
            return Err(Status::invalid_argument("this needs version 0.5.0 or later of `flin`"));
        }

        let writes = Write::decode_all(write).unwrap_or_default();
        let level = writes.first().map_or(FeatureLevel::FIRST, Write::required_level);
        let Ok([Write::Restore { id: id @ 1.., write }]) = <[Write; 1]>::try_from(writes) else {
            return Err(Status::invalid_argument(
                "this is not a step of a restore that the node knows",
            ));
        };

        let is_finish = write == RestoreWrite::Finish;

        // A leader that runs the last release could not decode a step of a newer level.
        let replies = match check_level(self.writable_cluster()?.feature_level, level) {
            Ok(()) => self.send(id, write, partition).await?,
            Err(refusal) => vec![refusal.into()],
        };
        if is_finish {
            self.await_reported_role(|role| role == ClusterRole::Primary).await;
        }
        Ok(Response::new(RestoreResponse { replies: Reply::encode_all(&replies) }))
    }

    async fn set_demoted(
        &self,
        request: Request<SetDemotedRequest>,
    ) -> GrpcResult<SetDemotedResponse> {
        let is_demoted = request.into_inner().demoted;
        let step = if is_demoted { StandbyWrite::Demote } else { StandbyWrite::Resume };
        let id = rand::random::<u64>().max(1);

        // The first partition decides between an undo and a takeover, so no other partition may
        // reopen before it has.
        let targets = if is_demoted { &[None][..] } else { &[Some(0), None] };
        for only in targets {
            for reply in self.send(id, RestoreWrite::Standby(step.clone()), *only).await? {
                check_demotion(reply, is_demoted).map_err(Status::failed_precondition)?;
            }
        }

        self.await_reported_role(|role| match role {
            ClusterRole::Demoted { .. } => is_demoted,
            ClusterRole::Primary => !is_demoted,
            _ => false,
        })
        .await;
        Ok(Response::new(SetDemotedResponse {}))
    }

    async fn adopt_key_families(
        &self,
        request: Request<AdoptKeyFamiliesRequest>,
    ) -> GrpcResult<AdoptKeyFamiliesResponse> {
        let families = KeyFamilies::new(&request.get_ref().key_families)
            .map_err(|error| Status::invalid_argument(error.to_string()))?;

        let cluster = self.writable_cluster()?;
        if cluster.key_families != families {
            if self.layout.has_fixed_families || !self.is_loading().await? {
                return Err(Status::invalid_argument(format!(
                    "this cluster keeps its key families, {}: only an empty standby whose \
                     key_families is unset can take {families}",
                    cluster.key_families
                )));
            }
            self.layout.set_families(&families).await?;
        }

        self.layout.confirm_families(&families).await?;
        Ok(Response::new(AdoptKeyFamiliesResponse {}))
    }

    async fn adopt_ties(
        &self,
        request: Request<AdoptTiesRequest>,
    ) -> GrpcResult<AdoptTiesResponse> {
        let now_s = self.clock.now().0 / 1_000;
        self.layout.adopt_ties(&*self.writable_cluster()?, request.get_ref(), now_s).await?;
        Ok(Response::new(AdoptTiesResponse {}))
    }
}

/// Checks a partition's reply to a demotion, or to its undo if `is_demoted` is false. Returns the
/// reason if the partition has rejected the change.
fn check_demotion(reply: Reply, is_demoted: bool) -> Result<(), String> {
    match StandbyStatus::from_reply(reply).map(|status| status.role) {
        None => Err("a partition has sent no status".into()),
        Some(Role::Standby(_)) => Err(Refusal::Standby.to_string()),
        Some(Role::Primary | Role::Promoted { .. }) if is_demoted => {
            Err(Refusal::Restoring.to_string())
        }
        Some(Role::Superseded { successor, .. }) if !is_demoted => Err(format!(
            "cluster {successor} has taken over, so this cluster stays closed: make it a standby \
             of that cluster, or delete that cluster and run `flin cluster demote --undo --force`"
        )),
        Some(_) => Ok(()),
    }
}

/// Splits a restore step by partition. Rows go to their keys' partitions, and all other steps go to
/// every partition.
fn by_partition(
    write: RestoreWrite,
    partitioner: &Partitioner,
) -> Result<Vec<(PartitionId, RestoreWrite)>, Status> {
    let RestoreWrite::Rows(rows) = write else {
        return Ok((0..partitioner.partitions())
            .map(|partition| (PartitionId(partition), write.clone()))
            .collect());
    };

    let mut shares: BTreeMap<PartitionId, Vec<Row>> = BTreeMap::new();
    for row in rows {
        let key =
            row.user_key().ok_or_else(|| Status::invalid_argument("a row belongs to no key"))?;
        shares.entry(partitioner.partition_of(key)).or_default().push(row);
    }
    Ok(shares.into_iter().map(|(partition, rows)| (partition, RestoreWrite::Rows(rows))).collect())
}
