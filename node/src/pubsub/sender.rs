//! Sends what waits in a link to the other node: one batch at a time, and none twice.

use std::sync::Arc;
use std::time::Duration;

use flin_proto::peer::{BrokerBatch, BrokerResponses};
use flin_storage::ids::NodeId;
use tokio::sync::mpsc::Receiver;
use tokio::time::{Instant, timeout};
use tonic::Status;

use super::Broker;
use super::link::{Link, QueuedRequest};

/// A batch is full at this size.
const BATCH_BYTES: usize = 1 << 20;
/// A node that responds within this time is waited for, even if its queue is never empty.
const QUICK_CALL: Duration = Duration::from_millis(100);

/// The receiving end of a link's queue. It outlives connections, and numbers its batches across
/// them.
pub(crate) struct Sender {
    broker: Arc<Broker>,
    link: Arc<Link>,
    queue: Receiver<QueuedRequest>,
    keep_alive_interval: Duration,
    id: u64,
    sequence: u64,
}

impl Sender {
    /// Adds another node to `broker`, until the sender is dropped.
    pub(crate) fn new(broker: &Arc<Broker>, node: NodeId, keep_alive_interval: Duration) -> Self {
        let (link, queue) = broker.add_link(node);
        let broker = broker.clone();
        Sender { broker, link, queue, keep_alive_interval, id: rand::random(), sequence: 0 }
    }

    /// Sends batches with `call` until one fails. The first is empty: a node of the first release
    /// refuses it, and gets nothing else.
    pub(crate) async fn send_batches<F>(&mut self, mut call: impl FnMut(BrokerBatch) -> F) -> Status
    where
        F: Future<Output = Result<BrokerResponses, Status>>,
    {
        let mut batch: Vec<QueuedRequest> = Vec::new();
        let mut resets_subscribers = false;
        loop {
            let (requests, waiters): (_, Vec<_>) =
                batch.into_iter().map(|queued| (queued.request, queued.response)).unzip();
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
            for (waiter, response) in waiters.into_iter().zip(responses) {
                let _ = waiter.send(response);
            }
            if self.queue.is_empty() || began.elapsed() < QUICK_CALL {
                self.link.set_responsive(true);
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

    /// Drops what waits for the node, and lets no client wait for it until it has responded again.
    pub(crate) fn mark_unreachable(&mut self) {
        self.link.set_responsive(false);
        self.broker.subscriptions().stop_reporting(self.id);
        // The gap tells the node that it has missed changes, even if the last batch has arrived.
        self.sequence += 1;
        (0..self.queue.len()).for_each(|_| drop(self.queue.try_recv()));
    }

    /// What waits in the queue. After an idle time the batch is empty, so that no message is lost
    /// to find a broken connection.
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
