//! Forwards requests to the peer that leads their partition.
//!
//! The requests travel through a gRPC call until the [link](super::link) that the peer has offered
//! is open. Each result returns the way that its request came. If either the call or the link
//! breaks, both are closed and opened again.

use std::collections::BTreeMap;
use std::future::pending;
use std::iter;
use std::sync::atomic::Ordering;
use std::time::Duration;

use flin_groups::routing::forward::{Forwarded, Lost};
use flin_proto::peer::forward_result::Result as Outcome;
use flin_proto::peer::{ForwardBatch, ForwardResults};
use flin_storage::ids::NodeId;
use flin_tls::Stream;
use futures::future::join_all;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::RECONNECT_DELAY;
use super::carrier::{self, Receiver, Sender};
use super::dialer::{Destination, PeerConnection};
use super::link::{self, Purpose, Token};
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
/// The maximum number of batches queued for a call.
const BATCHES_MAX: usize = 8;
/// How long to wait for results on a connection that has been replaced. The router has given up by
/// then.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for results on a link whose call has ended.
const LAST_RESULTS_TIMEOUT: Duration = Duration::from_millis(50);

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
    let upgrade = context.peer.address.upgrade(connection.is_plain);
    let opening = Call::open(context, connection);
    let mut call = reject_during(opening, &context.peer.stop, requests).await??;

    context.peer.is_forwarding.store(true, Ordering::Relaxed);
    let mut queue = Queue { requests, waiting: Vec::with_capacity(BATCH_REQUESTS_MAX) };
    let secure = tokio::select! {
        () = context.peer.stop.cancelled() => None,
        secure = upgrade => Some(secure),
        () = call.run(context.peer.node, &mut queue) => None,
    };

    context.peer.is_forwarding.store(false, Ordering::Relaxed);
    for request in queue.waiting {
        let _ = request.answer.send(Err(Lost::NotSent));
    }
    Some((secure?, call))
}

/// The requests that have not been sent yet.
struct Queue<'a> {
    requests: &'a mut mpsc::Receiver<Forwarded>,
    /// The requests that have been taken for the next batches.
    waiting: Vec<Forwarded>,
}

/// Adds the requests of other ready client connections to `batch`. Tokio runs a woken task next, so
/// without yielding here most batches would contain a single request, yet cost as much as a full
/// batch.
async fn fill_batch(requests: &mut mpsc::Receiver<Forwarded>, batch: &mut Vec<Forwarded>) {
    tokio::task::yield_now().await;

    let room = BATCH_REQUESTS_MAX.saturating_sub(batch.len());
    batch.extend(iter::from_fn(|| requests.try_recv().ok()).take(room));
}

/// An open call, with its link.
struct Call {
    grpc: Carrier,
    link: Option<Carrier>,
    destination: Destination,
    /// The token for the link, if the peer has offered one.
    token: Option<Token>,
}

impl Call {
    async fn open(context: &PeerContext, connection: PeerConnection) -> Option<Call> {
        let destination = connection.destination.clone();
        let (batches, stream) = mpsc::channel(BATCHES_MAX);
        let request = context.credentials.request(context.peer.node, ReceiverStream::new(stream));
        let response = open(connection.client().forward(request)).await.inspect_err(|status| {
            debug!(
                peer = %context.peer.node,
                reason = %status.message(),
                "peer rejects forwarded requests"
            );
        });

        let response = response.ok()?;
        let token = Token::from_metadata(response.metadata());
        let results = Receiver::Call(response.into_inner().into());
        let grpc = Carrier::new((results, Sender::Call(batches)));
        Some(Call { grpc, link: None, destination, token })
    }

    /// Sends the requests in `queue` until the call or its link breaks. This method is cancel-safe.
    async fn run(&mut self, peer: NodeId, queue: &mut Queue<'_>) {
        let stream = tokio::select! {
            () = self.grpc.run(queue) => return,
            stream = open_link(peer, &self.destination, self.token) => stream,
        };

        let link = self.link.insert(Carrier::new(carrier::split(stream)));
        let follow_call = async {
            while let Some(results) = self.grpc.results.next().await {
                self.grpc.sent.answer(results);
            }
        };
        tokio::select! {
            () = link.run(queue) => return,
            () = follow_call => {}
        }

        // The end of the call may have overtaken the last results of a peer that is stopping.
        let _ = timeout(LAST_RESULTS_TIMEOUT, link.drain()).await;
    }

    /// Waits for the results of all requests that were sent.
    async fn drain(mut self) {
        join_all(iter::once(&mut self.grpc).chain(&mut self.link).map(Carrier::drain)).await;
    }
}

/// Tries to open a link until that succeeds. Never returns if the peer has offered no link.
async fn open_link(peer: NodeId, destination: &Destination, token: Option<Token>) -> Stream {
    let Some(token) = token else { return pending().await };
    let mut pause = link::BACKOFF_MIN;
    loop {
        match link::open(destination, Purpose::Forward, token).await {
            Ok(stream) => {
                debug!(%peer, "opened a link for forwarded requests");
                return stream;
            }
            Err(error) => debug!(%peer, %error, "no link to peer: requests go through gRPC"),
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(link::BACKOFF_MAX);
    }
}

/// The two halves of a call or a link, and the requests that may have reached the peer that way.
struct Carrier {
    batches: Sender<ForwardBatch, Stream>,
    results: Receiver<ForwardResults, Stream>,
    sent: PendingRequests,
}

impl Carrier {
    fn new(
        (results, batches): (Receiver<ForwardResults, Stream>, Sender<ForwardBatch, Stream>),
    ) -> Self {
        Carrier { batches, results, sent: PendingRequests::default() }
    }

    /// Sends the requests in `queue` until the connection breaks. This method is cancel-safe.
    async fn run(&mut self, Queue { requests, waiting }: &mut Queue<'_>) {
        loop {
            tokio::select! {
                biased;
                is_open = self.batches.ready(),
                    if !waiting.is_empty() || self.batches.needs_flush() =>
                {
                    if !is_open {
                        return;
                    }
                    if !waiting.is_empty() {
                        self.batches.push(self.sent.batch(waiting));
                    }
                }
                results = self.results.next() => {
                    let Some(results) = results else { return };
                    self.sent.answer(results);
                }
                count = requests.recv_many(waiting, BATCH_REQUESTS_MAX),
                    if waiting.is_empty() && self.sent.answers.len() < IN_FLIGHT_MAX =>
                {
                    // The channel is only closed when the node stops.
                    if count == 0 {
                        return;
                    }
                    fill_batch(requests, waiting).await;
                }
            }
        }
    }

    async fn drain(&mut self) {
        while !self.sent.answers.is_empty() {
            tokio::select! {
                is_open = self.batches.ready(), if self.batches.needs_flush() => if !is_open {
                    return;
                },
                results = self.results.next() => {
                    let Some(results) = results else { return };
                    self.sent.answer(results);
                }
            }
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
