//! Sends snapshots, each of which is read from its own view of the engine.

use std::sync::Arc;

use flin_groups::Input;
use flin_groups::metrics::RaftMetrics;
use flin_groups::snapshot::{Transfer, read_frames};
use flin_proto::peer::SnapshotFrame;
use flin_proto::peer::peer_client::PeerClient;
use flin_storage::engine::Engine;
use flin_storage::ids::NodeId;
use futures::StreamExt;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tracing::{info, warn};

use super::delivery::{Connector, Delivery, OpenError, Responses, SendError};
use super::slots::Slots;
use super::{Limits, spawn_low_priority};
use crate::error_chain::error_chain;
use crate::peer::transport::MESSAGE_BYTES_MAX;
use crate::peer::transport::peers::Peers;
use crate::peer::transport::rate_limiter::RateLimiter;
use crate::self_repair::note_corruption;

/// The maximum number of frames that are read ahead of the frames awaiting acknowledgement.
const READ_AHEAD_MAX: usize = 2;

/// Sends a few snapshots at a time, keeping their combined rate within the cluster's configured
/// limit. If no limit is configured, snapshots are throttled in favor of clients.
pub(crate) struct SnapshotSender {
    engine: Arc<dyn Engine>,
    peers: Arc<Peers>,
    rate_limiter: RateLimiter,
    metrics: RaftMetrics,
    limits: Limits,
    slots: Slots,
}

impl SnapshotSender {
    pub(crate) fn new(engine: Arc<dyn Engine>, peers: Arc<Peers>, metrics: RaftMetrics) -> Self {
        let paced = peers.groups.clone();
        let view = peers.cluster_view.clone();
        let rate_limiter = RateLimiter::new(move || {
            let topology = view.topology();
            match topology.cluster.as_ref().map_or(0, |state| state.rebalance.bytes_per_second) {
                0 => paced.snapshot_bytes_per_second(),
                configured => configured,
            }
        });
        let limits = Limits::default();
        SnapshotSender { engine, peers, rate_limiter, metrics, slots: Slots::new(&limits), limits }
    }

    /// Sends a group's state and reports the outcome to the Raft worker, unless the worker cancels
    /// the transfer first.
    pub(crate) async fn send(self: Arc<Self>, transfer: Transfer) {
        let group = transfer.message.group;
        let node = transfer.node;
        let Some(sent) = transfer.cancel.run_until_cancelled(self.deliver(&transfer)).await else {
            return info!(%group, %node, "cancelled a snapshot");
        };

        if let Err(SendError::Read(error)) = &sent {
            note_corruption(&self.peers.cluster_view, error);
        }
        let result = sent.map_err(|error| error_chain(&error));
        match &result {
            Ok(()) => info!(%group, %node, "sent a snapshot"),
            Err(error) => warn!(%group, %node, error, "snapshot not delivered"),
        }

        // Raft waits for this report, so it must not be dropped if the mailbox is full.
        let groups = self.peers.groups.clone();
        let transfer = transfer.id;
        let send_input =
            move || groups.send_blocking(Input::SnapshotSent { group, transfer, result });
        let _ = tokio::task::spawn_blocking(send_input).await;
    }

    async fn deliver(&self, transfer: &Transfer) -> Result<(), SendError> {
        let Transfer { id, node, ref meter, .. } = *transfer;
        meter.set_queued(true);
        let _slot = self.slots.take(node).await?;
        meter.set_queued(false);

        let group = transfer.message.group;
        let engine = self.engine.clone();
        let transfer = transfer.clone();
        let (read, frames) = mpsc::channel(READ_AHEAD_MAX);
        // Sending a frame only fails once the delivery has ended, and the delivery returns the
        // reason. The engine view is kept until then, across connections.
        let mut feed = move |frame| read.blocking_send(frame).is_ok();
        let reading = spawn_low_priority(move || read_frames(&*engine, &transfer, &mut feed));

        let delivery = Delivery {
            connector: PeerConnector { peers: self.peers.clone(), node },
            rate_limiter: &self.rate_limiter,
            metrics: &self.metrics,
            limits: &self.limits,
            group,
            node,
            meter,
        };
        let sent = delivery.run(id, frames).await;

        // A read error ends the frames early and makes the delivery fail. Return the read error,
        // since it is the root cause.
        reading.await.map_err(|_| SendError::Lost)??;
        sent
    }
}

/// Opens a dedicated connection for each snapshot, so that the snapshot does not delay other
/// messages.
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
