//! Serves the requests that a peer [forwards](super::forward).

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use flin_dispatch::Services;
use flin_dispatch::batch::serve_batch;
use flin_groups::Groups;
use flin_groups::routing::forward;
use flin_proto::peer::{ForwardBatch, ForwardRequest, ForwardResult, ForwardResults};
use futures::StreamExt;
use futures::stream::{BoxStream, FuturesUnordered};
use prost::Message as _;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinSet, yield_now};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Response, Status, Streaming};

use super::carrier::{self, Receiver, Sender};
use super::link::{Purpose, Token};
use super::peers::Peers;
use crate::api::listener::Socket;

/// The maximum number of requests in progress on one call or link, which is not read while this
/// limit is reached.
const FORWARDED_MAX: usize = 16_384;
/// The maximum number of results in one response.
const RESULTS_MAX: usize = 256;
/// The size at which a response is full.
const RESULTS_BYTES: usize = 1 << 20;
/// The maximum number of requests that share a task.
const TASK_REQUESTS_MAX: usize = 32;
/// The time after which a task yields. Reads from memory never suspend, so they would otherwise
/// occupy the event loop.
const TASK_TIME: Duration = Duration::from_millis(2);
/// The maximum number of responses queued for a call.
const QUEUED_RESPONSES_MAX: usize = 8;

/// Starts to serve the `requests` of a call, and the link that the response offers. The call and
/// the link end together, or when this node stops.
pub(super) fn start(
    peers: &Peers,
    services: &Arc<Services>,
    requests: Streaming<ForwardBatch>,
) -> Response<BoxStream<'static, Result<ForwardResults, Status>>> {
    let ended = CancellationToken::new();
    let server = Arc::new(Server { groups: peers.groups.clone(), services: services.clone() });

    let token = Token::random();
    let mut expected = peers.links.expect(Purpose::Forward, token);
    let link_server = server.clone();
    peers.spawn_on_loops(end_together(ended.clone(), async move {
        let Some(socket) = expected.next().await else { return };
        drop(expected);

        let (requests, responses) = carrier::split(socket);
        link_server.serve(requests, responses).await;
    }));

    let (responses, stream) = mpsc::channel(QUEUED_RESPONSES_MAX);
    let serve_call = server.serve(Receiver::Call(requests.into()), Sender::Call(responses));
    peers.spawn(end_together(ended, serve_call));

    let mut response = Response::new(ReceiverStream::new(stream).map(Ok).boxed());
    token.add_to(response.metadata_mut());
    response
}

/// Runs `task` until `ended` is cancelled, and cancels `ended` if the task ends first.
async fn end_together(ended: CancellationToken, task: impl Future<Output = ()>) {
    let _guard = ended.drop_guard_ref();
    ended.run_until_cancelled(task).await;
}

struct Server {
    groups: Groups,
    services: Arc<Services>,
}

impl Server {
    /// Runs the requests concurrently, until the connection ends. This task only reads and writes
    /// the frames. The requests run in other tasks, which idle event loops can take over.
    async fn serve(
        self: Arc<Self>,
        mut requests: Receiver<ForwardBatch, Socket>,
        mut responses: Sender<ForwardResults, Socket>,
    ) {
        let (finished, mut changes) = watch::channel(Finished::default());
        let mut tasks = JoinSet::new();
        let mut in_progress = 0;

        loop {
            let has_results = !changes.borrow_and_update().results.is_empty();
            tokio::select! {
                biased;
                is_open = responses.ready(), if has_results || responses.needs_flush() => {
                    if !is_open {
                        return;
                    }
                    if has_results {
                        let results = take_response(&finished);
                        in_progress -= results.len();
                        responses.push(ForwardResults { results });
                    }
                }
                _ = changes.changed(), if !has_results => {}
                Some(ended) = tasks.join_next() => if ended.is_err() {
                    return;
                },
                batch = requests.next(), if in_progress < FORWARDED_MAX => {
                    let Some(batch) = batch else { return };
                    in_progress += batch.requests.len();

                    let mut requests = batch.requests.into_iter();
                    while requests.len() > 0 {
                        let share = requests.by_ref().take(TASK_REQUESTS_MAX).collect();
                        tasks.spawn(self.clone().run_all(share, finished.clone()));
                    }
                }
            }
        }
    }

    /// Runs `requests` concurrently, and adds each result to `finished`.
    async fn run_all(
        self: Arc<Self>,
        requests: Vec<ForwardRequest>,
        finished: watch::Sender<Finished>,
    ) {
        let mut working: FuturesUnordered<_> =
            requests.into_iter().map(|request| self.run(request)).collect();
        let mut resumed = Instant::now();

        while !working.is_empty() {
            if resumed.elapsed() >= TASK_TIME {
                yield_now().await;
                resumed = Instant::now();
            }

            // A request may read a large value whenever it is polled, so the requests pause while
            // a full response is waiting for the peer.
            let next = poll_fn(|context| {
                if finished.borrow().is_full() {
                    return Poll::Ready(None);
                }
                working.poll_next_unpin(context)
            });
            match next.await {
                Some(result) => _ = finished.send_if_modified(|finished| finished.add(result)),
                None => _ = finished.subscribe().wait_for(|finished| !finished.is_full()).await,
            }
        }
    }

    async fn run(&self, request: ForwardRequest) -> ForwardResult {
        let id = request.id;
        // Box this future so that the futures of plain operations stay small.
        let run_batch = |message, proof| Box::pin(serve_batch(&self.services, message, proof));
        ForwardResult { id, result: Some(forward::serve(&self.groups, request, run_batch).await) }
    }
}

/// The results that have not been sent yet.
#[derive(Default)]
struct Finished {
    results: VecDeque<ForwardResult>,
    bytes: usize,
}

impl Finished {
    /// Adds a result, and returns whether it is the only one.
    fn add(&mut self, result: ForwardResult) -> bool {
        self.bytes += result.encoded_len();
        self.results.push_back(result);
        self.results.len() == 1
    }

    /// Returns whether the results fill a response.
    fn is_full(&self) -> bool {
        self.results.len() >= RESULTS_MAX || self.bytes >= RESULTS_BYTES
    }
}

/// Removes the results for one response, and wakes the tasks that have paused.
fn take_response(finished: &watch::Sender<Finished>) -> Vec<ForwardResult> {
    let mut response = Finished::default();
    finished.send_modify(|finished| {
        while !response.is_full()
            && let Some(result) = finished.results.pop_front()
        {
            response.add(result);
        }
        finished.bytes -= response.bytes;
    });
    response.results.into()
}
