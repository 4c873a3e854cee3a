//! Sends a link's queued requests to the other node, one batch at a time. No batch is sent twice.

use std::sync::Arc;
use std::time::Duration;

use flin_proto::peer::{BrokerBatch, BrokerResponses};
use flin_storage::ids::NodeId;
use tokio::sync::mpsc::Receiver;
use tokio::time::{Instant, timeout};
use tonic::Status;

use super::Broker;
use super::link::{Link, QueuedRequest};

/// The size at which a batch is full.
const BATCH_BYTES: usize = 1 << 20;
/// A node that responds within this time counts as responsive even if its queue never becomes
/// empty.
const RESPONSIVE_LATENCY_MAX: Duration = Duration::from_millis(100);

/// The receiving end of a link's queue. It outlives individual connections, and its batch sequence
/// numbers continue across them.
pub(crate) struct Sender {
    broker: Arc<Broker>,
    link: Arc<Link>,
    queue: Receiver<QueuedRequest>,
    keep_alive_interval: Duration,
    id: u64,
    sequence: u64,
}

impl Sender {
    /// Links `broker` to another node until the sender is dropped.
    pub(crate) fn new(broker: &Arc<Broker>, node: NodeId, keep_alive_interval: Duration) -> Self {
        let (link, queue) = broker.add_link(node);
        let broker = broker.clone();
        Sender { broker, link, queue, keep_alive_interval, id: rand::random(), sequence: 0 }
    }

    /// Sends batches with `call` until a call fails. The first batch is empty, so that a node which
    /// runs the first Flin release can reject it before receiving any requests.
    pub(crate) async fn send_batches<F>(&mut self, mut call: impl FnMut(BrokerBatch) -> F) -> Status
    where
        F: Future<Output = Result<BrokerResponses, Status>>,
    {
        let mut batch: Vec<QueuedRequest> = Vec::new();
        let mut resets_subscribers = false;
        loop {
            let (requests, waiters): (Vec<_>, Vec<_>) =
                batch.into_iter().map(|queued| (queued.request, queued.response)).unzip();
            let publications = requests
                .last()
                .map_or(0, |last| last.earlier_publications + last.publications.len() as u64);
            self.sequence += 1;
            let began = Instant::now();
            let numbered = BrokerBatch {
                requests,
                sender: self.id,
                sequence: self.sequence,
                subscribers: self.broker.subscriptions().take_changes(self.id),
                resets_subscribers,
            };

            let BrokerResponses { responses, lacks_subscribers } = match call(numbered).await {
                Ok(responses) => responses,
                Err(status) => return status,
            };

            self.link.settle(publications);
            for (waiter, response) in waiters.into_iter().zip(responses) {
                let _ = waiter.send(response);
            }
            if self.queue.is_empty() || began.elapsed() < RESPONSIVE_LATENCY_MAX {
                self.link.set_responsive(true);
            }
            if self.queue.is_empty() {
                self.link.report_loss();
            }

            resets_subscribers = lacks_subscribers;
            if resets_subscribers {
                self.broker.subscriptions().start_reporting(self.id);
            }
            let has_news = resets_subscribers || self.broker.subscriptions().has_changes(self.id);
            batch = if has_news && self.queue.is_empty() {
                Vec::new()
            } else {
                self.next_batch().await
            };
        }
    }

    /// Drops the requests queued for the node, and stops clients from waiting for the node until it
    /// responds again.
    pub(crate) fn mark_unreachable(&mut self) {
        self.link.set_responsive(false);
        self.link.note_loss();
        self.broker.subscriptions().stop_reporting(self.id);
        // Skip a sequence number. The gap tells the node that it has missed changes, even if it
        // received the last batch.
        self.sequence += 1;
        (0..self.queue.len()).for_each(|_| drop(self.queue.try_recv()));
        self.link.settle_all();
    }

    /// Returns the next batch of queued requests. If the link stays idle, returns an empty batch as
    /// a keep-alive, so that a broken connection is detected without losing a message.
    async fn next_batch(&mut self) -> Vec<QueuedRequest> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        let mut next = timeout(self.keep_alive_interval, self.queue.recv()).await.ok().flatten();
        while let Some(queued) = next {
            bytes += queued.room.num_permits();
            batch.push(queued);
            next = if bytes < BATCH_BYTES { self.queue.try_recv().ok() } else { None };
        }
        batch
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        self.mark_unreachable();
        self.broker.forget_subscribers(self.link.node);
    }
}
