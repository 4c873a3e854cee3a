//! Receives snapshots: one per group at a time, each staged beside the engine.
//!
//! Every group that receives has a [`GroupReceiver`]: a task that owns the staged data, serves one
//! connection after the other, and ends when nothing is staged. After a broken connection it keeps
//! the staged data for a while, and tells the sender's next connection how much of it there is.
//! Another transfer of the same group replaces the data, unless it is of an earlier term, or raft
//! decides about a complete snapshot: until then they belong to that snapshot's message.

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

use super::room::{FreeBytes, Room, Tell};
use super::{Limits, spawn_yielding};

/// Connections that may wait for a group's receiver; each replaces the one before.
const WAITING_MAX: usize = 4;
/// Answers that may wait for a connection.
const ANSWERS_MAX: usize = 8;

/// The frames on one connection.
pub(super) type Frames = BoxStream<'static, Result<SnapshotFrame, Status>>;
/// The answer to one frame.
type FrameResponse = Result<SnapshotResult, Status>;
/// The answers on one connection.
pub(crate) type ResponseStream = ReceiverStream<FrameResponse>;

/// Receives the snapshots of all groups.
pub(crate) struct SnapshotReceiver {
    engine: Arc<dyn Engine>,
    tell: Arc<Tell>,
    free_bytes: Arc<FreeBytes>,
    limits: Limits,
    /// A permit for each unfinished stage that is kept without a connection.
    held: Semaphore,
    /// The mailboxes of the groups that receive.
    receivers: Mutex<BTreeMap<GroupId, mpsc::Sender<Connection>>>,
    tasks: TaskTracker,
    stop: CancellationToken,
}

/// One connection of a sender.
struct Connection {
    sender_handle: SenderHandle,
    frames: Frames,
}

/// Which transfer a connection is for, and the way to answer its sender.
struct SenderHandle {
    identity: TransferIdentity,
    /// Whether it continues a transfer, and cannot start it again.
    resumed: bool,
    /// About what the snapshot takes on the disk.
    disk_bytes: u64,
    answers: mpsc::Sender<FrameResponse>,
}

impl SnapshotReceiver {
    pub(crate) fn new(
        engine: Arc<dyn Engine>,
        tell: Arc<Tell>,
        free_bytes: Arc<FreeBytes>,
        limits: Limits,
        tasks: TaskTracker,
        stop: CancellationToken,
    ) -> Self {
        let held = Semaphore::new(limits.held_max);
        let receivers = Mutex::default();
        SnapshotReceiver { engine, tell, free_bytes, limits, held, receivers, tasks, stop }
    }

    /// Serves a connection of the node `sender`; the answers end once raft has decided.
    ///
    /// # Errors
    /// If the first frame is not the head of a snapshot that can be read here.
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
            read_handshake(sender, first).map_err(refusal)?;
        let (answers, stream) = mpsc::channel(ANSWERS_MAX);
        let sender_handle = SenderHandle { identity, resumed, disk_bytes, answers };
        self.dispatch(Connection { sender_handle, frames })?;
        Ok(ReceiverStream::new(stream))
    }

    /// Passes a connection to the receiver of its group, which is started if it does not run.
    fn dispatch(self: &Arc<Self>, connection: Connection) -> Result<(), Status> {
        let group = connection.sender_handle.identity.message.group;
        let mut receivers = self.receivers.lock().expect(POISON);
        let mailbox = receivers.entry(group).or_insert_with(|| {
            let (mailbox, connections) = mpsc::channel(WAITING_MAX);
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

/// What a group's receiver keeps between connections.
enum Retained {
    Nothing,
    /// A transfer that may go on.
    Unfinished(Incoming),
    /// Raft has decided, and the sender may not have heard of it.
    Decided(TransferIdentity),
}

/// The end of a connection: what is kept, and the connection that replaced it.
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
                self.hold(matches!(retained, Retained::Unfinished(_))).await
            };
            // What is staged of an interrupted transfer is removed when the engine is opened again.
            if self.context.stop.is_cancelled() {
                return;
            }
            (retained, next_connection) = match next {
                Some(next) => self.serve(next, retained).await,
                None => (self.forget(retained).await, None),
            };
        }
    }

    /// The next connection. If there is none this receiver ends, and a later connection starts
    /// another.
    fn next_or_close(&mut self) -> Option<Connection> {
        let mut receivers = self.context.receivers.lock().expect(POISON);
        let next = self.connections.try_recv().ok();
        if next.is_none() {
            receivers.remove(&self.group);
        }
        next
    }

    /// Waits for the next connection, for as long as the staged data may be kept.
    /// Staged data need a permit, and are not kept if other groups keep too much already.
    async fn hold(&mut self, has_staged_data: bool) -> Option<Connection> {
        let _permit = has_staged_data.then(|| self.context.held.try_acquire()).transpose().ok()?;
        tokio::select! {
            () = self.context.stop.cancelled() => None,
            next = timeout(self.context.limits.hold_time, self.connections.recv()) => next.ok()?,
        }
    }

    /// Removes what is staged of an unfinished transfer.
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
            Ok(incoming) => match self.take_in(&sender_handle, &mut frames, incoming).await {
                Ok(served) => return served,
                Err(status) => {
                    self.discard().await;
                    (Retained::Nothing, Err(status))
                }
            },
            Err(refused) => refused,
        };
        if let Err(status) = &answer {
            let peer = sender_handle.identity.sender;
            warn!(group = %self.group, %peer, reason = %status.message(), "snapshot refused");
        }
        sender_handle.answer(answer).await;
        (retained, None)
    }

    /// The transfer that a connection continues or starts. If it can do neither, what is kept, and
    /// the answer.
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
            retained if sender_handle.resumed => Err((retained, Err(unknown()))),
            retained => {
                self.forget(retained).await;
                let engine = self.context.engine.clone();
                let identity = sender_handle.identity.clone();
                let begun = run_blocking(move || Incoming::begin(&*engine, identity)).await;
                begun.map_err(|status| (Retained::Nothing, Err(status)))
            }
        }
    }

    /// Stages the frames of a connection until the snapshot is complete or the connection ends.
    async fn take_in(
        &mut self,
        sender_handle: &SenderHandle,
        frames: &mut Frames,
        mut incoming: Incoming,
    ) -> Result<Served, Status> {
        let mut room = self.room();
        let message = &sender_handle.identity.message;
        let expected_bytes = if incoming.taken() == 0 { sender_handle.disk_bytes } else { 0 };
        room.admit(message, expected_bytes).await?;
        sender_handle.answer(Ok(taken(incoming.taken()))).await;
        loop {
            let frame = tokio::select! {
                biased;
                () = self.context.stop.cancelled() => return Ok((Retained::Unfinished(incoming), None)),
                Some(next_connection) = self.connections.recv() => {
                    if let Some(status) = next_connection.sender_handle.cannot_replace(sender_handle) {
                        next_connection.sender_handle.answer(Err(status)).await;
                        continue;
                    }
                    sender_handle.answer(Err(Status::aborted("another connection replaced this one"))).await;
                    return Ok((Retained::Unfinished(incoming), Some(next_connection)));
                }
                frame = frames.next() => frame,
            };
            // The sender disconnected, or the connection broke: it may reconnect.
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
                    room.go_on(message, bytes, free).await?;
                }
                TransferProgress::Complete(identity, content) => {
                    return self.decide(sender_handle, identity, content, sequence).await;
                }
            }
        }
    }

    fn room(&self) -> Room {
        let SnapshotReceiver { engine, tell, free_bytes, limits, .. } = &*self.context;
        let engine = engine.clone();
        let tell = tell.clone();
        let free_bytes = free_bytes.clone();
        let freeing_time = limits.freeing_time;
        Room { engine, tell, free_bytes, freeing_time, has_discarded: false, staged_bytes: 0 }
    }

    /// Waits for raft to decide about a complete snapshot of so many `frames`. Other transfers are
    /// refused meanwhile: their senders do not know of this one yet. The sender may lose its
    /// connection, and get the decision on another one.
    async fn decide(
        &mut self,
        sender_handle: &SenderHandle,
        identity: TransferIdentity,
        content: SnapshotContent,
        frames: u64,
    ) -> Result<Served, Status> {
        let (done, mut decision) = oneshot::channel();
        let tell = self.context.tell.clone();
        let message = identity.message.clone();
        let offering = spawn_blocking(move || tell(Input::Staged { message, content, done }));
        let mut back = None;
        loop {
            let next_connection = tokio::select! {
                biased;
                decision = &mut decision => {
                    if decision.is_err() {
                        // The install may be under way, so the staged data stay.
                        back.as_ref().unwrap_or(sender_handle).answer(Err(stopping())).await;
                        return Ok((Retained::Nothing, None));
                    }
                    break;
                }
                Some(next_connection) = self.connections.recv() => next_connection,
            };
            if next_connection.sender_handle.identity == identity {
                next_connection.sender_handle.answer(Ok(taken(frames))).await;
                back = Some(next_connection.sender_handle);
            } else if next_connection.sender_handle.resumed {
                next_connection.sender_handle.answer(Err(unknown())).await;
            } else {
                let status = Status::aborted("it is installing an earlier snapshot");
                next_connection.sender_handle.answer(Err(status)).await;
            }
        }
        let _ = offering.await;
        back.as_ref().unwrap_or(sender_handle).answer(Ok(decided())).await;
        // Raft may have ignored it.
        self.discard().await;
        Ok((Retained::Decided(identity), None))
    }
}

impl SenderHandle {
    /// Why this connection must leave the `running` one alone, if it must.
    fn cannot_replace(&self, running: &SenderHandle) -> Option<Status> {
        if self.resumed && self.identity != running.identity {
            return Some(unknown());
        }
        let is_deposed = self.identity.message.term() < running.identity.message.term();
        is_deposed.then(|| Status::aborted("it gets a snapshot from a later leader"))
    }

    /// Answers the sender, if it is still connected.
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

fn unknown() -> Status {
    Status::not_found("the transfer is not known here any more")
}

fn stopping() -> Status {
    Status::unavailable("the node is stopping")
}

/// Runs work that may wait for a disk on a thread that gives way to clients.
async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StageError> + Send + 'static,
) -> Result<T, Status> {
    let done = spawn_yielding(work).await.map_err(|error| Status::internal(error.to_string()))?;
    done.map_err(refusal)
}

fn refusal(error: StageError) -> Status {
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
