//! An in-memory Raft store for one node, with a clock and a network that the tests control.

use std::path::Path;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use flin_data::envelope::Envelope;
use flin_data::handover::Ownership;
use flin_data::operation::{Read, Reply, Write};
use flin_engine::log::{LogOptions, SharedLog};
use flin_engine::row_cache::{RowCache, RowCacheOptions};
use flin_fakes::{MemoryDisk, MemoryEngine};
use flin_groups::clock::{Clock, Sleep};
use flin_groups::eviction_policy::EvictionPolicy;
use flin_groups::metrics::RaftMetrics;
use flin_groups::raft::log_compaction::flush;
use flin_groups::routing::cluster_view::{ClusterView, DiskSpace};
use flin_groups::routing::forward::{Forward, Forwarded};
use flin_groups::routing::requests::RequestError;
use flin_groups::routing::router::Router;
use flin_groups::snapshot::Transfer;
use flin_groups::{
    Build, CatchUpWindow, Dependencies, Groups, Input, Mailbox, Outbox, RaftStore, Stepper, Timing,
};
use flin_meta::{ClusterState, Genesis, GenesisMember};
use flin_proto::peer::LeaderReport;
use flin_replica::Message;
use flin_storage::blocking::Blocking;
use flin_storage::engine::Engine;
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{
    ClusterId, GroupId, LogIndex, NodeId, PartitionId, ReplicaId, Term, Timestamp,
};
use flin_storage::log::Log;

use super::PARTITION;

pub const TIMING: Timing =
    Timing { tick: Duration::from_millis(100), election_ticks: 8, heartbeat_ticks: 2 };

/// The size of both the catch-up window for followers and the executor's backlog.
pub const FLOW_CONTROL_BYTES: u64 = 1 << 20;
pub const LOG_BUDGET_BYTES: u64 = 8 << 20;

/// A clock that only moves when a test advances it.
#[derive(Default)]
struct ManualClock(Arc<AtomicU64>);

impl Clock for ManualClock {
    fn now(&self) -> Timestamp {
        Timestamp(self.monotonic_ms())
    }

    fn monotonic_us(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    fn sleep(&self, duration: Duration) -> Sleep {
        let now_us = self.0.clone();
        let end_us = self.monotonic_us() + duration.as_micros() as u64;
        let has_ended = move || now_us.load(Ordering::Relaxed) >= end_us;
        Box::pin(std::future::poll_fn(
            move |_| if has_ended() { Poll::Ready(()) } else { Poll::Pending },
        ))
    }
}

const POISON: &str = "one thread alone drives the nodes";

/// Messages grouped by destination node.
pub type Outgoing = Vec<(NodeId, Vec<Message>)>;

/// Buffers messages until a test takes them.
#[derive(Clone, Default)]
struct MemoryOutbox {
    messages: Arc<Mutex<Outgoing>>,
    snapshots: Arc<Mutex<Vec<Transfer>>>,
}

impl Outbox for MemoryOutbox {
    fn post(&self, node: NodeId, messages: Vec<Message>) -> bool {
        self.messages.lock().expect(POISON).push((node, messages));
        true
    }

    fn send_snapshot(&self, transfer: Transfer) {
        self.snapshots.lock().expect(POISON).push(transfer);
    }
}

impl Forward for MemoryOutbox {
    fn forward(&self, _node: NodeId, request: Forwarded) -> Result<(), Forwarded> {
        Err(request)
    }
}

/// The pending reply to one write.
pub type PendingWrite = Pin<Box<dyn Future<Output = Result<Reply, RequestError>>>>;

/// Polls a future once and returns its result if it is ready.
pub fn poll<T>(answer: &mut Pin<Box<impl Future<Output = T> + ?Sized>>) -> Option<T> {
    match answer.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(answer) => Some(answer),
        Poll::Pending => None,
    }
}

fn single_reply(replies: Vec<Reply>) -> Reply {
    let [reply] = <[Reply; 1]>::try_from(replies).expect("one reply to one write");
    reply
}

/// Returns the dependencies of a node that has an empty in-memory log and engine, and whose
/// messages are not delivered.
pub fn dependencies(cluster_view: Arc<ClusterView>, clock: Arc<dyn Clock>) -> Dependencies {
    let options = LogOptions {
        segment_bytes: LOG_BUDGET_BYTES / 16,
        prefill: false,
        ..LogOptions::default()
    };
    let log = SharedLog::open(MemoryDisk::new(), Path::new("/log"), options);
    Dependencies {
        log: Arc::new(log.expect("an empty disk")),
        engine: Arc::new(MemoryEngine::new()),
        clock,
        outbox: Box::new(MemoryOutbox::default()),
        cluster_view,
        metrics: RaftMetrics::unregistered(),
        timing: TIMING,
        lease_reads: true,
        is_copy: false,
        answer_bytes_max: u64::MAX,
        write_bytes_max: 1 << 20,
        apply_bytes_max: FLOW_CONTROL_BYTES,
        catch_up_window: CatchUpWindow::new(FLOW_CONTROL_BYTES),
        log_budget_bytes: LOG_BUDGET_BYTES,
        log_index_bytes_max: u64::MAX,
        eviction: None,
        blocking: Blocking::DIRECT,
        seed: 1,
        build: Build::current(),
    }
}

/// A node whose messages are lost unless a test delivers them.
pub struct TestNode {
    pub groups: Groups,
    pub log: Arc<dyn Log>,
    pub engine: Arc<dyn Engine>,
    pub metrics: RaftMetrics,
    pub is_executor_paused: bool,
    pub is_installer_paused: bool,
    log_budget_bytes: u64,
    outbox: MemoryOutbox,
    pub cluster_view: Arc<ClusterView>,
    clock: Arc<ManualClock>,
    stepper: Stepper,
    pub genesis: Genesis,
    /// The feature level of the initial cluster state.
    pub feature_level: FeatureLevel,
}

impl TestNode {
    /// Creates node `node` of a cluster with `members` nodes and one partition.
    pub fn member_of(node: NodeId, members: u64) -> Self {
        Self::configured(node, members, |_| {})
    }

    /// Works like `member_of`, but lets `configure` modify the dependencies.
    pub fn configured(
        node: NodeId,
        members: u64,
        configure: impl FnOnce(&mut Dependencies),
    ) -> Self {
        let member = |number: u64| GenesisMember {
            name: format!("m{number}"),
            node_id: NodeId(number),
            peer_address: format!("m{number}:6383"),
            client_address: format!("m{number}:6384"),
            zone: String::new(),
        };
        let genesis = Genesis {
            cluster_id: ClusterId(7),
            partitions: 1,
            replication_factor: if members < 3 { 1 } else { 3 },
            members: (1..=members).map(member).collect(),
        };

        let mailbox = Mailbox::new(1);
        let cluster_view = ClusterView::new(node);
        let clock = Arc::new(ManualClock::default());
        let groups = mailbox.groups.clone();
        let outbox = MemoryOutbox::default();
        let mut deps = dependencies(cluster_view.clone(), clock.clone());
        deps.outbox = Box::new(outbox.clone());
        configure(&mut deps);

        let log = deps.log.clone();
        let engine = deps.engine.clone();
        let log_budget_bytes = deps.log_budget_bytes;
        let metrics = deps.metrics.clone();
        let stepper = RaftStore::open(deps, mailbox)
            .expect("the log and the engine are consistent")
            .stepper();
        TestNode {
            is_executor_paused: false,
            is_installer_paused: false,
            groups,
            log,
            engine,
            metrics,
            log_budget_bytes,
            outbox,
            cluster_view,
            clock,
            stepper,
            genesis,
            feature_level: FeatureLevel::OLDEST_SERVED,
        }
    }

    /// Creates a single node that evicts keys when its data exceeds `bytes`.
    pub fn new_cache(policy: &str, bytes: u64) -> Self {
        Self::cache_with_last_uses(policy, bytes, 4 << 20)
    }

    /// Works like `new_cache`, but with `last_uses_bytes` of memory for tracking when keys were
    /// last used.
    pub fn cache_with_last_uses(policy: &str, bytes: u64, last_uses_bytes: usize) -> Self {
        Self::configured(NodeId(1), 1, |deps| {
            let options = RowCacheOptions { dirty_bytes: 1 << 16, cache_bytes: 1 << 20 };
            deps.engine = Arc::new(
                RowCache::new(MemoryEngine::new(), options).with_last_uses(last_uses_bytes),
            );
            deps.eviction = Some(EvictionPolicy::new(policy, bytes));
        })
    }

    /// Creates a node that is restored from `log` and `engine`. Its log compactions keep no
    /// entries.
    pub fn with(node: NodeId, members: u64, log: Arc<dyn Log>, engine: Arc<dyn Engine>) -> Self {
        Self::configured(node, members, |deps| {
            (deps.log, deps.engine, deps.log_budget_bytes) = (log, engine, 0)
        })
    }

    /// Flushes and compacts as a real node does every second to keep its log within budget.
    pub fn compact_log(&mut self) {
        if let Some(durable) =
            flush(&*self.engine, &*self.log, self.log_budget_bytes).expect("flush")
        {
            self.send(Input::Durable(durable));
            self.turn();
        }
    }

    /// Returns the initial cluster state. Its only partition belongs to group 1, as in a cluster
    /// that was founded at level 1 and has been upgraded.
    pub fn state(&self) -> ClusterState {
        let mut state = self.genesis.begin_at(FeatureLevel::FIRST).expect("a valid genesis");
        state.formed = true;
        state.feature_level = self.feature_level;
        state
    }

    /// Publishes the initial cluster state to the node's view, where components other than the
    /// worker see it.
    pub fn learn_state(&self) {
        self.cluster_view.set_cluster(self.state().into());
    }

    /// Returns a router for this node that cannot reach any other node.
    pub fn router(&self) -> Router {
        self.learn_state();
        self.router_with(Arc::new(self.outbox.clone()))
    }

    /// Returns a router that forwards requests to `peers`.
    pub fn router_with(&self, peers: Arc<dyn Forward>) -> Router {
        Router::new(self.groups.clone(), self.cluster_view.clone(), peers, self.clock.clone())
    }

    /// Tells the node that the cluster has reached a feature level.
    pub fn set_feature_level(&self, feature_level: FeatureLevel) {
        let state = self.state();
        let raised = ClusterState { feature_level, revision: state.revision + 1, ..state };
        assert!(self.cluster_view.set_cluster(raised.into()));
    }

    /// Sends an input to the worker. A meta state is also published to the view, from which the
    /// executor reads the feature level.
    pub fn send(&self, input: Input) {
        if let Input::Cluster(state) = &input {
            self.cluster_view.set_cluster(state.clone());
        }
        assert!(self.groups.send(input), "the mailbox has room");
    }

    /// Returns the writes that `group` has logged behind the index `after`.
    pub fn logged_writes(&self, group: GroupId, after: LogIndex) -> Vec<Write> {
        let end = self.log.last_index(group).next();
        let mut writes = Vec::new();
        for entry in self.log.entries(group, after.next(), end, u64::MAX).expect("entries") {
            for section in Envelope::decode(entry.data).expect("a valid entry").sections {
                writes.extend(section.writes().expect("valid writes"));
            }
        }
        writes
    }

    /// Applies a report from another node.
    pub fn apply_report(&self, report: &LeaderReport) {
        self.cluster_view.apply_report(report, self.clock.monotonic_ms());
    }

    /// Returns this node's latest report.
    pub fn report(&self) -> LeaderReport {
        self.cluster_view.reports().borrow().clone()
    }

    /// Publishes a meta state to both the view and the worker.
    pub fn set_cluster(&self, state: &ClusterState) {
        self.send(Input::Cluster(state.clone().into()));
    }

    /// Flushes the engine as a real node does every second, but without dropping log entries.
    pub fn flush_if_needed(&self) {
        flush(&*self.engine, &*self.log, u64::MAX).expect("flush");
    }

    /// Returns the ownership state of the node's replica of `group`, if it has one.
    pub fn ownership(&self, group: GroupId) -> Option<Ownership> {
        self.stepper.ownership().remove(&group)
    }

    /// Tells the node about a term that has no leader.
    pub fn update_leader(&self, group: GroupId, term: Term) {
        self.cluster_view.update_leader(group, term, None);
    }

    /// Runs one turn of the worker. The executor runs its requests before the turn and its tasks
    /// after it.
    pub fn turn(&mut self) {
        self.execute();
        self.stepper.turn().expect("nothing fails in memory");
        self.execute();
    }

    /// Runs one turn of the executor and one turn of the installer.
    pub fn execute(&mut self) {
        if !self.is_executor_paused {
            self.stepper.execute(0, usize::MAX).expect("nothing fails in memory");
        }
        if !self.is_installer_paused {
            self.stepper.install().expect("nothing fails in memory");
        }
    }

    /// Returns whether the node has work to do before the next tick.
    pub fn is_busy(&mut self) -> bool {
        self.stepper.has_inputs()
            || self.stepper.due_ms() == 0
            || (!self.stepper.busy_executors().is_empty() && !self.is_executor_paused)
            || (self.stepper.is_installer_busy() && !self.is_installer_paused)
    }

    /// Takes the node's outgoing messages.
    pub fn take_messages(&self) -> Outgoing {
        std::mem::take(&mut self.outbox.messages.lock().expect(POISON))
    }

    /// Takes the most recent transfer that the node started.
    pub fn take_snapshot(&self) -> Option<Transfer> {
        self.outbox.snapshots.lock().expect(POISON).pop()
    }

    /// Returns whether the node reports itself as ready.
    pub fn is_ready(&self) -> bool {
        self.cluster_view.ready().is_ok()
    }

    /// Returns whether the node leads `group`.
    pub fn leads(&self, group: GroupId) -> bool {
        self.stepper.replicas().any(|(led, _, _, leads)| led == group && leads)
    }

    /// Runs the node for the given number of seconds, one tick at a time.
    pub fn run_seconds(&mut self, seconds: u64) {
        for _ in 0..seconds * 10 {
            self.clock.0.fetch_add(100_000, Ordering::Relaxed);
            self.turn();
        }
    }

    /// Advances the clock without running the worker.
    pub fn advance_clock(&self, duration: Duration) {
        let us = u64::try_from(duration.as_micros()).expect("a short time");
        self.clock.0.fetch_add(us, Ordering::Relaxed);
    }

    /// Reads a key. Returns `None` if the reply is not available immediately.
    pub fn read_now(&self, key: &'static str) -> Option<Vec<Reply>> {
        let reads = vec![Read::Get { key: Bytes::from_static(key.as_bytes()) }];
        let read = pin!(self.groups.read(PARTITION, reads));
        match read.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(answer) => Some(answer.expect("this node leads")),
            Poll::Pending => None,
        }
    }

    /// Sends a write. The reply arrives once the write is committed and applied.
    pub fn write(&self, write: Write) -> PendingWrite {
        self.write_to(PARTITION, write)
    }

    /// Works like `write`, but sends the write to the given partition.
    pub fn write_to(&self, partition: PartitionId, write: Write) -> PendingWrite {
        let groups = self.groups.clone();
        let mut answer: PendingWrite =
            Box::pin(async move { groups.write(partition, vec![write]).await.map(single_reply) });
        // Poll once to put the write into the mailbox.
        assert!(poll(&mut answer).is_none(), "a write waits for the worker");
        answer
    }

    /// Sets the node's disk space.
    pub fn set_disk(&self, disk: DiskSpace) {
        self.cluster_view.set_own_disk(disk);
    }

    /// Returns the replicas that the node hosts.
    pub fn replicas(&self) -> Vec<(GroupId, ReplicaId)> {
        self.stepper.replicas().map(|(group, replica, ..)| (group, replica)).collect()
    }
}
