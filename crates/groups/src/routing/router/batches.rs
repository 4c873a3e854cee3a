//! Runs a [request batch](crate::RequestBatch) in this node's executor, or sends it to the leader
//! on another node. Each call makes one attempt and may execute only a prefix of the batch. The
//! caller is responsible for finding the leader.

use std::cell::LazyCell;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flin_data::operation::{Reply, Write};
use flin_data::receipt::{ReceiptWrite, Ticket};
use flin_proto::peer::JointRequest;
use flin_storage::blocking::Blocking;
use flin_storage::ids::{NodeId, PartitionId};
use flin_storage::mutex::lock;
use futures::future::join_all;
use tokio::sync::oneshot;

use super::{
    Attempt, Destination, Encoded, OUTCOME_TIMEOUT, OUTCOME_TIMEOUT_MESSAGE, Recovery, Router,
    lost_outcome_error,
};
use crate::batch::{BatchProgress, SharedBatch};
use crate::clock::with_timeout;
use crate::deliveries::Delivery;
use crate::executor::batch::{BatchOutcome, SubmittedBatch};
use crate::executor::task::Request;
use crate::mailbox::dropped_request_error;
use crate::routing::forward::Run;
use crate::routing::requests::{RequestError, Requests};

/// The maximum number of reads from other groups that a request may need before it counts as
/// declined.
const FETCHES_MAX: usize = 5;

/// The time after which no further attempt to settle a ticket starts, and the pause between the
/// attempts. A single attempt already outlasts an election.
const SETTLE_TIMEOUT_MS: u64 = 4_000;
const SETTLE_PAUSE: Duration = Duration::from_millis(20);

impl Router {
    /// Runs a prefix of the requests in `batch` in this node's executor. After
    /// [`RequestError::Unknown`], the executor may still be using the batch.
    pub async fn execute_batch(&self, batch: &SharedBatch) -> Attempt<BatchProgress> {
        self.to_attempt(self.try_execute_batch(batch).await)
    }

    async fn try_execute_batch(&self, batch: &SharedBatch) -> Result<BatchProgress, RequestError> {
        let (partition, request_bytes, waiter) = {
            let batch = lock(batch);
            (batch.partition(0), batch.request_bytes(), batch.waiter())
        };

        let queues = &self.groups.wait_queues;
        let mut pop_permit = None;
        if let Some((key, id)) = waiter {
            let earlier_pops = queues.wait_for_earlier_pops(&*self.clock, partition, key, id);
            pop_permit = Some(Box::pin(earlier_pops).await);
        }

        let mut fetched = Vec::new();
        while fetched.len() <= FETCHES_MAX {
            let first_push = queues.next_push();
            let (answer, outcome) = oneshot::channel();
            let batch = batch.clone();
            let known = fetched.clone();
            let submitted =
                SubmittedBatch { batch, partition, request_bytes, fetched: known, answer };
            self.groups.execute(Request::Batch(submitted));
            drop(pop_permit.take());

            let BatchOutcome { progress, needed, awaited } =
                match with_timeout(&*self.clock, OUTCOME_TIMEOUT, outcome).await {
                    Some(outcome) => {
                        outcome.unwrap_or_else(|_| Err(dropped_request_error(true)))?
                    }
                    None => return Err(lost_outcome_error(false, OUTCOME_TIMEOUT_MESSAGE)),
                };

            let Some((other, read)) = needed.filter(|_| progress.done == 0).map(|boxed| *boxed)
            else {
                if !awaited.is_empty() {
                    let pushes = first_push..queues.next_push();
                    let turns = awaited.into_iter().map(|(partition, key)| {
                        let pushes = pushes.clone();
                        async move {
                            self.groups
                                .serve_blocked_clients(partition, &[key].into(), pushes)
                                .await
                        }
                    });
                    join_all(turns).await;
                }
                return Ok(progress);
            };

            // The first request needs data from another group. Fetch it and run the batch again.
            let replies = Box::pin(self.read(other, vec![read.clone()])).await;
            let Some(reply) = replies.ok().and_then(|mut replies| replies.pop()) else { break };
            fetched.push((other, read, reply));
        }
        Ok(BatchProgress { done: 0, is_declined: true })
    }

    /// Sends an encoded batch to the `leader` of `partition` and returns the replies.
    pub async fn send_batch(
        &self,
        leader: NodeId,
        partition: PartitionId,
        run: Run,
        recovery: Recovery,
    ) -> Attempt {
        let to = Destination::Partition(partition);
        self.forward(leader, Encoded { to, run, recovery }).await
    }

    /// Finds out what has become of the writes of `ticket`, whose receipt is in `partition`.
    /// Returns the content of the receipt, which is empty if the writes have not run and never
    /// will. Returns `None` if their outcome remains unknown.
    pub async fn settle(&self, partition: PartitionId, ticket: &Ticket) -> Option<Bytes> {
        let settle = Write::Receipt { ticket: ticket.clone(), write: ReceiptWrite::Settle };
        let deadline_ms = self.clock.monotonic_ms() + SETTLE_TIMEOUT_MS;
        loop {
            match self.write(partition, vec![settle.clone()]).await.as_deref() {
                Ok([Reply::Bytes(content)]) => return Some(content.clone()),
                Ok([Reply::Nil]) => return None,
                _ if self.clock.monotonic_ms() >= deadline_ms => return None,
                _ => {}
            }
            self.clock.sleep(SETTLE_PAUSE).await;
        }
    }

    /// Makes the later writes to `partition` wait for the `delivery` of a transaction's messages.
    pub fn set_delivery(&self, partition: PartitionId, delivery: Delivery) {
        self.groups.partitions.of(partition).delivery.set(delivery);
    }

    /// Returns the delivery that the reply to a write to `partition` must wait for.
    pub fn pending_delivery(&self, partition: PartitionId) -> Option<Delivery> {
        self.groups.partitions.of(partition).delivery.pending()
    }

    /// Records that this many `requests` each used all of `partitions` together
    /// (docs/internals/placement.md). `describe` is called only if the requests are sampled.
    pub fn count_joint_work(
        &self,
        partitions: &[PartitionId],
        requests: u64,
        describe: impl FnOnce() -> JointRequest,
    ) {
        let sample = LazyCell::new(|| Arc::new(describe()));
        for partition in partitions {
            let traffic = &self.groups.partitions.of(*partition).traffic;
            traffic.joint.add(requests, || Arc::clone(&sample));
        }
    }

    /// Records this many `requests` of ordered work in `partition` (docs/internals/placement.md).
    /// `describe` is called only if the requests are sampled.
    pub fn count_ordered_work(
        &self,
        partition: PartitionId,
        requests: u64,
        describe: impl FnOnce() -> JointRequest,
    ) {
        let traffic = &self.groups.partitions.of(partition).traffic;
        traffic.ordered.add(requests, || Arc::new(describe()));
    }

    /// Asks the balancer to tie the `partitions` of a script that cannot finish across groups.
    pub fn require_tie(&self, partitions: &[PartitionId]) {
        let now_ms = self.clock.monotonic_ms();
        for partition in partitions {
            self.groups.partitions.of(*partition).traffic.require_tie(now_ms);
        }
    }

    /// Returns the handle that lets a task on this node block its thread.
    pub fn blocking(&self) -> Blocking {
        self.groups.partitions.reader().map_or(Blocking::DIRECT, |reader| reader.disk.blocking)
    }

    /// See [`ClusterView::data_bytes`](crate::routing::cluster_view::ClusterView::data_bytes).
    pub fn data_bytes(&self) -> u64 {
        self.cluster_view.data_bytes()
    }
}
