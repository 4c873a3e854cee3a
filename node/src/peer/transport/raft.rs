//! Sends Raft messages to one peer.

use std::time::Instant;

use flin_groups::Input;
use flin_proto::peer::{LeaderReport, RaftBatch};
use futures::StreamExt;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;
use tracing::{debug, info};

use super::RECONNECT_DELAY;
use super::dialer::{Destination, PeerConnection};
use super::inbox;
use super::link::{self, Purpose, Token};
use super::opening::{open, open_and_run};
use super::peer::{PeerContext, Round};
use super::twin::TwinDetector;

/// The gRPC metadata key that holds the address that the caller advertises.
pub(super) const ADDRESS: &str = "flin-peer-address";

/// The maximum number of rounds in one batch.
const ROUNDS_PER_BATCH: usize = 64;
/// The maximum number of batches queued for the connection.
const BATCHES_MAX: usize = 8;

/// Sends Raft messages to the peer of `context` until told to stop, and reconnects whenever
/// necessary. If messages cannot be sent, they are dropped and the peer is reported as unreachable,
/// so that Raft resends them.
pub(crate) async fn send_loop(context: PeerContext, mut outbox: mpsc::Receiver<Round>) {
    let mut reports = context.cluster_view.reports();
    let mut logged_error = None;
    let mut twin = TwinDetector::default();
    while !context.peer.stop.is_cancelled() {
        let address = context.peer.address.host_port();
        match context.peer.address.connect().await {
            Ok(connection) => {
                info!(
                    peer = %context.peer.node,
                    %address,
                    tls = !connection.is_plain,
                    "connected to peer"
                );
                logged_error = None;

                let upgrade = context.peer.address.upgrade(connection.is_plain);
                let end = tokio::select! {
                    biased;
                    end = stream(&context, connection, &mut outbox, &mut reports) => end,
                    // Raft resends any messages that are lost with the plaintext stream.
                    secure = upgrade => stream(&context, secure, &mut outbox, &mut reports).await,
                };
                let Some(status) = end else { return };
                info!(
                    peer = %context.peer.node,
                    reason = %status.message(),
                    "lost the connection to peer"
                );

                if twin.observe(&status, Instant::now()) {
                    context.has_twin.cancel();
                }
            }
            Err(error) if logged_error != Some(error.to_string()) => {
                info!(peer = %context.peer.node, %address, %error, "cannot reach peer");
                logged_error = Some(error.to_string());
            }
            Err(error) => debug!(peer = %context.peer.node, %address, %error, "cannot reach peer"),
        }

        context.groups.send(Input::Unreachable(context.peer.node));
        let drop_messages = async { while outbox.recv().await.is_some() {} };
        context.peer.stop.run_until_cancelled(timeout(RECONNECT_DELAY, drop_messages)).await;
    }
}

/// Sends until the stream breaks (`Some`) or the node stops (`None`).
async fn stream(
    context: &PeerContext,
    connection: PeerConnection,
    outbox: &mut mpsc::Receiver<Round>,
    reports: &mut watch::Receiver<LeaderReport>,
) -> Option<Status> {
    let address = context.peer.address.host_port();
    let (batches, stream) = mpsc::channel(BATCHES_MAX);
    let token = Token::random();
    let link = maintain_link(context.clone(), connection.destination.clone(), token);
    let raft_runtime = context.links.raft_runtime.get();
    let _link = raft_runtime.map(|runtime| AbortOnDropHandle::new(runtime.spawn(link)));

    let mut client = connection.client();
    let opened = CancellationToken::new();
    let taken = opened.clone();
    let stream = ReceiverStream::new(stream).inspect(move |_| taken.cancel());

    let mut request = context.credentials.request(context.peer.node, stream);
    token.add_to(request.metadata_mut());
    if let Some(Ok(own)) = context.credentials.address.as_deref().map(str::parse) {
        request.metadata_mut().insert(ADDRESS, own);
    }
    let call = client.raft(request);
    let call = open_and_run(call, opened.cancelled());
    tokio::pin!(call);

    let mut rounds = Vec::with_capacity(ROUNDS_PER_BATCH);
    reports.mark_changed();
    loop {
        let mut report = None;
        // The first report must precede all messages, because it tells the peer the longest leader
        // lease that the responses among those messages allow.
        tokio::select! {
            biased;
            () = context.peer.stop.cancelled() => return None,
            end = &mut call => return Some(stream_end_status(end.err())),
            Ok(()) = reports.changed() => report = Some(reports.borrow_and_update().clone()),
            _ = outbox.recv_many(&mut rounds, ROUNDS_PER_BATCH) => {}
        }

        // A process that was only suspended may have resumed at the peer's previous address.
        if report.is_some() && context.peer.address.host_port() != address {
            return Some(Status::unavailable("the peer has moved"));
        }

        let report =
            report.map(|report| RaftBatch { report: Some(report), ..RaftBatch::default() });
        let messages = rounds.drain(..).flat_map(|round: Round| round.messages);
        for batch in report.into_iter().chain(inbox::batches(messages)) {
            tokio::select! {
                sent = batches.send(batch) => if sent.is_err() {
                    return Some(stream_end_status(open(call).await.err()));
                },
                end = &mut call => return Some(stream_end_status(end.err())),
            }
        }
    }
}

/// Maintains a link alongside the call identified by `token`.
async fn maintain_link(context: PeerContext, destination: Destination, token: Token) {
    let peer = &context.peer;
    let mut pause = link::BACKOFF_MIN;
    loop {
        tokio::time::sleep(pause).await;
        let error = match link::open(&destination, Purpose::Raft, token).await {
            Ok(stream) => {
                debug!(peer = %peer.node, "opened a link to peer");
                let error = peer.link.run(stream).await;
                context.groups.send(Input::Unreachable(peer.node));
                pause = link::BACKOFF_MIN;
                error
            }
            Err(error) => error,
        };
        debug!(peer = %peer.node, %error, "no link to peer: raft messages go through gRPC");
        pause = (pause * 2).min(link::BACKOFF_MAX);
    }
}

fn stream_end_status(error: Option<Status>) -> Status {
    error.unwrap_or_else(|| Status::unavailable("the peer ended the stream"))
}
