//! One other node: its address, and the queues of the tasks that send to it.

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
use super::link::{LinkSender, Links};

/// One other node.
pub(crate) struct Peer {
    pub(crate) node: NodeId,
    pub(crate) address: PeerAddress,
    pub(super) link: LinkSender,
    /// The raft messages that have found no link.
    pub(super) outbox: mpsc::Sender<Round>,
    /// The bytes that are left in the queue of raft messages.
    pub(super) room: Arc<Semaphore>,
    pub(super) forward: mpsc::Sender<Forwarded>,
    /// Whether the stream for those requests is open.
    pub(super) is_forwarding: AtomicBool,
    /// Stops the tasks that send to it.
    pub(super) stop: CancellationToken,
}

/// The raft messages of one round to a peer, and their share of the queue.
pub(crate) struct Round {
    pub(crate) messages: Vec<Message>,
    pub(crate) _room: OwnedSemaphorePermit,
}

/// What a task that sends to one peer needs.
#[derive(Clone)]
pub(crate) struct PeerContext {
    pub(crate) peer: Arc<Peer>,
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) cluster_view: Arc<ClusterView>,
    pub(crate) groups: Groups,
    pub(crate) links: Arc<Links>,
}
