//! Forwards a read to the node that hosts the replica, over a connection that is not shared with
//! Raft.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flin_proto::admin::backup_replica_client::BackupReplicaClient;
use flin_proto::admin::backup_replica_server::BackupReplica;
use flin_proto::admin::{
    GetPositionRequest, LogPosition, ReadLogRequest, ReadLogResponse, ReadSnapshotRequest,
    ReadSnapshotResponse,
};
use flin_storage::ids::NodeId;
use flin_storage::mutex::lock;
use tokio::sync::OnceCell;
use tonic::{Request, Status};

use super::replica::{LocalReplicas, lacks_entries, unavailable};
use crate::answer::GrpcResult;
use crate::peer::transport::MESSAGE_BYTES_MAX;
use crate::peer::transport::dialer::PeerChannel;
use crate::peer::transport::peers::Peers;

const CALL_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a connection is used for new calls. The limit ensures that no connection stays open
/// after a backup, or stays in plaintext after TLS is enabled.
const CONNECTION_LIFETIME: Duration = Duration::from_secs(10);

type Client = BackupReplicaClient<PeerChannel>;
type Connections = BTreeMap<NodeId, Arc<OnceCell<Client>>>;

/// A relay that gives access to the replicas on all nodes.
pub(super) struct Relay {
    local: Arc<LocalReplicas>,
    peers: Arc<Peers>,
    connections: Arc<Mutex<Connections>>,
}

impl Relay {
    pub fn new(local: Arc<LocalReplicas>, peers: Arc<Peers>) -> Self {
        Relay { local, peers, connections: Arc::default() }
    }

    pub async fn get_position(
        &self,
        node: NodeId,
        request: GetPositionRequest,
    ) -> GrpcResult<LogPosition> {
        if node == self.peers.credentials.node {
            return self.local.get_position(Request::new(request)).await;
        }
        self.call(
            node,
            request,
            |mut client, request| async move { client.get_position(request).await },
        )
        .await
    }

    pub async fn read_snapshot(
        &self,
        node: NodeId,
        request: ReadSnapshotRequest,
    ) -> GrpcResult<ReadSnapshotResponse> {
        if node == self.peers.credentials.node {
            return self.local.read_snapshot(Request::new(request)).await;
        }
        self.call(node, request, |mut client, request| async move {
            client.read_snapshot(request).await
        })
        .await
    }

    pub async fn read_log(
        &self,
        node: NodeId,
        request: ReadLogRequest,
    ) -> GrpcResult<ReadLogResponse> {
        if node == self.peers.credentials.node {
            return self.local.read_log(Request::new(request)).await;
        }
        self.call(
            node,
            request,
            |mut client, request| async move { client.read_log(request).await },
        )
        .await
    }

    /// Calls `node`. After a failure, the next call reconnects, because the node's address may have
    /// changed.
    async fn call<Q, T, F: Future<Output = GrpcResult<T>>>(
        &self,
        node: NodeId,
        request: Q,
        call: impl FnOnce(Client, Request<Q>) -> F,
    ) -> GrpcResult<T> {
        let connection = lock(&self.connections).entry(node).or_default().clone();
        let calling = async {
            let client = connection.get_or_try_init(|| self.connect(node)).await?;
            call(client.clone(), self.peers.credentials.request(node, request)).await
        };
        let answer =
            tokio::time::timeout(CALL_TIMEOUT, calling).await.map_err(unavailable).flatten();
        if answer.as_ref().is_err_and(|status| !lacks_entries(status)) {
            lock(&self.connections).remove(&node);
        }
        answer
    }

    async fn connect(&self, node: NodeId) -> Result<Client, Status> {
        let (_, connection) = self.peers.connect(node).await?;
        let connections = self.connections.clone();
        self.local.tasks.spawn(self.local.stop.clone().run_until_cancelled_owned(async move {
            tokio::time::sleep(CONNECTION_LIFETIME).await;
            lock(&connections).remove(&node);
        }));
        Ok(Client::new(connection.channel).max_decoding_message_size(MESSAGE_BYTES_MAX))
    }
}
