//! Manages the other nodes' addresses and the tasks that send to them.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, RwLock};
use std::time::Instant;

use flin_groups::Groups;
use flin_groups::routing::cluster_view::{ClusterView, LIVENESS_TIMEOUT_MS};
use flin_groups::routing::forward::{Forward, Forwarded};
use flin_membership::copy::AddressBook;
use flin_meta::{ClusterState, MemberState};
use flin_proto::peer::PeerAddresses;
use flin_proto::peer::peer_client::PeerClient;
use flin_replica::Message;
use flin_storage::ids::NodeId;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::{Code, Status};
use tracing::info;

use super::connecting::PeerAddress;
use super::dialer::{PeerChannel, PeerConnection};
use super::forward;
use super::handshake::Credentials;
use super::link::Links;
use super::peer::{Peer, PeerContext, Round};
use super::{pubsub, raft};
use crate::api::pubsub::Broker;
use crate::panics::essential;

/// The maximum number of rounds of Raft messages queued for one peer. If the queue is full,
/// messages are dropped and Raft resends them.
const OUTBOX_ROUNDS_MAX: usize = 256;

/// A node's peers. Each peer has sender tasks, which run from the time it becomes a member until it
/// is removed or `stop` is cancelled.
pub(crate) struct Peers {
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) address_book: Arc<AddressBook>,
    /// The pub/sub broker, whose messages go to all peers.
    pub(crate) broker: Arc<Broker>,
    pub(crate) links: Arc<Links>,
    /// The maximum size of the Raft messages queued for one peer. A round counts as at most half of
    /// this size, so that a large round can be queued alongside small ones.
    outbox_bytes_max: usize,
    pub(crate) cluster_view: Arc<ClusterView>,
    pub(crate) groups: Groups,
    known: RwLock<BTreeMap<NodeId, Arc<Peer>>>,
    started: Instant,
    runtime: Handle,
    /// The event loops, which send and serve forwarded requests to avoid switching threads.
    loops: Handle,
    tasks: TaskTracker,
    pub(super) stop: CancellationToken,
    /// Cancelled once another process is known to be running as this node, or to have replaced it.
    pub(crate) has_twin: CancellationToken,
}

impl Peers {
    #[expect(clippy::too_many_arguments, reason = "each is a separate part of the node")]
    pub(crate) fn new(
        credentials: Arc<Credentials>,
        address_book: Arc<AddressBook>,
        outbox_bytes_max: usize,
        cluster_view: Arc<ClusterView>,
        groups: Groups,
        loops: Handle,
        tasks: TaskTracker,
        stop: CancellationToken,
    ) -> Arc<Self> {
        let links = Arc::new(Links::new(credentials.dialer.secret.clone(), loops.clone()));
        Arc::new(Peers {
            credentials,
            address_book,
            outbox_bytes_max,
            cluster_view,
            groups,
            broker: Arc::default(),
            links,
            known: RwLock::default(),
            started: Instant::now(),
            runtime: Handle::current(),
            loops,
            tasks,
            stop,
            has_twin: CancellationToken::new(),
        })
    }

    /// Updates the addresses of `members`, and starts tasks for new members.
    pub(crate) fn update_addresses(&self, members: impl IntoIterator<Item = (NodeId, String)>) {
        for (node, address) in members {
            if node == self.credentials.node {
                continue;
            }

            let mut known = self.known.write().expect(POISON);
            if let Some(peer) = known.get(&node) {
                peer.address.set(address);
                continue;
            }

            let (outbox, messages) = mpsc::channel(OUTBOX_ROUNDS_MAX);
            let (forward, requests) = mpsc::channel(forward::WAITING_MAX);
            let stop = self.stop.child_token();
            let address = PeerAddress::new(address, self.credentials.dialer.clone());
            let permits = Arc::new(Semaphore::new(self.outbox_bytes_max));
            let (link, is_forwarding) = Default::default();
            let peer = Arc::new(Peer {
                node,
                address,
                link,
                outbox,
                permits,
                forward,
                is_forwarding,
                stop,
            });
            known.insert(node, peer.clone());

            let context = PeerContext {
                peer,
                credentials: self.credentials.clone(),
                cluster_view: self.cluster_view.clone(),
                groups: self.groups.clone(),
                links: self.links.clone(),
                has_twin: self.has_twin.clone(),
            };
            let raft = raft::send_loop(context.clone(), messages);
            let pubsub = pubsub::send_loop(context.clone(), self.broker.clone());
            self.tasks.spawn_on(essential(raft), &self.runtime);
            self.tasks.spawn_on(essential(pubsub), &self.runtime);
            self.tasks.spawn_on(essential(forward::send_loop(context, requests)), &self.loops);
        }
    }

    /// Updates the peers from the meta group's state, and disconnects from every node that is no
    /// longer a member. That includes replaced nodes, because another node is now listening at
    /// their address.
    pub(crate) fn update_members(&self, state: &ClusterState) {
        self.credentials.dialer.observe_level(state.feature_level);
        self.credentials.founding_nonce.observe(state.founding_nonce);

        let stays = |node: &NodeId| {
            state.members.get(node).is_some_and(|member| member.state != MemberState::Replaced)
        };
        self.known.write().expect(POISON).retain(|node, peer| {
            let stays = stays(node);
            if !stays {
                info!(peer = %node, "disconnected from a node that is no longer a member");
                peer.stop.cancel();
            }
            stays
        });

        let members = state.members.iter().filter(|(node, _)| stays(node));
        self.update_addresses(members.filter_map(|(node, member)| {
            let address = self.address_book.address_of(&member.name, &member.peer_address)?;
            Some((*node, address.to_owned()))
        }));
    }

    /// Handles the claim of a process to be the member `node` at `address`. If that address is new,
    /// and the member has fallen silent at its previous address, this node calls it at the new one.
    ///
    /// # Errors
    /// Returns the reason why the process may be a copy of the member. The code is `AlreadyExists`
    /// if this node has recently heard from the member.
    pub(crate) fn locate(&self, node: NodeId, address: &str, now_ms: u64) -> Result<(), Status> {
        let Some(peer) = self.get(node) else { return Ok(()) };
        let previous = peer.address.host_port();
        if previous == address {
            return Ok(());
        }

        if self.address_book.is_foreign(address) {
            let message = format!("{address} belongs to another copy of this cluster");
            return Err(Status::unavailable(message));
        }
        let uptime_ms = self.started.elapsed().as_millis() as u64;
        let silent_ms = self.cluster_view.unresponsive_ms(node, now_ms);
        if silent_ms.unwrap_or(uptime_ms) <= LIVENESS_TIMEOUT_MS {
            // A node that has just started has no evidence of a twin.
            let code = if silent_ms.is_some() { Code::AlreadyExists } else { Code::Unavailable };
            let message = format!("node {node} may still be running at {previous}");
            return Err(Status::new(code, message));
        }

        info!(peer = %node, previous, address, "a peer has moved");
        peer.address.follow(address.to_owned());
        Ok(())
    }

    /// Returns whether this node has heard from a peer that is at the address that `state` records.
    pub(crate) fn has_heard_at_recorded_address(&self, state: &ClusterState, now_ms: u64) -> bool {
        state.members.iter().any(|(node, member)| {
            // Check the report first, because a peer is followed before its report is applied.
            self.cluster_view.unresponsive_ms(*node, now_ms).is_some()
                && self
                    .get(*node)
                    .is_some_and(|peer| peer.address.host_port() == member.peer_address)
        })
    }

    /// Returns this node's address, and the addresses at which it calls its peers.
    pub(super) fn addresses(&self) -> PeerAddresses {
        let known = self.known.read().expect(POISON);
        PeerAddresses {
            node_id: self.credentials.node.0,
            own: self.credentials.address.clone(),
            peers: known.values().map(|peer| peer.address.host_port()).collect(),
        }
    }

    /// Runs `task` on the general runtime until the node stops. Any thread may call this.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn_on(self.stop.clone().run_until_cancelled_owned(task), &self.runtime);
    }

    /// Works like [`Peers::spawn`], but runs `task` on the event loops.
    pub(super) fn spawn_on_loops(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn_on(self.stop.clone().run_until_cancelled_owned(task), &self.loops);
    }

    pub(crate) fn get(&self, node: NodeId) -> Option<Arc<Peer>> {
        self.known.read().expect(POISON).get(&node).cloned()
    }

    /// Returns whether requests can currently be forwarded to `node`.
    pub(crate) fn can_forward(&self, node: NodeId) -> bool {
        self.get(node).is_some_and(|peer| peer.is_forwarding.load(Ordering::Relaxed))
    }

    /// Returns a client for the peer service of `node`.
    pub(crate) async fn client(&self, node: NodeId) -> Result<PeerClient<PeerChannel>, Status> {
        Ok(self.connect(node).await?.1.client())
    }

    /// Returns the peer `node` and a new connection to it.
    pub(crate) async fn connect(
        &self,
        node: NodeId,
    ) -> Result<(Arc<Peer>, PeerConnection), Status> {
        let peer = self.get(node).ok_or_else(|| Status::unavailable("its address is not known"))?;
        let connection = peer.address.connect().await;
        Ok((peer, connection.map_err(|error| Status::unavailable(error.to_string()))?))
    }

    /// Sends or queues a round of Raft messages for `node`. Returns false if they were dropped.
    pub(crate) fn post(&self, node: NodeId, messages: Vec<Message>) -> bool {
        let Some(peer) = self.get(node) else { return false };
        let messages = match peer.link.post(messages, self.outbox_bytes_max) {
            Ok(is_sent) => return is_sent,
            Err(messages) => messages,
        };

        // There is no link, so queue the messages for the gRPC stream.
        let bytes = messages.iter().map(|message| message.bytes.len()).sum::<usize>();
        let bytes = bytes.min(self.outbox_bytes_max / 2) as u32;
        let Ok(permit) = peer.permits.clone().try_acquire_many_owned(bytes) else {
            return false;
        };
        peer.outbox.try_send(Round { messages, _permit: permit }).is_ok()
    }
}

impl Forward for Peers {
    fn forward(&self, node: NodeId, request: Forwarded) -> Result<(), Forwarded> {
        let Some(peer) = self.get(node) else { return Err(request) };
        peer.forward.try_send(request).map_err(mpsc::error::TrySendError::into_inner)
    }
}

const POISON: &str = "no thread panics while it holds the peers";
