//! Sends snapshots, each read from its own view of the engine.

use std::sync::Arc;

use flin_groups::metrics::RaftMetrics;
use flin_groups::routing::cluster_view::ClusterView;
use flin_groups::snapshot::{TransferId, read_frames};
use flin_groups::{Groups, Input};
use flin_proto::peer::SnapshotFrame;
use flin_proto::peer::peer_client::PeerClient;
use flin_replica::Message;
use flin_storage::engine::Engine;
use flin_storage::ids::{GroupId, NodeId, ReplicaId};
use futures::StreamExt;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;
use tracing::{info, warn};

use super::Limits;
use super::delivery::{Connector, Delivery, OpenError, Responses, SendError};
use super::slots::{Slot, Slots};
use crate::transport::MESSAGE_BYTES_MAX;
use crate::transport::peers::Peers;
use crate::transport::rate_limiter::RateLimiter;

/// Frames read ahead of those that wait for their acknowledgement.
const READ_AHEAD_MAX: usize = 2;

/// Sends a few snapshots at a time, all together within the rate limit of the cluster.
pub(crate) struct SnapshotSender {
    engine: Arc<dyn Engine>,
    peers: Arc<Peers>,
    groups: Groups,
    cluster_view: Arc<ClusterView>,
    rate_limiter: RateLimiter,
    metrics: RaftMetrics,
    limits: Limits,
    slots: Slots,
}

impl SnapshotSender {
    pub(crate) fn new(
        engine: Arc<dyn Engine>,
        peers: Arc<Peers>,
        groups: Groups,
        cluster_view: Arc<ClusterView>,
        metrics: RaftMetrics,
        limits: Limits,
    ) -> Arc<Self> {
        let (rate_limiter, slots) = (RateLimiter::new(cluster_view.clone()), Slots::new(&limits));
        Arc::new(SnapshotSender {
            engine,
            peers,
            groups,
            cluster_view,
            rate_limiter,
            metrics,
            limits,
            slots,
        })
    }

    /// Sends the state of a group to the replica that `message` announces it to, which lives on `node`,
    /// and reports the outcome to raft.
    pub(crate) async fn send(self: Arc<Self>, node: NodeId, message: Message) {
        let (group, to) = (message.group, message.to);
        let sent = match self.slot(group, node).await {
            Ok(_slot) => self.transfer(node, message).await,
            Err(error) => Err(error),
        };
        match &sent {
            Ok(()) => info!(%group, %node, "sent a snapshot"),
            Err(error) => {
                warn!(%group, %node, error = error as &dyn std::error::Error, "snapshot not delivered")
            }
        }
        if matches!(&sent, Err(SendError::Refused(status)) if status.code() == Code::ResourceExhausted)
        {
            // Raft sends the next snapshot as soon as it has the report.
            tokio::time::sleep(self.limits.no_room_delay).await;
        }
        self.report(group, to, sent.is_ok()).await;
    }

    /// A slot to send in. The leadership may be lost while waiting for it.
    async fn slot(&self, group: GroupId, node: NodeId) -> Result<Slot, SendError> {
        let slot = self.slots.take(node).await?;
        if slot.waited && !self.leads(group) {
            return Err(SendError::NotLeading);
        }
        Ok(slot)
    }

    fn leads(&self, group: GroupId) -> bool {
        self.cluster_view.leadership(group).leader == Some(self.cluster_view.node())
    }

    /// Raft waits for this report: it must not be lost to a full mailbox.
    async fn report(&self, group: GroupId, to: ReplicaId, delivered: bool) {
        let groups = self.groups.clone();
        let tell = move || groups.tell_blocking(Input::SnapshotSent { group, to, delivered });
        let _ = tokio::task::spawn_blocking(tell).await;
    }

    async fn transfer(&self, node: NodeId, message: Message) -> Result<(), SendError> {
        let (group, engine) = (message.group, self.engine.clone());
        let (read, frames) = mpsc::channel(READ_AHEAD_MAX);
        // Sending a frame fails only once the delivery has ended, which returns the reason. The view of the engine is kept
        // until then, across connections.
        let mut feed = move |frame| read.blocking_send(frame).is_ok();
        let reading =
            tokio::task::spawn_blocking(move || read_frames(&*engine, &message, &mut feed));
        let delivery = Delivery {
            connector: PeerConnector { peers: self.peers.clone(), node },
            rate_limiter: &self.rate_limiter,
            metrics: &self.metrics,
            limits: &self.limits,
            group,
            node,
            is_wanted: || self.leads(group),
        };
        let sent = delivery.run(TransferId(rand::random()), frames).await;
        // An error while reading ends the frames early; it is returned rather than its consequence.
        reading.await.map_err(|_| SendError::Lost)??;
        sent
    }
}

/// Opens a connection for each snapshot, so that it delays no other messages.
struct PeerConnector {
    peers: Arc<Peers>,
    node: NodeId,
}

impl Connector for PeerConnector {
    async fn open(&self, frames: ReceiverStream<SnapshotFrame>) -> Result<Responses, OpenError> {
        let peer = self.peers.get(self.node).ok_or(OpenError::UnknownPeer)?;
        let channel = peer.address.connect().await?.channel;
        let mut client = PeerClient::new(channel).max_encoding_message_size(MESSAGE_BYTES_MAX);
        let request = self.peers.credentials.request(self.node, frames);
        Ok(client.install_snapshot(request).await?.into_inner().boxed())
    }
}
