//! The request queue from this node's broker to another node's broker.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flin_proto::peer::{BrokerRequest, BrokerResponse};
use flin_storage::ids::NodeId;
use flin_storage::mutex::lock;
use prost::Message;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use tokio::time::timeout;

/// The limits of the queue for one node. Requests beyond these limits are dropped.
const QUEUE_BYTES_MAX: usize = 32 << 20;
const QUEUE_REQUESTS_MAX: usize = 1 << 16;
/// The response timeout. Once a node has exceeded it, clients stop waiting for that node until it
/// has caught up.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);

/// The sending end of the queue.
pub(super) struct Link {
    pub(super) node: NodeId,
    queue: mpsc::Sender<QueuedRequest>,
    room: Arc<Semaphore>,
    is_responsive: AtomicBool,
    /// The number of publications so far, whether they were queued or dropped.
    publications: Mutex<u64>,
    /// The number of those publications that have reached the node or never will.
    settled: watch::Sender<u64>,
    /// Whether the node may have missed requests without having been told.
    has_unreported_loss: AtomicBool,
}

/// A queued request, with the queue capacity that it occupies.
pub(super) struct QueuedRequest {
    pub(super) request: BrokerRequest,
    pub(super) response: oneshot::Sender<BrokerResponse>,
    pub(super) room: OwnedSemaphorePermit,
}

impl Link {
    pub(super) fn new(node: NodeId) -> (Arc<Self>, mpsc::Receiver<QueuedRequest>) {
        let (queue, requests) = mpsc::channel(QUEUE_REQUESTS_MAX);
        let room = Arc::new(Semaphore::new(QUEUE_BYTES_MAX));
        let (is_responsive, publications, settled, has_unreported_loss) = Default::default();
        let link =
            Link { node, queue, room, is_responsive, publications, settled, has_unreported_loss };
        (Arc::new(link), requests)
    }

    pub(super) fn is_closed(&self) -> bool {
        self.queue.is_closed()
    }

    /// Returns whether the queue is more than 25% full.
    pub(super) fn is_busy(&self) -> bool {
        self.queue.capacity() < QUEUE_REQUESTS_MAX / 4 * 3
            || self.room.available_permits() < QUEUE_BYTES_MAX / 4 * 3
    }

    pub(super) fn is_responsive(&self) -> bool {
        self.is_responsive.load(Relaxed)
    }

    /// Sets whether clients wait for the node's responses.
    pub(super) fn set_responsive(&self, is_responsive: bool) {
        self.is_responsive.store(is_responsive, Relaxed);
    }

    /// Records that requests may not have reached the node.
    pub(super) fn note_loss(&self) {
        self.has_unreported_loss.store(true, Relaxed);
    }

    /// Queues an empty request if others may have been lost. Its count of earlier publications
    /// reveals the loss to the node, even if nothing is ever published again.
    pub(super) fn report_loss(&self) {
        if self.has_unreported_loss.swap(false, Relaxed) {
            self.send(&BrokerRequest::default());
        }
    }

    /// Records that the first `publications` have reached the node or never will.
    pub(super) fn settle(&self, publications: u64) {
        self.settled.send_modify(|settled| *settled = publications.max(*settled));
    }

    /// Ends all waits for the publications so far.
    pub(super) fn settle_all(&self) {
        self.settle(*lock(&self.publications));
    }

    /// Resolves once the node has received the publications so far, unless it is down or slow.
    pub(super) fn confirmation(self: Arc<Self>) -> impl Future<Output = ()> {
        let publications = *lock(&self.publications);
        let mut settled = self.settled.subscribe();

        async move {
            let has_arrived = settled.wait_for(|settled| *settled >= publications);
            if self.is_responsive() && timeout(RESPONSE_TIMEOUT, has_arrived).await.is_err() {
                self.set_responsive(false);
            }
        }
    }

    /// Queues a request unless the queue is full.
    pub(super) fn send(
        &self,
        request: &BrokerRequest,
    ) -> Option<oneshot::Receiver<BrokerResponse>> {
        let mut request = request.clone();

        // The lock is held until the request is queued, so that the counts in the queue ascend.
        let mut publications = lock(&self.publications);
        request.earlier_publications = *publications;
        *publications += request.publications.len() as u64;

        let response = self.enqueue(request);
        if response.is_none() {
            self.note_loss();
        }
        response
    }

    fn enqueue(&self, request: BrokerRequest) -> Option<oneshot::Receiver<BrokerResponse>> {
        let bytes = request.encoded_len() + size_of_val(request.publications.as_slice());
        let room =
            self.room.clone().try_acquire_many_owned(bytes.min(QUEUE_BYTES_MAX / 2) as u32).ok()?;
        let (response, receiver) = oneshot::channel();
        self.queue.try_send(QueuedRequest { request, response, room }).ok()?;
        Some(receiver)
    }

    /// Queues a request, and returns the response unless the node is down or slow.
    pub(super) async fn call(&self, request: &BrokerRequest) -> Option<BrokerResponse> {
        let response = self.send(request).filter(|_| self.is_responsive())?;
        let in_time = timeout(RESPONSE_TIMEOUT, response).await;
        in_time.inspect_err(|_| self.set_responsive(false)).ok()?.ok()
    }
}
