//! The inputs that the Raft worker and the executors accept, and the handle for sending them.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use flin_data::event::{Changes, ChangesRequest};
use flin_data::operation::{Read, Write};
use flin_data::transaction::TransactionWrite;
use flin_meta::{Change, ClusterState};
use flin_replica::Message;
use flin_storage::ids::{GroupId, LogIndex, NodeId, PartitionId};
use tokio::sync::{Notify, oneshot};

use crate::clock::with_timeout;
use crate::executor::change_feed::ChangeFeeds;
use crate::executor::event_sink::EventSink;
use crate::executor::queue::Executors;
use crate::executor::task::Request;
use crate::handover::local::LocalOwnership;
use crate::installer::InstallerQueue;
use crate::read::confirmation::LeadershipProof;
use crate::read::partitions::Partitions;
use crate::routing::requests::{BatchResult, Operations, ReplySender, RequestError};
use crate::snapshot::{SnapshotContent, TransferId};
use crate::wait::table::WaitQueues;

/// The maximum number of inputs that may wait for the worker. Beyond this limit, requests are
/// rejected and Raft messages are dropped.
pub const INPUTS_MAX: usize = 16_384;

/// The maximum time for which a write that stages a page of a large value yields to other writes.
/// It is far shorter than the lifetime of the transaction's locks.
const PAGE_WAIT_MAX: Duration = Duration::from_millis(500);

/// A unit of work for the Raft worker.
#[expect(missing_docs, reason = "the names of the fields say it all")]
pub enum Input {
    /// Raft messages from one peer, in order.
    Messages(Vec<Message>),
    /// A batch of reads from one partition.
    Read { partition: PartitionId, reads: Vec<Read>, answer: ReplySender },
    /// A batch of reads that a follower may serve. The batch is dropped if the replica cannot serve
    /// it.
    ReadReplica { partition: PartitionId, reads: Vec<Read>, answer: ReplySender },
    /// A change to the meta state.
    Change { change: Change, answer: oneshot::Sender<Result<(), RequestError>> },
    /// An executor has made progress that the worker should handle immediately, rather than with
    /// its next input.
    Progress,
    /// A snapshot's content has been staged, and Raft must decide whether to install it. Once
    /// `done` is signaled, the stage can be discarded.
    Staged { message: Message, content: SnapshotContent, done: oneshot::Sender<()> },
    /// The snapshot in this message fits on the disk only if the replica discards its own data.
    /// `done` is dropped if the replica must keep the data.
    DiscardForSnapshot { message: Message, done: oneshot::Sender<()> },
    /// A snapshot transfer has reached its follower, or has failed with a human-readable reason.
    SnapshotSent { group: GroupId, transfer: TransferId, result: Result<(), String> },
    /// See [`Groups::prove_quorum`]. `proven` is dropped if the proof fails.
    ProveQuorum { group: GroupId, without: BTreeSet<NodeId>, proven: oneshot::Sender<()> },
    /// Messages to this node are being lost.
    Unreachable(NodeId),
    /// The meta state has changed, so the worker must host the replicas that it places on this
    /// node.
    Cluster(Arc<ClusterState>),
    /// Whether a peer is leaving, in which case no leadership should be transferred to it.
    Leaving { node: NodeId, leaving: bool },
    /// The index up to which each group's state is durable in the engine.
    Durable(BTreeMap<GroupId, LogIndex>),
    /// Transfer all leaderships to other nodes and accept no new ones, or cancel that if `undo` is
    /// set.
    StepDown { undo: bool },
    /// Stop the worker.
    Stop,
}

/// The input queue of a node's Raft worker. It is created before the worker, so that components
/// that the worker depends on can already hold the handle.
pub struct Mailbox {
    /// The handle for sending inputs.
    pub groups: Groups,
    pub(crate) inputs: Receiver<Input>,
}

impl Mailbox {
    /// Creates an empty mailbox with a capacity of [`INPUTS_MAX`], for a node whose groups are
    /// spread over the given number of `executors`.
    pub fn new(executors: usize) -> Self {
        let (sender, inputs) = sync_channel(INPUTS_MAX);
        let groups = Groups {
            inputs: sender,
            has_inputs: Arc::default(),
            executors: Executors::new(executors),
            partitions: Arc::new(Partitions::new()),
            ownership: Arc::default(),
            installer: Arc::default(),
            snapshot_bytes_per_second: Arc::default(),
            wait_queues: Arc::default(),
            change_feeds: Arc::default(),
            event_sink: Arc::default(),
        };
        Mailbox { groups, inputs }
    }
}

/// The handle to the Raft worker and the executors. It is cheap to clone and never blocks.
#[derive(Clone)]
pub struct Groups {
    inputs: SyncSender<Input>,
    /// The signal that wakes the worker, which also waits on sockets.
    pub(crate) has_inputs: Arc<Notify>,
    pub(crate) executors: Executors,
    pub(crate) partitions: Arc<Partitions>,
    pub(crate) ownership: Arc<LocalOwnership>,
    pub(crate) installer: Arc<InstallerQueue>,
    pub(crate) snapshot_bytes_per_second: Arc<AtomicU64>,
    pub(crate) wait_queues: Arc<WaitQueues>,
    pub(crate) change_feeds: Arc<ChangeFeeds>,
    pub(crate) event_sink: Arc<OnceLock<Arc<dyn EventSink>>>,
}

impl Groups {
    /// Reports keyspace events to `sink`. Only the first call has an effect.
    pub fn set_event_sink(&self, sink: Arc<dyn EventSink>) {
        let _ = self.event_sink.set(sink);
    }

    /// Returns the sink for keyspace events, if events are currently enabled.
    pub(crate) fn event_sink(&self) -> Option<&dyn EventSink> {
        self.event_sink.get().map(|sink| &**sink).filter(|sink| sink.is_enabled())
    }

    /// Returns the rate at which this node can currently send snapshots without slowing down its
    /// clients, or 0 if there is no limit.
    pub fn snapshot_bytes_per_second(&self) -> u64 {
        self.snapshot_bytes_per_second.load(Ordering::Relaxed)
    }

    /// Executes writes if this node leads the partition. Client commands arrive as [request
    /// batches](crate::RequestBatch) instead, which also serve the blocked clients that are waiting
    /// for a push.
    pub async fn write(&self, partition: PartitionId, writes: Vec<Write>) -> BatchResult {
        if writes.iter().any(is_page) {
            Box::pin(self.await_engine()).await;
        }
        let result = self.run(partition, Operations::Writes(writes)).await;

        if let Some(delivery) = self.partitions.of(partition).delivery.pending() {
            delivery.await;
        }
        result
    }

    /// Waits while the engine is behind. The staged pages of a large value arrive faster than the
    /// engine flushes them, and if they waited in the executor they would block all other writes.
    async fn await_engine(&self) {
        let Some(reader) = self.partitions.reader() else { return };
        let caught_up = poll_fn(|context| reader.engine.poll_caught_up(context));
        with_timeout(&*reader.clock, PAGE_WAIT_MAX, caught_up).await;
    }

    /// Hands a request to the executor of the replica that serves its partition.
    pub(crate) fn execute(&self, request: Request) {
        match self.partitions.group_of(request.partition()) {
            Some(group) => self.executors.submit(group, request),
            None => request.fail(&RequestError::NotLeader { leader: None }),
        }
    }

    /// Runs `operations` in the executor. Reads go to the worker first to obtain a read index.
    pub(crate) async fn run(&self, partition: PartitionId, operations: Operations) -> BatchResult {
        let are_writes = operations.are_writes();
        let (answer, result) = oneshot::channel();
        match operations {
            Operations::Writes(writes) => {
                self.execute(Request::Writes { partition, writes, answer })
            }
            Operations::Reads(reads) => self.try_send(Input::Read { partition, reads, answer })?,
        }
        result.await.unwrap_or_else(|_| Err(dropped_request_error(are_writes)))
    }

    /// Serves a batch of linearizable reads if this node leads the partition. The reads are served
    /// on the calling thread if possible.
    pub async fn read(&self, partition: PartitionId, reads: Vec<Read>) -> BatchResult {
        self.read_with_proof(partition, reads, None).await
    }

    /// Works like [`Groups::read`] for reads that `proof` may cover. A read that waits does not use
    /// the proof, because its reply must still be current when the wait ends.
    pub(crate) async fn read_with_proof(
        &self,
        partition: PartitionId,
        reads: Vec<Read>,
        proof: Option<LeadershipProof>,
    ) -> BatchResult {
        match &reads[..] {
            [Read::Await { key, what, ms: ms @ 1.. }] => {
                self.watch(partition, key, what, *ms).await
            }
            [Read::Changes(request)] => self.changes(partition, *request).await,
            [Read::Waiter(request)] => self.serve_waiter(partition, request).await,
            _ => self.read_as_leader(partition, reads, proof).await,
        }
    }

    /// Replies with the partition's changes once there is an entry after the requested index, or
    /// when the request's wait time has elapsed.
    async fn changes(&self, partition: PartitionId, request: ChangesRequest) -> BatchResult {
        let clock = self.partitions.clock()?;
        let feed = self.change_feeds.request(partition, clock.monotonic_ms());

        // This read is linearizable, so it also proves that no other leader has written later
        // entries.
        let read_applied = async || {
            let reads = vec![Read::Changes(request)];
            let reply = self.read_as_leader(partition, reads, None).await?.pop();
            let applied = reply.and_then(Changes::from_reply).map(|changes| changes.applied);
            applied.ok_or_else(|| dropped_request_error(false))
        };

        let mut applied = read_applied().await?;
        if applied == request.after && request.wait_ms > 0 {
            let mut progress = feed.applied.subscribe();
            let next = async { progress.wait_for(|index| *index > request.after).await.is_ok() };
            if with_timeout(clock, Duration::from_millis(request.wait_ms.into()), next)
                .await
                .is_some()
            {
                applied = read_applied().await?;
            }
        }

        Ok(vec![Changes { applied, keys: feed.keys(request.after, applied) }.into_reply()])
    }

    /// Serves `reads` on the calling thread if possible, and through the executor otherwise.
    pub(crate) async fn read_as_leader(
        &self,
        partition: PartitionId,
        reads: Vec<Read>,
        proof: Option<LeadershipProof>,
    ) -> BatchResult {
        match self.partitions.read_if_confirmed(partition, &reads, proof).await {
            Some(result) => result,
            None => self.run(partition, Operations::Reads(reads)).await,
        }
    }

    /// Serves `reads` through the executor while another node leads, once the local replica has
    /// applied everything that the leader has committed. Returns `None` if the replica cannot serve
    /// them.
    pub(crate) async fn read_on_follower(
        &self,
        partition: PartitionId,
        reads: Vec<Read>,
    ) -> Option<BatchResult> {
        let (answer, result) = oneshot::channel();
        self.try_send(Input::ReadReplica { partition, reads, answer }).ok()?;
        result.await.ok().filter(|result| !matches!(result, Err(RequestError::NotLeader { .. })))
    }

    /// Proposes a change to the meta state if this node leads the meta group.
    pub async fn change(&self, change: Change) -> Result<(), RequestError> {
        let (answer, outcome) = oneshot::channel();
        self.try_send(Input::Change { change, answer })?;
        outcome.await.unwrap_or_else(|_| Err(dropped_request_error(true)))
    }

    /// Returns whether this node leads `group` and has intact data, and a majority that excludes
    /// the nodes in `without` has every entry that was committed before the call.
    ///
    /// A successful proof takes slightly longer than one election timeout. A failed proof takes at
    /// most three.
    pub async fn prove_quorum(&self, group: GroupId, without: BTreeSet<NodeId>) -> bool {
        let (proven, outcome) = oneshot::channel();
        self.send(Input::ProveQuorum { group, without, proven }) && outcome.await.is_ok()
    }

    /// Sends an input that needs no reply, and returns whether it was queued. If the mailbox is
    /// full, the input is lost, which both Raft and the callers tolerate.
    pub fn send(&self, input: Input) -> bool {
        self.try_send(input).is_ok()
    }

    /// Sends an input that must not be lost, blocking while the mailbox is full. Must not be called
    /// from an event loop. Returns false if the worker has stopped.
    pub fn send_blocking(&self, input: Input) -> bool {
        self.inputs.send(input).inspect(|()| self.has_inputs.notify_one()).is_ok()
    }

    fn try_send(&self, input: Input) -> Result<(), RequestError> {
        self.inputs.try_send(input).map(|()| self.has_inputs.notify_one()).map_err(|error| {
            RequestError::TryLater(match error {
                TrySendError::Full(_) => {
                    format!("this node is overloaded: {INPUTS_MAX} requests are waiting")
                }
                TrySendError::Disconnected(_) => "the node is stopping".into(),
            })
        })
    }
}

/// Returns the error for a request that was dropped without a result.
pub(crate) fn dropped_request_error(is_write: bool) -> RequestError {
    if is_write {
        RequestError::Unknown("the node stopped before it knew the outcome".into())
    } else {
        RequestError::TryLater("the node is overloaded, or has stopped".into())
    }
}

/// Returns whether `write` stages elements of a large value.
fn is_page(write: &Write) -> bool {
    matches!(
        write,
        Write::Transaction { write: TransactionWrite::Stage(page), .. }
            if !page.elements.is_empty()
    )
}
