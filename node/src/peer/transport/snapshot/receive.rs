//! Receives snapshots, one at a time for each Raft group, and stages them alongside the engine's
//! data.
//!
//! Each group that is receiving a snapshot has a [`GroupReceiver`]. This task owns the staged data,
//! serves one connection at a time, and exits when nothing is staged. After a connection breaks, it
//! keeps the staged data for a while and tells the sender's next connection how much it has. A new
//! transfer for the same group replaces the staged data, unless the new transfer is from an earlier
//! term or Raft is still deciding on a complete snapshot. Until that decision, the data belongs to
//! that snapshot's message.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use flin_groups::Input;
use flin_groups::snapshot::{
    Handshake, Incoming, SnapshotContent, StageError, TransferIdentity, TransferProgress, discard,
    pair_bytes, read_handshake,
};
use flin_proto::peer::{SnapshotFrame, SnapshotResult};
use flin_storage::engine::Engine;
use flin_storage::ids::{GroupId, NodeId};
use futures::StreamExt;
use futures::stream::BoxStream;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::Status;
use tracing::{info, warn};

use super::space::{FreeBytes, SendInput, SpaceGuard};
use super::{Limits, spawn_low_priority};

/// The maximum number of connections queued for a group's receiver. Each one replaces its
/// predecessor.
const QUEUED_CONNECTIONS_MAX: usize = 4;
/// The maximum number of responses queued for a connection.
const QUEUED_RESPONSES_MAX: usize = 8;

/// The frames on one connection.
pub(super) type Frames = BoxStream<'static, Result<SnapshotFrame, Status>>;
/// The response to one frame.
type FrameResponse = Result<SnapshotResult, Status>;
/// The responses on one connection.
pub(crate) type ResponseStream = ReceiverStream<FrameResponse>;

/// Receives the snapshots of all groups.
pub(crate) struct SnapshotReceiver {
    engine: Arc<dyn Engine>,
    send_input: Arc<SendInput>,
    free_bytes: Arc<FreeBytes>,
    limits: Limits,
    /// One permit for each unfinished snapshot that is kept staged without a connection.
    held: Semaphore,
    /// The mailboxes of the groups that are receiving a snapshot.
    receivers: Mutex<BTreeMap<GroupId, mpsc::Sender<Connection>>>,
    tasks: TaskTracker,
    stop: CancellationToken,
}

/// One connection from a sender.
struct Connection {
    sender_handle: SenderHandle,
    frames: Frames,
}

/// The transfer that a connection belongs to, and the channel for responding to its sender.
struct SenderHandle {
    identity: TransferIdentity,
    /// Whether the connection resumes a transfer, in which case it cannot restart the transfer from
    /// the beginning.
    resumed: bool,
    /// The snapshot's approximate size on disk.
    disk_bytes: u64,
    answers: mpsc::Sender<FrameResponse>,
}

impl SnapshotReceiver {
    pub(crate) fn new(
        engine: Arc<dyn Engine>,
        send_input: Arc<SendInput>,
        free_bytes: Arc<FreeBytes>,
        limits: Limits,
        tasks: TaskTracker,
        stop: CancellationToken,
    ) -> Self {
        let held = Semaphore::new(limits.held_max);
        let receivers = Mutex::default();
        SnapshotReceiver { engine, send_input, free_bytes, limits, held, receivers, tasks, stop }
    }

    /// Serves a connection from the node `sender`. The response stream ends once Raft has decided.
    ///
    /// # Errors
    /// Fails if the first frame is not the head of a snapshot that this node can read.
    pub(crate) async fn receive(
        self: &Arc<Self>,
        sender: NodeId,
        frames: impl futures::Stream<Item = Result<SnapshotFrame, Status>> + Send + 'static,
    ) -> Result<ResponseStream, Status> {
        let mut frames = frames.boxed();
        let first = tokio::select! {
            first = frames.next() => first.transpose()?,
            () = self.stop.cancelled() => return Err(stopping()),
        };
        let Handshake { identity, resumed, disk_bytes } =
            read_handshake(sender, first).map_err(stage_error_status)?;

        let (answers, stream) = mpsc::channel(QUEUED_RESPONSES_MAX);
        let sender_handle = SenderHandle { identity, resumed, disk_bytes, answers };
        self.dispatch(Connection { sender_handle, frames })?;
        Ok(ReceiverStream::new(stream))
    }

    /// Passes a connection to its group's receiver, starting the receiver if it is not running.
    fn dispatch(self: &Arc<Self>, connection: Connection) -> Result<(), Status> {
        let group = connection.sender_handle.identity.message.group;
        let mut receivers = self.receivers.lock().expect(POISON);
        let mailbox = receivers.entry(group).or_insert_with(|| {
            let (mailbox, connections) = mpsc::channel(QUEUED_CONNECTIONS_MAX);
            self.tasks.spawn(GroupReceiver { context: self.clone(), group, connections }.run());
            mailbox
        });
        mailbox.try_send(connection).map_err(|_| {
            Status::unavailable(
                "too many connections for a snapshot of this group, or the node is stopping",
            )
        })
    }
}

/// The state that a group's receiver keeps between connections.
enum Retained {
    Nothing,
    /// A transfer that may be resumed.
    Unfinished(Incoming),
    /// Raft has decided on this transfer, but the sender may not have received the decision.
    Decided(TransferIdentity),
}

/// The outcome of serving a connection: the state to keep, and the connection that replaced it, if
/// any.
type Served = (Retained, Option<Connection>);

/// Receives the snapshots of one group.
struct GroupReceiver {
    context: Arc<SnapshotReceiver>,
    group: GroupId,
    connections: mpsc::Receiver<Connection>,
}

impl GroupReceiver {
    async fn run(mut self) {
        let mut retained = Retained::Nothing;
        let mut next_connection = None;
        loop {
            let next = if next_connection.is_some() {
                next_connection.take()
            } else if matches!(retained, Retained::Nothing) {
                let Some(next) = self.next_or_close() else { return };
                Some(next)
            } else {
                self.wait_for_reconnect(matches!(retained, Retained::Unfinished(_))).await
            };

            // The staged data of an interrupted transfer is removed when the engine is next opened.
            if self.context.stop.is_cancelled() {
                return;
            }

            (retained, next_connection) = match next {
                Some(next) => self.serve(next, retained).await,
                None => (self.forget(retained).await, None),
            };
        }
    }

    /// Returns the next connection. If there is none, unregisters this receiver, so that a later
    /// connection starts a new one.
    fn next_or_close(&mut self) -> Option<Connection> {
        let mut receivers = self.context.receivers.lock().expect(POISON);
        let next = self.connections.try_recv().ok();
        if next.is_none() {
            receivers.remove(&self.group);
        }
        next
    }

    /// Waits for the next connection for as long as the staged data may be kept. Keeping staged
    /// data requires a permit, so the data is dropped if other groups already hold all the permits.
    async fn wait_for_reconnect(&mut self, has_staged_data: bool) -> Option<Connection> {
        let _permit = has_staged_data.then(|| self.context.held.try_acquire()).transpose().ok()?;
        tokio::select! {
            () = self.context.stop.cancelled() => None,
            next = timeout(self.context.limits.hold_time, self.connections.recv()) => next.ok()?,
        }
    }

    /// Removes the staged data of an unfinished transfer.
    async fn forget(&self, retained: Retained) -> Retained {
        if let Retained::Unfinished(incoming) = retained {
            info!(group = %self.group, taken = incoming.taken(), "removed an unfinished snapshot");
            drop(incoming);
            self.discard().await;
        }
        Retained::Nothing
    }

    /// Removes the staged data from disk.
    async fn discard(&self) {
        let engine = self.context.engine.clone();
        let group = self.group;
        if let Err(error) = run_blocking(move || discard(&*engine, group)).await {
            warn!(group = %self.group, reason = %error.message(), "cannot remove staged data");
        }
    }

    async fn serve(&mut self, connection: Connection, retained: Retained) -> Served {
        let Connection { sender_handle, mut frames } = connection;
        let (retained, answer) = match self.admit(&sender_handle, retained).await {
            Ok(incoming) => match self.stage_frames(&sender_handle, &mut frames, incoming).await {
                Ok(served) => return served,
                Err(status) => {
                    self.discard().await;
                    (Retained::Nothing, Err(status))
                }
            },
            Err(rejected) => rejected,
        };

        if let Err(status) = &answer {
            let peer = sender_handle.identity.sender;
            warn!(group = %self.group, %peer, reason = %status.message(), "snapshot refused");
        }
        sender_handle.answer(answer).await;
        (retained, None)
    }

    /// Returns the transfer that a connection resumes or starts. If it can do neither, returns the
    /// state to keep and the response to send.
    async fn admit(
        &self,
        sender_handle: &SenderHandle,
        retained: Retained,
    ) -> Result<Incoming, (Retained, FrameResponse)> {
        match retained {
            Retained::Unfinished(incoming) if incoming.identity() == &sender_handle.identity => {
                Ok(incoming)
            }
            Retained::Decided(identity) if identity == sender_handle.identity => {
                Err((Retained::Decided(identity), Ok(decided())))
            }
            retained if sender_handle.resumed => Err((retained, Err(unknown_transfer_error()))),
            retained => {
                self.forget(retained).await;
                let engine = self.context.engine.clone();
                let identity = sender_handle.identity.clone();
                let begun = run_blocking(move || Incoming::begin(&*engine, identity)).await;
                begun.map_err(|status| (Retained::Nothing, Err(status)))
            }
        }
    }

    /// Stages a connection's frames until the snapshot is complete or the connection ends.
    async fn stage_frames(
        &mut self,
        sender_handle: &SenderHandle,
        frames: &mut Frames,
        mut incoming: Incoming,
    ) -> Result<Served, Status> {
        let mut space = self.space_guard();
        let message = &sender_handle.identity.message;
        let expected_bytes = if incoming.taken() == 0 { sender_handle.disk_bytes } else { 0 };
        space.admit(message, expected_bytes).await?;
        sender_handle.answer(Ok(taken(incoming.taken()))).await;

        loop {
            let frame = tokio::select! {
                biased;
                () = self.context.stop.cancelled() => {
                    return Ok((Retained::Unfinished(incoming), None));
                }
                Some(next) = self.connections.recv() => {
                    if let Some(status) = next.sender_handle.replacement_error(sender_handle) {
                        next.sender_handle.answer(Err(status)).await;
                        continue;
                    }
                    sender_handle
                        .answer(Err(Status::aborted("another connection replaced this one")))
                        .await;
                    return Ok((Retained::Unfinished(incoming), Some(next)));
                }
                frame = frames.next() => frame,
            };

            // The sender disconnected or the connection broke. Keep the staged data, since the
            // sender may reconnect.
            let Some(Ok(frame)) = frame else { return Ok((Retained::Unfinished(incoming), None)) };

            let sequence = frame.sequence;
            let bytes = pair_bytes(&frame);
            let free_bytes = self.context.free_bytes.clone();
            let (step, free) =
                run_blocking(move || Ok((incoming.take(frame)?, free_bytes()))).await?;
            sender_handle.answer(Ok(taken(sequence))).await;

            match step {
                TransferProgress::More(more) => {
                    incoming = more;
                    space.continue_after_frame(message, bytes, free).await?;
                }
                TransferProgress::Complete(identity, content) => {
                    return self.await_decision(sender_handle, identity, content, sequence).await;
                }
            }
        }
    }

    fn space_guard(&self) -> SpaceGuard {
        let SnapshotReceiver { engine, send_input, free_bytes, limits, .. } = &*self.context;
        let engine = engine.clone();
        let send_input = send_input.clone();
        let free_bytes = free_bytes.clone();
        let freeing_time = limits.freeing_time;
        SpaceGuard {
            engine,
            send_input,
            free_bytes,
            freeing_time,
            has_discarded: false,
            staged_bytes: 0,
        }
    }

    /// Waits for Raft to decide on a complete snapshot that consists of `frames` frames. Other
    /// transfers are rejected in the meantime, because their senders do not know about this
    /// snapshot yet. If the sender loses its connection, it can receive the decision on another
    /// one.
    async fn await_decision(
        &mut self,
        sender_handle: &SenderHandle,
        identity: TransferIdentity,
        content: SnapshotContent,
        frames: u64,
    ) -> Result<Served, Status> {
        let (done, mut decision) = oneshot::channel();
        let send_input = self.context.send_input.clone();
        let message = identity.message.clone();
        let offering = spawn_blocking(move || send_input(Input::Staged { message, content, done }));

        let mut reconnected = None;
        loop {
            let next_connection = tokio::select! {
                biased;
                decision = &mut decision => {
                    if decision.is_err() {
                        // The install may already be in progress, so keep the staged data.
                        reconnected.as_ref().unwrap_or(sender_handle).answer(Err(stopping())).await;
                        return Ok((Retained::Nothing, None));
                    }
                    break;
                }
                Some(next_connection) = self.connections.recv() => next_connection,
            };

            if next_connection.sender_handle.identity == identity {
                next_connection.sender_handle.answer(Ok(taken(frames))).await;
                reconnected = Some(next_connection.sender_handle);
            } else if next_connection.sender_handle.resumed {
                next_connection.sender_handle.answer(Err(unknown_transfer_error())).await;
            } else {
                let status = Status::aborted("it is installing an earlier snapshot");
                next_connection.sender_handle.answer(Err(status)).await;
            }
        }

        let _ = offering.await;
        reconnected.as_ref().unwrap_or(sender_handle).answer(Ok(decided())).await;
        // Raft may have ignored the snapshot, so remove anything that is still staged.
        self.discard().await;
        Ok((Retained::Decided(identity), None))
    }
}

impl SenderHandle {
    /// Returns the error to respond with if this connection may not replace the `running`
    /// connection.
    fn replacement_error(&self, running: &SenderHandle) -> Option<Status> {
        if self.resumed && self.identity != running.identity {
            return Some(unknown_transfer_error());
        }
        let is_deposed = self.identity.message.term() < running.identity.message.term();
        is_deposed.then(|| Status::aborted("it gets a snapshot from a later leader"))
    }

    /// Responds to the sender, if it is still connected.
    async fn answer(&self, answer: FrameResponse) {
        let _ = self.answers.send(answer).await;
    }
}

fn taken(taken: u64) -> SnapshotResult {
    SnapshotResult { taken, decided: false }
}

fn decided() -> SnapshotResult {
    SnapshotResult { taken: 0, decided: true }
}

fn unknown_transfer_error() -> Status {
    Status::not_found("the transfer is not known here any more")
}

fn stopping() -> Status {
    Status::unavailable("the node is stopping")
}

/// Runs work that may block on disk I/O on a thread that has a lower priority than clients.
async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StageError> + Send + 'static,
) -> Result<T, Status> {
    let done =
        spawn_low_priority(work).await.map_err(|error| Status::internal(error.to_string()))?;
    done.map_err(stage_error_status)
}

fn stage_error_status(error: StageError) -> Status {
    match error {
        StageError::Format(_) => Status::unimplemented(error.to_string()),
        StageError::Damaged => Status::data_loss(error.to_string()),
        StageError::Engine(source) => Status::internal(format!("stage a snapshot: {source}")),
        StageError::NoHead
        | StageError::NoMessage
        | StageError::OutOfOrder { .. }
        | StageError::Malformed
        | StageError::Foreign => Status::invalid_argument(error.to_string()),
    }
}

const POISON: &str = "no thread panics while it holds the receivers";
