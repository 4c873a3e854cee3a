//! A peer's address, and the queues of the tasks that send to it.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use flin_groups::Groups;
use flin_groups::routing::cluster_view::ClusterView;
use flin_groups::routing::forward::Forwarded;
use flin_replica::Message;
use flin_storage::ids::NodeId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_util::sync::CancellationToken;

use super::connecting::PeerAddress;
use super::handshake::Credentials;
use super::link::Links;
use super::raft_link::LinkSender;

/// Another node in the cluster.
pub(crate) struct Peer {
    pub(crate) node: NodeId,
    pub(crate) address: PeerAddress,
    pub(super) link: LinkSender,
    /// The queue of Raft messages that could not be sent over a link.
    pub(super) outbox: mpsc::Sender<Round>,
    /// The remaining capacity of the Raft message queue, in bytes.
    pub(super) permits: Arc<Semaphore>,
    pub(super) forward: mpsc::Sender<Forwarded>,
    /// Whether the stream for forwarded requests is open.
    pub(super) is_forwarding: AtomicBool,
    /// Stops the tasks that send to this peer.
    pub(super) stop: CancellationToken,
}

/// One round of Raft messages for a peer, with the queue capacity that they occupy.
pub(crate) struct Round {
    pub(crate) messages: Vec<Message>,
    pub(crate) _permit: OwnedSemaphorePermit,
}

/// The context for a task that sends to one peer.
#[derive(Clone)]
pub(crate) struct PeerContext {
    pub(crate) peer: Arc<Peer>,
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) cluster_view: Arc<ClusterView>,
    pub(crate) groups: Groups,
    pub(crate) links: Arc<Links>,
    /// See [`Peers::has_twin`](super::peers::Peers::has_twin).
    pub(crate) has_twin: CancellationToken,
}
