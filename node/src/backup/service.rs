//! The service that `flin backup` calls on any node.

use std::collections::BTreeMap;
use std::sync::Arc;

use flin_data::operation::{Refusal, Reply, Write};
use flin_data::restore::{RestoreWrite, Row};
use flin_data::slot::partition_of_key;
use flin_data::standby::{Role, StandbyStatus, StandbyWrite};
use flin_dispatch::keyspace::OperationError;
use flin_groups::clock::Clock;
use flin_groups::routing::requests::{Batch, Operations, Requests, Route};
use flin_groups::routing::router::Router;
use flin_membership::copy::AddressBook;
use flin_meta::ClusterState;
use flin_proto::admin::backup_server::{Backup, BackupServer};
use flin_proto::admin::{
    GetPositionRequest, GetPositionsRequest, GetPositionsResponse, ReadLogRequest, ReadLogResponse,
    ReadSnapshotRequest, ReadSnapshotResponse, ReadUsersRequest, ReadUsersResponse, RestoreRequest,
    RestoreResponse, SetDemotedRequest, SetDemotedResponse, StoredUser,
};
use flin_storage::ids::{ClusterId, FeatureLevel, NodeId, PartitionId};
use futures::{StreamExt, TryStreamExt, stream};
use tonic::service::Routes;
use tonic::{Code, Request, Response, Status};

use super::relay::Relay;
use super::replica::{LocalReplicas, partition_id, unavailable};
use crate::answer::Answer;
use crate::auth::Auth;
use crate::transport::peers::Peers;

/// How many positions are asked for at a time.
const POSITIONS_AT_ONCE: usize = 64;
/// Room for a page that ends with the longest field and value.
const REQUEST_BYTES_MAX: usize = 64 << 20;

/// Backups of the whole cluster.
pub(crate) struct BackupService {
    router: Router,
    relay: Relay,
    address_book: Arc<AddressBook>,
    auth: Arc<Auth>,
    clock: Arc<dyn Clock>,
}

impl BackupService {
    /// The service, for the gRPC port.
    pub(crate) fn routes(
        local: Arc<LocalReplicas>,
        peers: Arc<Peers>,
        auth: Arc<Auth>,
        clock: Arc<dyn Clock>,
    ) -> Routes {
        let service = BackupService {
            router: local.router.clone(),
            address_book: peers.address_book.clone(),
            relay: Relay::new(local, peers),
            auth,
            clock,
        };
        Routes::new(BackupServer::new(service).max_decoding_message_size(REQUEST_BYTES_MAX))
    }

    fn cluster(&self) -> Result<Arc<ClusterState>, Status> {
        self.router.topology().cluster.clone().ok_or_else(|| unavailable("the node is starting"))
    }

    /// The id under which the backups of `cluster` are stored.
    fn backup_id(&self, cluster: &ClusterState) -> Result<ClusterId, Status> {
        let own = cluster.members.get(&self.router.topology().node);
        if own.is_some_and(|member| self.address_book.is_foreign(&member.peer_address)) {
            return Err(unavailable("this copy of a cluster is not independent yet"));
        }
        Ok(cluster.backup_id.unwrap_or(cluster.cluster_id))
    }

    fn leader(&self, partition: u32) -> Result<NodeId, Status> {
        let leader = self.router.topology().leaders.get(partition as usize).copied().flatten();
        leader.ok_or_else(|| unavailable(format!("partition {partition} has no leader")))
    }

    /// Applies a step of the restore `id`, in one partition or where it belongs.
    async fn send(
        &self,
        id: u64,
        write: RestoreWrite,
        only: Option<u32>,
    ) -> Result<Vec<Reply>, Status> {
        let cluster = self.cluster()?;
        // A leader of 0.3.0 could not decode it.
        let is_new = matches!(write, RestoreWrite::InquireFormat4 | RestoreWrite::Standby(_));
        if is_new && !cluster.allows(FeatureLevel::FOURTH) {
            return Ok(vec![Refusal::NeedsUpgrade.into()]);
        }

        let shares = match only {
            None => by_partition(write, cluster.partitions)?,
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
    async fn get_positions(&self, _: Request<GetPositionsRequest>) -> Answer<GetPositionsResponse> {
        let (cluster, time_ms) = (self.cluster()?, self.clock.now().0);
        let position = |partition| async move {
            let answer =
                self.relay.get_position(self.leader(partition)?, GetPositionRequest { partition });
            answer.await.map(Response::into_inner)
        };
        let positions = stream::iter(0..u32::from(cluster.partitions))
            .map(position)
            .buffered(POSITIONS_AT_ONCE);
        Ok(Response::new(GetPositionsResponse {
            cluster_id: self.backup_id(&cluster)?.to_string(),
            // Programs of an older version refuse a level that they do not know, although they could read the data.
            feature_level: cluster.feature_level.of_data().0,
            time_ms,
            positions: positions.try_collect().await?,
        }))
    }

    async fn read_snapshot(
        &self,
        request: Request<ReadSnapshotRequest>,
    ) -> Answer<ReadSnapshotResponse> {
        let request = request.into_inner();
        let node = match request.cursor {
            Some(cursor) => NodeId(cursor.node_id),
            None => self.leader(request.partition)?,
        };
        self.relay.read_snapshot(node, request).await
    }

    async fn read_log(&self, request: Request<ReadLogRequest>) -> Answer<ReadLogResponse> {
        let request = request.into_inner();
        let leader = self.leader(request.partition)?;
        let gone = match self.relay.read_log(leader, request).await {
            Err(status) if status.code() == Code::OutOfRange => status,
            answer => return answer,
        };
        // The leader may have begun with a snapshot.
        let (cluster, partition) = (self.cluster()?, partition_id(request.partition)?);
        for replica in cluster.replicas_of(cluster.group_of(partition)) {
            if replica.node != leader
                && let Ok(answer) = self.relay.read_log(replica.node, request).await
            {
                return Ok(answer);
            }
        }
        Err(gone)
    }

    async fn read_users(&self, _: Request<ReadUsersRequest>) -> Answer<ReadUsersResponse> {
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

    async fn restore(&self, request: Request<RestoreRequest>) -> Answer<RestoreResponse> {
        let RestoreRequest { write, partition } = request.into_inner();
        let writes = Write::decode_all(write).unwrap_or_default();
        let Ok([Write::Restore { id: id @ 1.., write }]) = <[Write; 1]>::try_from(writes) else {
            return Err(Status::invalid_argument(
                "this is not a step of a restore that the node knows",
            ));
        };
        let replies = Reply::encode_all(&self.send(id, write, partition).await?);
        Ok(Response::new(RestoreResponse { replies }))
    }

    async fn set_demoted(&self, request: Request<SetDemotedRequest>) -> Answer<SetDemotedResponse> {
        let is_demoted = request.into_inner().demoted;
        let step = if is_demoted { StandbyWrite::Demote } else { StandbyWrite::Resume };
        let id = rand::random::<u64>().max(1);
        for reply in self.send(id, RestoreWrite::Standby(step), None).await? {
            let reason = match StandbyStatus::from_reply(reply).map(|status| status.role) {
                None => Refusal::NeedsUpgrade,
                Some(Role::Standby(_)) => Refusal::Standby,
                Some(Role::Primary | Role::Promoted { .. }) if is_demoted => Refusal::Restoring,
                Some(_) => continue,
            };
            return Err(Status::failed_precondition(reason.to_string()));
        }
        Ok(Response::new(SetDemotedResponse {}))
    }
}

/// Rows go to the partitions of their keys, other steps to all.
fn by_partition(
    write: RestoreWrite,
    partitions: u16,
) -> Result<Vec<(PartitionId, RestoreWrite)>, Status> {
    let RestoreWrite::Rows(rows) = write else {
        return Ok((0..partitions)
            .map(|partition| (PartitionId(partition), write.clone()))
            .collect());
    };
    let mut shares: BTreeMap<PartitionId, Vec<Row>> = BTreeMap::new();
    for row in rows {
        let key =
            row.user_key().ok_or_else(|| Status::invalid_argument("a row belongs to no key"))?;
        shares.entry(partition_of_key(key, partitions)).or_default().push(row);
    }
    Ok(shares.into_iter().map(|(partition, rows)| (partition, RestoreWrite::Rows(rows))).collect())
}
