//! Serves the requests that a peer [forwards](super::forward).

use std::mem;
use std::sync::Arc;
use std::time::{Duration, Instant};

use flin_dispatch::Services;
use flin_dispatch::batch::serve_batch;
use flin_groups::Groups;
use flin_groups::routing::forward;
use flin_proto::peer::{ForwardBatch, ForwardRequest, ForwardResult, ForwardResults};
use futures::StreamExt;
use futures::stream::{BoxStream, FuturesUnordered};
use prost::Message as _;
use tokio::sync::mpsc;
use tokio::task::yield_now;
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
/// The time after which a response is full. Reads from memory never suspend, so they would
/// otherwise occupy the event loop.
const RESULTS_TIME: Duration = Duration::from_millis(2);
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
    let server = Server { groups: peers.groups.clone(), services: services.clone() };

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

#[derive(Clone)]
struct Server {
    groups: Groups,
    services: Arc<Services>,
}

impl Server {
    /// Runs the requests concurrently, until the connection ends.
    async fn serve(
        self,
        mut requests: Receiver<ForwardBatch, Socket>,
        mut responses: Sender<ForwardResults, Socket>,
    ) {
        let mut working = FuturesUnordered::new();
        let mut response = OpenResponse::default();
        loop {
            let has_results = !response.results.is_empty();
            tokio::select! {
                biased;
                Some(result) = working.next(), if !response.is_full => response.add(result),
                is_open = responses.ready(), if has_results || responses.needs_flush() => {
                    if !is_open {
                        return;
                    }

                    let OpenResponse { results, is_full, .. } = mem::take(&mut response);
                    if has_results {
                        responses.push(ForwardResults { results });
                    }
                    if is_full {
                        yield_now().await;
                    }
                }
                batch = requests.next(), if working.len() < FORWARDED_MAX => {
                    let Some(batch) = batch else { return };
                    working.extend(batch.requests.into_iter().map(|request| self.run(request)));
                }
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

/// The results that are being collected for the next response.
#[derive(Default)]
struct OpenResponse {
    results: Vec<ForwardResult>,
    bytes: usize,
    /// The time at which the first result was added.
    started: Option<Instant>,
    is_full: bool,
}

impl OpenResponse {
    fn add(&mut self, result: ForwardResult) {
        self.bytes += result.encoded_len();
        self.results.push(result);

        let elapsed = self.started.get_or_insert_with(Instant::now).elapsed();
        self.is_full = self.results.len() >= RESULTS_MAX
            || self.bytes >= RESULTS_BYTES
            || elapsed >= RESULTS_TIME;
    }
}
