//! Delivers messages to this node's subscribers and forwards them to all other nodes.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use flin_dispatch::repeats::RepeatFilter;
use flin_proto::peer::{
    BrokerBatch, BrokerRequest, BrokerResponse, BrokerResponses, PortReply, PortRequest,
    Publication,
};
use flin_storage::ids::NodeId;
use futures::future::{FutureExt as _, join_all};
use prometheus_client::metrics::counter::Counter;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;
use tracing::warn;

use super::event_filter::{EventFilter, EventSetting};
use super::link::{Link, QueuedRequest};
use super::monitors::Monitors;
use super::peer_subscribers::PeerSubscribers;
use super::subscriptions::Subscriptions;

/// The maximum number of concurrent requests for client lists. The lists can be large, and all of
/// them must fit into one message.
const PORT_REQUESTS_MAX: usize = 4;
/// How long a request for client lists waits for a permit before it reports the other nodes as
/// missing.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(1);

/// A handler that executes requests from other nodes on behalf of port 6380.
type PortHandler = Box<dyn Fn(&PortRequest) -> Option<PortReply> + Send + Sync>;

struct PortPermits(Semaphore);

impl Default for PortPermits {
    fn default() -> Self {
        PortPermits(Semaphore::new(PORT_REQUESTS_MAX))
    }
}

/// What this node has received from another node's sender.
#[derive(Default)]
struct Received {
    sender: u64,
    /// The sequence number of the last batch.
    sequence: u64,
    /// The number of publications that have arrived or are known to be lost.
    publications: u64,
}

/// A node's pub/sub broker, shared by all of its ports.
#[derive(Default)]
pub struct Broker {
    subscriptions: Mutex<Subscriptions>,
    links: Mutex<Vec<Arc<Link>>>,
    received: Mutex<HashMap<NodeId, Received>>,
    peer_subscribers: Mutex<HashMap<NodeId, PeerSubscribers>>,
    repeats: Mutex<RepeatFilter>,
    pub(crate) port_handler: OnceLock<PortHandler>,
    port_permits: PortPermits,
    pub(crate) monitors: Monitors,
    pub(crate) event_setting: EventSetting,
    /// The number of messages published on this node, and the number queued for its subscribers.
    pub(crate) published: Counter,
    pub(crate) delivered: Counter,
}

impl Broker {
    pub(crate) fn subscriptions(&self) -> MutexGuard<'_, Subscriptions> {
        self.subscriptions.lock().expect(POISON)
    }

    /// Adds a link to another node. The link stays open until the receiver is dropped.
    pub(super) fn add_link(&self, node: NodeId) -> (Arc<Link>, mpsc::Receiver<QueuedRequest>) {
        let (link, requests) = Link::new(node);
        let mut links = self.links.lock().expect(POISON);
        links.retain(|link| !link.is_closed());
        links.push(link.clone());
        (link, requests)
    }

    /// Executes a batch from another node, unless a later batch has overtaken it. That can happen
    /// because TCP may still deliver data from a connection that the sender has abandoned.
    pub(crate) fn receive(&self, from: NodeId, batch: &BrokerBatch) -> BrokerResponses {
        let mut by_node = self.received.lock().expect(POISON);
        let received = by_node.entry(from).or_default();
        if batch.sender != received.sender {
            *received = Received { sender: batch.sender, ..Received::default() };
        }
        if batch.sequence < received.sequence {
            return BrokerResponses::default();
        }
        received.sequence = batch.sequence;

        let peers = self.links.lock().expect(POISON).len();
        let mut subscribers = self.peer_subscribers.lock().expect(POISON);
        let lacks_subscribers = !subscribers.entry(from).or_default().update(batch, peers);
        drop(subscribers);

        let mut responses = Vec::with_capacity(batch.requests.len());
        for request in &batch.requests {
            if request.earlier_publications > received.publications {
                self.disconnect_subscribers(from);
            }
            received.publications =
                request.earlier_publications.saturating_add(request.publications.len() as u64);
            responses.push(self.execute(request));
        }
        BrokerResponses { responses, lacks_subscribers }
    }

    /// Disconnects all of this node's subscribers, because messages from `peer` were lost and their
    /// channels are unknown. A closed connection is the only way to tell a Redis client so.
    fn disconnect_subscribers(&self, peer: NodeId) {
        let subscriptions = self.subscriptions();
        if subscriptions.total() > 0 {
            warn!(%peer, "disconnecting all subscribers, because published messages were lost");
            subscriptions.close_inboxes();
        }
    }

    pub(super) fn forget_subscribers(&self, node: NodeId) {
        self.peer_subscribers.lock().expect(POISON).remove(&node);
    }

    /// Returns the number of subscribers that would receive a message, on this node and on all
    /// responsive nodes.
    pub(super) fn count_subscribers(&self, publication: &Publication) -> u64 {
        let own = self.subscriptions().count(publication);
        let links = self.open_links();
        let peers = self.peer_subscribers.lock().expect(POISON);
        let responsive = links.iter().filter(|link| link.is_responsive());
        let others = responsive.filter_map(|link| peers.get(&link.node));
        own + others.map(|peer| peer.count(publication)).sum::<u64>()
    }

    /// Returns the nodes that are excluded from all counts because they are down or slow.
    pub(crate) fn unresponsive_nodes(&self) -> Vec<NodeId> {
        let links = self.open_links();
        links.iter().filter(|link| !link.is_responsive()).map(|link| link.node).collect()
    }

    /// Sends a request to every other node and returns each node's reply if it arrives in time.
    /// Unresponsive nodes are skipped because they would execute the request much too late.
    pub(crate) async fn ask_ports(&self, request: PortRequest) -> Vec<(NodeId, Option<PortReply>)> {
        let permit = match request.subcommand.as_str() {
            "list" => timeout(PERMIT_TIMEOUT, self.port_permits.0.acquire()).await.map(Some),
            _ => Ok(None),
        };

        // An unpause is sent even to unresponsive nodes, because a pause may still be queued for
        // them.
        let may_ask = permit.is_ok();
        let ends_pause = request.subcommand == "unpause";
        let request = &BrokerRequest { port_request: Some(request), ..BrokerRequest::default() };

        let ask = |link: Arc<Link>| async move {
            let response = if ends_pause || (may_ask && link.is_responsive()) {
                link.call(request).await
            } else {
                None
            };
            (link.node, response.and_then(|response| response.port_reply))
        };
        join_all(self.open_links().into_iter().map(ask)).await
    }

    fn open_links(&self) -> Vec<Arc<Link>> {
        self.links.lock().expect(POISON).iter().filter(|link| !link.is_closed()).cloned().collect()
    }

    /// Executes a request on this node.
    pub(crate) fn execute(&self, request: &BrokerRequest) -> BrokerResponse {
        if let Some(request) = &request.port_request {
            let port_reply = self.port_handler.get().and_then(|execute| execute(request));
            return BrokerResponse { port_reply, ..BrokerResponse::default() };
        }

        if let Some(bits) = request.event_filter {
            self.event_setting.set(EventFilter(bits));
        }
        if request.renews_monitor {
            self.monitors.renew();
        }
        request.monitor_line.iter().for_each(|line| self.monitors.deliver(line));

        let subscriptions = self.subscriptions();
        if let Some(query) = &request.query {
            return subscriptions.query(query);
        }

        let mut counts = Vec::with_capacity(request.publications.len());
        for publication in &request.publications {
            let is_new =
                publication.id.is_none() || self.repeats.lock().expect(POISON).is_new(publication);
            counts.push(if is_new { subscriptions.deliver(publication) } else { 0 });
        }
        self.delivered.inc_by(counts.iter().sum());
        BrokerResponse { counts, ..BrokerResponse::default() }
    }

    /// Executes a request on all nodes, and merges the responses that arrive in time.
    pub(crate) async fn broadcast(&self, request: BrokerRequest) -> BrokerResponse {
        self.published.inc_by(request.publications.len() as u64);
        let mut merged = self.execute(&request);

        let links = self.open_links();
        for response in
            join_all(links.iter().map(|link| link.call(&request))).await.into_iter().flatten()
        {
            merged.counts.iter_mut().zip(response.counts).for_each(|(sum, count)| *sum += count);
            merged.names.extend(response.names);
        }

        merged.names.sort_unstable();
        merged.names.dedup();
        merged
    }

    /// Publishes on all nodes without waiting for them.
    pub(crate) fn publish(&self, publications: Vec<Publication>) {
        self.published.inc_by(publications.len() as u64);
        self.send(&BrokerRequest { publications, ..BrokerRequest::default() });
    }

    /// Resolves once all responsive nodes have received the messages that were published before
    /// this call.
    pub(super) fn confirmation(&self) -> impl Future<Output = ()> + use<> {
        join_all(self.open_links().into_iter().map(Link::confirmation)).map(drop)
    }

    /// Sends a line to the monitors on all nodes. Busy links are skipped so that monitor lines do
    /// not crowd out messages.
    pub(crate) fn feed_monitors(&self, line: Bytes) {
        self.monitors.deliver(&line);
        let request = BrokerRequest { monitor_line: Some(line), ..BrokerRequest::default() };
        for link in self.links.lock().expect(POISON).iter().filter(|link| !link.is_busy()) {
            link.send(&request);
        }
    }

    /// Executes a request on all nodes without waiting for them.
    pub(crate) fn send(&self, request: &BrokerRequest) {
        self.execute(request);
        for link in self.links.lock().expect(POISON).iter() {
            link.send(request);
        }
    }
}

const POISON: &str = "no thread panics while it holds a part of the broker";

#[cfg(test)]
mod tests {
    use std::future::ready;
    use std::pin::pin;

    use flin_dispatch::client_memory::ClientMemory;
    use flin_proto::peer::SubscriptionKind;
    use tonic::Status;

    use super::*;
    use crate::api::pubsub::inbox::Inbox;
    use crate::api::pubsub::sender::Sender;

    /// Two brokers, of which the first publishes and the second has one subscriber of each kind.
    struct Pair {
        publisher: Arc<Broker>,
        sender: Sender,
        receiver: Broker,
        inboxes: [Arc<Inbox>; 3],
    }

    impl Pair {
        fn new() -> Self {
            let publisher = Arc::default();
            let sender = Sender::new(&publisher, NodeId(2), Duration::from_secs(1));
            let receiver = Broker::default();

            let kinds = [
                SubscriptionKind::Channel,
                SubscriptionKind::Pattern,
                SubscriptionKind::ShardChannel,
            ];
            let inboxes = kinds.map(|kind| {
                let inbox = Arc::new(Inbox::new(&ClientMemory::new(1 << 30)));
                receiver.subscriptions().insert(kind, "news".into(), 1, inbox.clone());
                inbox
            });
            Pair { publisher, sender, receiver, inboxes }
        }

        /// Publishes to a channel without subscribers, so that no inbox overflows.
        fn publish(&self, payload: Bytes) {
            self.publisher.publish(vec![Publication { payload, ..Publication::default() }]);
        }

        /// Delivers batches for a while, and returns which subscribers are still connected.
        async fn deliver(&mut self) -> [bool; 3] {
            let call = |batch| ready(Ok::<_, Status>(self.receiver.receive(NodeId(1), &batch)));
            let _ = timeout(Duration::from_secs(10), self.sender.send_batches(call)).await;
            self.inboxes.each_ref().map(|inbox| inbox.take().is_ok())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn broken_link_disconnects_subscribers_only_if_it_has_lost_a_message() {
        let mut pair = Pair::new();
        pair.publish("delivered".into());
        assert_eq!(pair.deliver().await, [true; 3]);

        pair.sender.mark_unreachable();
        assert_eq!(pair.deliver().await, [true; 3]);

        pair.publish("dropped".into());
        pair.sender.mark_unreachable();
        assert_eq!(pair.deliver().await, [false; 3]);
    }

    #[tokio::test(start_paused = true)]
    async fn overflow_of_a_link_disconnects_subscribers() {
        let mut pair = Pair::new();
        for _ in 0..4 {
            pair.publish(vec![0; 10 << 20].into());
        }
        assert_eq!(pair.deliver().await, [false; 3]);
    }

    #[tokio::test(start_paused = true)]
    async fn restart_of_a_publishing_node_keeps_subscribers_connected() {
        let mut pair = Pair::new();
        pair.publish("before".into());
        pair.deliver().await;

        pair.sender = Sender::new(&pair.publisher, NodeId(2), Duration::from_secs(1));
        pair.publish("after".into());
        assert_eq!(pair.deliver().await, [true; 3]);
    }

    #[tokio::test(start_paused = true)]
    async fn confirmation_waits_until_the_message_has_arrived_or_is_lost() {
        let mut pair = Pair::new();
        pair.deliver().await;
        assert!(pair.publisher.confirmation().now_or_never().is_some());

        for is_lost in [false, true] {
            pair.publish("message".into());
            let mut confirmation = pin!(pair.publisher.confirmation());
            assert!(confirmation.as_mut().now_or_never().is_none());

            if is_lost {
                pair.sender.mark_unreachable();
            } else {
                let call = |batch| ready(Ok::<_, Status>(pair.receiver.receive(NodeId(1), &batch)));
                assert!(pair.sender.send_batches(call).now_or_never().is_none());
            }
            assert!(confirmation.now_or_never().is_some());
        }
    }

    #[test]
    fn monitor_lines_leave_capacity_for_messages() {
        let broker = Broker::default();
        let (_link, mut queue) = broker.add_link(NodeId(2));
        (0..100_000).for_each(|_| broker.feed_monitors(Bytes::from_static(b"line\r\n")));
        broker.publish(vec![Publication::default()]);
        let last = std::iter::from_fn(|| queue.try_recv().ok()).last().unwrap();
        assert_eq!(last.request.publications.len(), 1);
    }
}
