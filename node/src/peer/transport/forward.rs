//! Forwards requests to the peer that leads their partition.

use std::collections::BTreeMap;
use std::iter;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use flin_groups::routing::forward::{Forwarded, Lost};
use flin_proto::peer::forward_result::Result as Outcome;
use flin_proto::peer::{ForwardBatch, ForwardResults};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Streaming;
use tracing::debug;

use super::RECONNECT_DELAY;
use super::dialer::PeerConnection;
use super::opening::open;
use super::peer::PeerContext;

/// The maximum number of requests queued for one peer. Further requests are rejected with "try
/// later".
pub(crate) const WAITING_MAX: usize = 4_096;
/// The maximum number of requests in one batch.
const BATCH_REQUESTS_MAX: usize = 256;
/// The size at which a batch is full. A batch that exceeded the maximum message size would break
/// the connection and leave the outcome of all its writes unknown.
const BATCH_BYTES: usize = 1 << 20;
/// The maximum number of requests awaiting a result. Further requests wait in the queue.
const IN_FLIGHT_MAX: usize = 16_384;
/// The maximum number of batches queued for the connection.
const BATCHES_MAX: usize = 8;
/// How long to wait for results on a connection that has been replaced. The router has given up by
/// then.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Sends requests to the peer of `context` until told to stop, and reconnects whenever necessary.
pub(crate) async fn send_loop(context: PeerContext, mut requests: mpsc::Receiver<Forwarded>) {
    let peer = &context.peer;
    let stop = &context.peer.stop;
    while !stop.is_cancelled() {
        match reject_during(peer.address.connect(), stop, &mut requests).await {
            Some(Ok(connection)) => {
                if let Some((secure, plain)) = exchange(&context, connection, &mut requests).await {
                    let plain = stop.run_until_cancelled(timeout(DRAIN_TIMEOUT, plain.drain()));
                    tokio::join!(plain, exchange(&context, secure, &mut requests));
                }
            }
            Some(Err(error)) => debug!(peer = %peer.node, %error, "cannot forward to peer"),
            None => return,
        }
        reject_during(tokio::time::sleep(RECONNECT_DELAY), stop, &mut requests).await;
    }
}

/// Runs `work` until it completes or the node stops. There is no connection during that time, so
/// requests are immediately rejected as not sent. Resolving a name or connecting to a dead host can
/// take many seconds, during which another node may become the leader.
async fn reject_during<T>(
    work: impl Future<Output = T>,
    stop: &CancellationToken,
    requests: &mut mpsc::Receiver<Forwarded>,
) -> Option<T> {
    tokio::pin!(work);
    loop {
        tokio::select! {
            biased;
            done = &mut work => return Some(done),
            () = stop.cancelled() => return None,
            Some(request) = requests.recv() => drop(request.answer.send(Err(Lost::NotSent))),
        }
    }
}

/// Sends requests until the connection breaks. If a TLS connection replaces it instead, returns the
/// new connection and the old call, which still has to be drained.
async fn exchange(
    context: &PeerContext,
    connection: PeerConnection,
    requests: &mut mpsc::Receiver<Forwarded>,
) -> Option<(PeerConnection, Call)> {
    let mut upgrade = pin!(context.peer.address.upgrade(connection.is_plain));
    let opening = Call::open(context, connection);
    let mut call = reject_during(opening, &context.peer.stop, requests).await??;

    context.peer.is_forwarding.store(true, Ordering::Relaxed);
    let mut waiting = Vec::with_capacity(BATCH_REQUESTS_MAX);
    let secure = loop {
        tokio::select! {
            () = context.peer.stop.cancelled() => break None,
            secure = &mut upgrade => break Some(secure),
            message = call.results.message() => match message {
                Ok(Some(results)) => call.sent.answer(results),
                Ok(None) | Err(_) => break None,
            },
            permit = call.batches.reserve(), if !waiting.is_empty() => {
                let Ok(permit) = permit else { break None };
                permit.send(call.sent.batch(&mut waiting));
            }
            // 0 means that the channel is closed, because the node is stopping.
            n = requests.recv_many(&mut waiting, BATCH_REQUESTS_MAX),
                if waiting.is_empty() && call.sent.answers.len() < IN_FLIGHT_MAX =>
            {
                if n == 0 { break None }
                fill_batch(requests, &mut waiting).await;
            }
        }
    };

    context.peer.is_forwarding.store(false, Ordering::Relaxed);
    for request in waiting {
        let _ = request.answer.send(Err(Lost::NotSent));
    }
    Some((secure?, call))
}

/// Adds the requests of other ready client connections to `batch`. Tokio runs a woken task next, so
/// without yielding here most batches would contain a single request, yet cost as much as a full
/// batch.
async fn fill_batch(requests: &mut mpsc::Receiver<Forwarded>, batch: &mut Vec<Forwarded>) {
    tokio::task::yield_now().await;

    let room = BATCH_REQUESTS_MAX.saturating_sub(batch.len());
    batch.extend(iter::from_fn(|| requests.try_recv().ok()).take(room));
}

/// The two streams of a call, and the requests that may have reached the peer.
struct Call {
    batches: mpsc::Sender<ForwardBatch>,
    results: Streaming<ForwardResults>,
    sent: PendingRequests,
}

impl Call {
    async fn open(context: &PeerContext, connection: PeerConnection) -> Option<Call> {
        let (batches, stream) = mpsc::channel(BATCHES_MAX);
        let request = context.credentials.request(context.peer.node, ReceiverStream::new(stream));
        let response = open(connection.client().forward(request)).await.inspect_err(|status| {
            debug!(
                peer = %context.peer.node,
                reason = %status.message(),
                "peer rejects forwarded requests"
            );
        });
        let results = response.ok()?.into_inner();
        Some(Call { batches, results, sent: PendingRequests::default() })
    }

    /// Waits for the results of all requests that were sent.
    async fn drain(mut self) {
        while !self.sent.answers.is_empty()
            && let Ok(Some(results)) = self.results.message().await
        {
            self.sent.answer(results);
        }
    }
}

/// The requests that are awaiting a result. Dropping this fails them with [`Lost::Sent`].
#[derive(Default)]
struct PendingRequests {
    next_id: u64,
    answers: BTreeMap<u64, oneshot::Sender<Result<Outcome, Lost>>>,
}

impl PendingRequests {
    fn batch(&mut self, waiting: &mut Vec<Forwarded>) -> ForwardBatch {
        let mut bytes = 0;
        let fitting = waiting.iter().take_while(|request| {
            let fits = bytes < BATCH_BYTES;
            bytes += request.run.encoded_len();
            fits
        });
        let fitting = fitting.count();

        let requests = waiting.drain(..fitting).map(|request| {
            self.next_id += 1;
            let (message, answer) = request.into_message(self.next_id);
            self.answers.insert(self.next_id, answer);
            message
        });
        ForwardBatch { requests: requests.collect() }
    }

    fn answer(&mut self, results: ForwardResults) {
        for result in results.results {
            if let (Some(answer), Some(outcome)) = (self.answers.remove(&result.id), result.result)
            {
                let _ = answer.send(Ok(outcome));
            }
        }
    }
}

impl Drop for PendingRequests {
    fn drop(&mut self) {
        for answer in std::mem::take(&mut self.answers).into_values() {
            let _ = answer.send(Err(Lost::Sent));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;
    use flin_groups::routing::forward::Run;
    use flin_storage::ids::GroupId;

    use super::*;

    #[tokio::test]
    async fn request_does_not_wait_for_a_peer_that_cannot_be_reached() {
        let (queue, mut requests) = mpsc::channel(1);
        let (answer, outcome) = oneshot::channel();
        let run = Run::Write(Bytes::new());
        let request = Forwarded { group: GroupId(1), run, terms: Vec::new(), answer };
        queue.try_send(request).ok().unwrap();
        let stop = CancellationToken::new();
        let connecting = reject_during(std::future::pending::<()>(), &stop, &mut requests);
        tokio::select! {
            _ = connecting => panic!("nothing ended it"),
            outcome = outcome => assert!(matches!(outcome, Ok(Err(Lost::NotSent)))),
            () = tokio::time::sleep(Duration::from_secs(30)) => panic!("the request waits"),
        }
        stop.cancel();
        assert_eq!(reject_during(std::future::pending::<()>(), &stop, &mut requests).await, None);
    }
}
