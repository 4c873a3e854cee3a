//! Sends published messages to one peer, over a connection of their own so that they cannot delay raft.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use flin_proto::peer::BrokerBatch;
use futures::FutureExt as _;
use tokio::sync::mpsc::Receiver;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;
use tracing::debug;

use super::peer::PeerContext;
use super::{KEEP_ALIVE_INTERVAL, RECONNECT_DELAY};
use crate::pubsub::Broker;
use crate::pubsub::link::{Link, QueuedRequest};

/// A batch is full at this size.
const BATCH_BYTES: usize = 1 << 20;
/// A peer that responds within this time is waited for, even if its queue is never empty.
const QUICK_CALL: Duration = Duration::from_millis(100);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Sends until told to stop, and reconnects whenever necessary. What cannot be sent is dropped.
pub(super) async fn send_loop(context: PeerContext, broker: Arc<Broker>) {
    let (link, mut queue) = broker.add_link();
    let work = async {
        loop {
            if let Err(status) = exchange(&context, &link, &mut queue).await {
                debug!(peer = %context.peer.node, reason = status.message(), "cannot publish to peer");
            }
            link.set_responsive(false);
            (0..queue.len()).for_each(|_| drop(queue.try_recv()));
            sleep(RECONNECT_DELAY).await;
        }
    };
    context.stop.run_until_cancelled(work).await;
}

/// One call at a time keeps the order. The first is empty: a node of the first release refuses it, and gets nothing else.
async fn exchange(
    context: &PeerContext,
    link: &Link,
    queue: &mut Receiver<QueuedRequest>,
) -> Result<(), Status> {
    let connection = context.peer.address.connect().await;
    let connection = connection.map_err(|error| Status::unavailable(error.to_string()))?;
    let mut upgrade = pin!(context.peer.address.upgrade(connection.is_plain).fuse());
    let mut client = connection.client();
    let mut batch: Vec<QueuedRequest> = Vec::new();
    loop {
        let (requests, senders): (_, Vec<_>) =
            batch.into_iter().map(|queued| (queued.request, queued.response)).unzip();
        let mut request = context.credentials.request(context.peer.node, BrokerBatch { requests });
        request.set_timeout(CALL_TIMEOUT);
        let began = Instant::now();
        let responses = client.publish(request).await?.into_inner().responses;
        for (sender, response) in senders.into_iter().zip(responses) {
            let _ = sender.send(response);
        }
        if queue.is_empty() || began.elapsed() < QUICK_CALL {
            link.set_responsive(true);
        }
        batch = tokio::select! {
            biased;
            secure = &mut upgrade => {
                client = secure.client();
                Vec::new()
            }
            batch = next_batch(queue) => batch,
        };
    }
}

/// What waits in the queue. After an idle time the batch is empty, so that no message is lost to find a broken connection.
async fn next_batch(queue: &mut Receiver<QueuedRequest>) -> Vec<QueuedRequest> {
    let (mut batch, mut bytes) = (Vec::new(), 0);
    let mut next = timeout(KEEP_ALIVE_INTERVAL, queue.recv()).await.ok().flatten();
    while let Some(queued) = next {
        bytes += queued.room.num_permits();
        batch.push(queued);
        next = if bytes < BATCH_BYTES { queue.try_recv().ok() } else { None };
    }
    batch
}
