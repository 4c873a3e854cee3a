//! What can be said to the raft worker and the executors, and the handle to say it with.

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

use crate::clock::within;
use crate::executor::change_feed::ChangeFeeds;
use crate::executor::event_sink::EventSink;
use crate::executor::queue::Executors;
use crate::executor::task::Request;
use crate::handover::local::LocalOwnership;
use crate::installer::InstallerQueue;
use crate::read::partitions::Partitions;
use crate::routing::requests::{BatchResult, Operations, ReplySender, RequestError};
use crate::snapshot::{SnapshotContent, TransferId};
use crate::wait::queue::WaitQueues;

/// Inputs that may wait for the worker; beyond it requests are refused and raft messages dropped.
pub const INPUTS_MAX: usize = 16_384;

/// How long a staged page gives way to other writes: far less than the locks of its transaction
/// last.
const PAGE_WAIT_MAX: Duration = Duration::from_millis(500);

/// One thing for the worker to do.
#[expect(missing_docs, reason = "the names of the fields say it all")]
pub enum Input {
    /// Raft messages of one peer, in order.
    Messages(Vec<Message>),
    /// A run of reads of one partition.
    Read { partition: PartitionId, reads: Vec<Read>, answer: ReplySender },
    /// A run of reads that a replica may answer which does not lead; dropped if it cannot.
    ReadReplica { partition: PartitionId, reads: Vec<Read>, answer: ReplySender },
    /// A change of the meta state.
    Change { change: Change, answer: oneshot::Sender<Result<(), RequestError>> },
    /// An executor has done something that the worker should hear of now, and not only with
    /// whatever comes next.
    Progress,
    /// The content of a snapshot is staged; raft decides whether it is wanted. After `done` the
    /// stage can be discarded.
    Staged { message: Message, content: SnapshotContent, done: oneshot::Sender<()> },
    /// The disk has room for the snapshot of this message only without the replica's own data.
    /// `done` is dropped if the replica must keep them.
    MakeRoom { message: Message, done: oneshot::Sender<()> },
    /// A transfer has reached its follower, or has failed for a reason that people read.
    SnapshotSent { group: GroupId, transfer: TransferId, result: Result<(), String> },
    /// See [`Groups::prove_quorum`]. `proven` is dropped if the proof fails.
    ProveQuorum { group: GroupId, without: BTreeSet<NodeId>, proven: oneshot::Sender<()> },
    /// Messages to this node are being lost.
    Unreachable(NodeId),
    /// The meta state changed: host what it places here.
    Cluster(Arc<ClusterState>),
    /// Whether a peer is leaving and should be given no leadership.
    Leaving { node: NodeId, leaving: bool },
    /// Up to which index each group's state is durable in the engine.
    Durable(BTreeMap<GroupId, LogIndex>),
    /// Hand every leadership over and take none, or undo that.
    StepDown { undo: bool },
    /// End the worker.
    Stop,
}

/// Where the raft worker of a node is told what to do; it exists before the worker, so that those
/// whom the worker needs can hold the handle.
pub struct Mailbox {
    /// The handle.
    pub groups: Groups,
    pub(crate) inputs: Receiver<Input>,
}

impl Mailbox {
    /// An empty mailbox with room for [`INPUTS_MAX`], of a node whose groups are spread over so
    /// many `executors`.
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

/// The handle to the raft worker and the executors: cheap to clone, never blocks.
#[derive(Clone)]
pub struct Groups {
    inputs: SyncSender<Input>,
    /// Wakes the worker, which also waits for sockets.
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
    /// Reports keyspace events to `sink`; only the first call has an effect.
    pub fn set_event_sink(&self, sink: Arc<dyn EventSink>) {
        let _ = self.event_sink.set(sink);
    }

    /// Where keyspace events go, if they are enabled now.
    pub(crate) fn event_sink(&self) -> Option<&dyn EventSink> {
        self.event_sink.get().map(|sink| &**sink).filter(|sink| sink.is_enabled())
    }

    /// How fast this node can send snapshots now without slowing down its clients; 0 if there is no
    /// limit.
    pub fn snapshot_bytes_per_second(&self) -> u64 {
        self.snapshot_bytes_per_second.load(Ordering::Relaxed)
    }

    /// Executes writes if this node leads the partition. The commands of clients come as
    /// [jobs](crate::Job) instead, which also let blocked clients take what is pushed.
    pub async fn write(&self, partition: PartitionId, writes: Vec<Write>) -> BatchResult {
        if writes.iter().any(is_page) {
            Box::pin(self.await_engine()).await;
        }
        self.run(partition, Operations::Writes(writes)).await
    }

    /// Waits while the engine is behind. Pages come faster than it drains them, and in the executor
    /// all writes would wait with them.
    async fn await_engine(&self) {
        let Some(reader) = self.partitions.reader() else { return };
        let caught_up = poll_fn(|context| reader.engine.poll_caught_up(context));
        within(&*reader.clock, PAGE_WAIT_MAX, caught_up).await;
    }

    /// Hands a request to the executor of the replica that serves its partition.
    pub(crate) fn execute(&self, request: Request) {
        match self.partitions.group_of(request.partition()) {
            Some(group) => self.executors.submit(group, request),
            None => request.fail(&RequestError::NotLeader { leader: None }),
        }
    }

    /// Lets the executor run `operations`. Reads first go to the worker, for their read index.
    pub(crate) async fn run(&self, partition: PartitionId, operations: Operations) -> BatchResult {
        let are_writes = operations.are_writes();
        let (answer, result) = oneshot::channel();
        match operations {
            Operations::Writes(writes) => {
                self.execute(Request::Writes { partition, writes, answer })
            }
            Operations::Reads(reads) => self.ask(Input::Read { partition, reads, answer })?,
        }
        result.await.unwrap_or_else(|_| Err(stopped(are_writes)))
    }

    /// Answers a run of reads, linearizably, if this node leads the partition: at once where its
    /// lease allows that.
    pub async fn read(&self, partition: PartitionId, reads: Vec<Read>) -> BatchResult {
        match &reads[..] {
            [Read::Await { key, what, ms: ms @ 1.. }] => {
                self.watch(partition, key, what, *ms).await
            }
            [Read::Changes(request)] => self.changes(partition, *request).await,
            [Read::Waiter(request)] => self.serve_waiter(partition, request).await,
            _ => self.read_as_leader(partition, reads).await,
        }
    }

    /// Answers once there is an entry after the requested one, or when the request has waited long
    /// enough.
    async fn changes(&self, partition: PartitionId, request: ChangesRequest) -> BatchResult {
        let clock = self.partitions.clock()?;
        let feed = self.change_feeds.request(partition, clock.monotonic_ms());
        // Being a linearizable read, it also proves that no other leader has written more.
        let read_applied = async || {
            let reply = self.read_as_leader(partition, vec![Read::Changes(request)]).await?.pop();
            let applied = reply.and_then(Changes::from_reply).map(|changes| changes.applied);
            applied.ok_or_else(|| stopped(false))
        };
        let mut applied = read_applied().await?;
        if applied == request.after && request.wait_ms > 0 {
            let mut progress = feed.applied.subscribe();
            let next = async { progress.wait_for(|index| *index > request.after).await.is_ok() };
            if within(clock, Duration::from_millis(request.wait_ms.into()), next).await.is_some() {
                applied = read_applied().await?;
            }
        }
        Ok(vec![Changes { applied, keys: feed.keys(request.after, applied) }.into_reply()])
    }

    /// Answers `reads` under the lease, or else by the executor.
    pub(crate) async fn read_as_leader(
        &self,
        partition: PartitionId,
        reads: Vec<Read>,
    ) -> BatchResult {
        match self.partitions.read_under_lease(partition, &reads) {
            Some(result) => result,
            None => self.run(partition, Operations::Reads(reads)).await,
        }
    }

    /// Lets the executor answer `reads` although another node leads, once the replica has applied
    /// what that node has committed; `None` if it cannot.
    pub(crate) async fn read_on_follower(
        &self,
        partition: PartitionId,
        reads: Vec<Read>,
    ) -> Option<BatchResult> {
        let (answer, result) = oneshot::channel();
        self.ask(Input::ReadReplica { partition, reads, answer }).ok()?;
        result.await.ok().filter(|result| !matches!(result, Err(RequestError::NotLeader { .. })))
    }

    /// Proposes a change of the meta state if this node leads the meta group.
    pub async fn change(&self, change: Change) -> Result<(), RequestError> {
        let (answer, outcome) = oneshot::channel();
        self.ask(Input::Change { change, answer })?;
        outcome.await.unwrap_or_else(|_| Err(stopped(true)))
    }

    /// Whether this node leads `group` and is intact, and a majority that does not include the
    /// nodes `without` has every entry that was committed before the call.
    ///
    /// A proof takes a little longer than an election timeout, and a failure at most three.
    pub async fn prove_quorum(&self, group: GroupId, without: BTreeSet<NodeId>) -> bool {
        let (proven, outcome) = oneshot::channel();
        self.tell(Input::ProveQuorum { group, without, proven }) && outcome.await.is_ok()
    }

    /// Says something that needs no answer. A full mailbox loses it, which raft and its callers
    /// survive; returns whether it was taken.
    pub fn tell(&self, input: Input) -> bool {
        self.ask(input).is_ok()
    }

    /// Says something that must not be lost, off the reactor; returns false once the worker is
    /// gone.
    pub fn tell_blocking(&self, input: Input) -> bool {
        self.inputs.send(input).inspect(|()| self.has_inputs.notify_one()).is_ok()
    }

    fn ask(&self, input: Input) -> Result<(), RequestError> {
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

/// A request was dropped without a result.
pub(crate) fn stopped(is_write: bool) -> RequestError {
    if is_write {
        RequestError::Unknown("the node stopped before it knew the outcome".into())
    } else {
        RequestError::TryLater("the node is overloaded, or has stopped".into())
    }
}

/// Whether `write` stages elements of a large value.
fn is_page(write: &Write) -> bool {
    matches!(write, Write::Transaction { write: TransactionWrite::Stage(page), .. } if !page.elements.is_empty())
}
