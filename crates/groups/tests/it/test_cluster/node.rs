//! The raft store of a node in memory, with a clock and a network that tests control.

use std::path::Path;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use flin_data::handover::Ownership;
use flin_data::operation::{Read, Reply, Write};
use flin_engine::log::{LogOptions, SharedLog};
use flin_engine::table::{Table, TableOptions};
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
use flin_storage::ids::{ClusterId, GroupId, NodeId, PartitionId, ReplicaId, Term, Timestamp};
use flin_storage::log::Log;

use super::PARTITION;

const TIMING: Timing =
    Timing { tick: Duration::from_millis(100), election_ticks: 8, heartbeat_ticks: 2 };

/// The window for followers that catch up, and the backlog of the executor.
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

const ALONE: &str = "one thread alone drives the nodes";

/// Messages, with the nodes that they are for.
pub type Outgoing = Vec<(NodeId, Vec<Message>)>;

/// Keeps messages until a test takes them.
#[derive(Clone, Default)]
struct MemoryOutbox {
    messages: Arc<Mutex<Outgoing>>,
    snapshots: Arc<Mutex<Vec<Transfer>>>,
}

impl Outbox for MemoryOutbox {
    fn post(&self, node: NodeId, messages: Vec<Message>) -> bool {
        self.messages.lock().expect(ALONE).push((node, messages));
        true
    }

    fn send_snapshot(&self, transfer: Transfer) {
        self.snapshots.lock().expect(ALONE).push(transfer);
    }
}

impl Forward for MemoryOutbox {
    fn forward(&self, _node: NodeId, request: Forwarded) -> Result<(), Forwarded> {
        Err(request)
    }
}

/// The future reply to one write.
pub type PendingWrite = Pin<Box<dyn Future<Output = Result<Reply, RequestError>>>>;

/// Returns the reply if it is there.
pub fn poll<T>(answer: &mut Pin<Box<impl Future<Output = T> + ?Sized>>) -> Option<T> {
    match answer.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(answer) => Some(answer),
        Poll::Pending => None,
    }
}

fn only(replies: Vec<Reply>) -> Reply {
    let [reply] = <[Reply; 1]>::try_from(replies).expect("one reply to one write");
    reply
}

/// Those of a node with an empty log and engine in memory, whose messages go nowhere.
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
    /// The feature level of the first state.
    pub feature_level: FeatureLevel,
}

impl TestNode {
    /// Node `node` of a cluster of `members` nodes with one partition.
    pub fn member_of(node: NodeId, members: u64) -> Self {
        Self::configured(node, members, |_| {})
    }

    /// The same, with other dependencies.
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
        let stepper = RaftStore::open(deps, mailbox).expect("log and engine fit").stepper();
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

    /// A single node that evicts keys when it has more than `bytes`.
    pub fn cache_of(policy: &str, bytes: u64) -> Self {
        Self::cache_with_last_uses(policy, bytes, 4 << 20)
    }

    /// The same, with so many bytes for the last uses of keys.
    pub fn cache_with_last_uses(policy: &str, bytes: u64, last_uses_bytes: usize) -> Self {
        Self::configured(NodeId(1), 1, |deps| {
            let options = TableOptions { dirty_bytes: 1 << 16, cache_bytes: 1 << 20 };
            deps.engine =
                Arc::new(Table::new(MemoryEngine::new(), options).with_last_uses(last_uses_bytes));
            deps.eviction = Some(EvictionPolicy::new(policy, bytes));
        })
    }

    /// A node that is restored from `log` and `engine`, and whose compactions keep nothing of the
    /// log.
    pub fn with(node: NodeId, members: u64, log: Arc<dyn Log>, engine: Arc<dyn Engine>) -> Self {
        Self::configured(node, members, |deps| {
            (deps.log, deps.engine, deps.log_budget_bytes) = (log, engine, 0)
        })
    }

    /// What a node does every second to keep its log within its budget.
    pub fn compact_log(&mut self) {
        if let Some(durable) =
            flush(&*self.engine, &*self.log, self.log_budget_bytes).expect("flush")
        {
            self.tell(Input::Durable(durable));
            self.turn();
        }
    }

    /// The first state of the cluster.
    pub fn state(&self) -> ClusterState {
        let mut state = self.genesis.begin().expect("a valid genesis");
        state.formed = true;
        state.feature_level = self.feature_level;
        state
    }

    /// Learns of that state, also outside of the worker.
    pub fn learn_state(&self) {
        self.cluster_view.set_cluster(self.state().into());
    }

    /// The router of the node. It reaches no other node.
    pub fn router(&self) -> Router {
        self.learn_state();
        self.router_with(Arc::new(self.outbox.clone()))
    }

    /// A router that sends to `peers`.
    pub fn router_with(&self, peers: Arc<dyn Forward>) -> Router {
        Router::new(self.groups.clone(), self.cluster_view.clone(), peers, self.clock.clone())
    }

    /// Learns that the cluster has reached a feature level.
    pub fn set_feature_level(&self, feature_level: FeatureLevel) {
        let state = self.state();
        let raised = ClusterState { feature_level, revision: state.revision + 1, ..state };
        assert!(self.cluster_view.set_cluster(raised.into()));
    }

    /// Sends an input to the worker. A meta state also goes to the view, from which the executor
    /// takes the feature level.
    pub fn tell(&self, input: Input) {
        if let Input::Cluster(state) = &input {
            self.cluster_view.set_cluster(state.clone());
        }
        assert!(self.groups.tell(input), "the mailbox has room");
    }

    /// Receives the report of another node.
    pub fn apply_report(&self, report: &LeaderReport) {
        self.cluster_view.apply_report(report, self.clock.monotonic_ms());
    }

    /// The last report of this node.
    pub fn report(&self) -> LeaderReport {
        self.cluster_view.reports().borrow().clone()
    }

    /// Learns of a meta state, in the worker too.
    pub fn set_cluster(&self, state: &ClusterState) {
        self.tell(Input::Cluster(state.clone().into()));
    }

    /// Flushes the engine as a node does every second, without dropping entries.
    pub fn flush_if_needed(&self) {
        flush(&*self.engine, &*self.log, u64::MAX).expect("flush");
    }

    /// What the node's replica of `group` owns, if it has one.
    pub fn ownership(&self, group: GroupId) -> Option<Ownership> {
        self.stepper.ownership().remove(&group)
    }

    /// Learns of a term without a leader.
    pub fn update_leader(&self, group: GroupId, term: Term) {
        self.cluster_view.update_leader(group, term, None);
    }

    /// One turn of the worker. The executor runs its requests before it, and its tasks after it.
    pub fn turn(&mut self) {
        self.execute();
        self.stepper.turn().expect("nothing fails in memory");
        self.execute();
    }

    /// One turn of the executor, and one of the installer.
    pub fn execute(&mut self) {
        if !self.is_executor_paused {
            self.stepper.execute(0, usize::MAX).expect("nothing fails in memory");
        }
        if !self.is_installer_paused {
            self.stepper.install().expect("nothing fails in memory");
        }
    }

    /// Whether there is something to do before the next tick.
    pub fn is_busy(&mut self) -> bool {
        self.stepper.has_inputs()
            || self.stepper.due_ms() == 0
            || (!self.stepper.busy_executors().is_empty() && !self.is_executor_paused)
            || (self.stepper.is_installer_busy() && !self.is_installer_paused)
    }

    /// Takes the messages to other nodes.
    pub fn take_messages(&self) -> Outgoing {
        std::mem::take(&mut self.outbox.messages.lock().expect(ALONE))
    }

    /// Takes the last transfer that the node began.
    pub fn take_snapshot(&self) -> Option<Transfer> {
        self.outbox.snapshots.lock().expect(ALONE).pop()
    }

    /// Whether it reports itself as ready.
    pub fn is_ready(&self) -> bool {
        self.cluster_view.ready().is_ok()
    }

    /// Whether it leads a group.
    pub fn leads(&self, group: GroupId) -> bool {
        self.stepper.replicas().any(|(led, _, _, leads)| led == group && leads)
    }

    /// Runs the node for some seconds, one tick at a time.
    pub fn run_seconds(&mut self, seconds: u64) {
        for _ in 0..seconds * 10 {
            self.clock.0.fetch_add(100_000, Ordering::Relaxed);
            self.turn();
        }
    }

    /// Lets time pass without running the worker.
    pub fn advance_clock(&self, duration: Duration) {
        let us = u64::try_from(duration.as_micros()).expect("a short time");
        self.clock.0.fetch_add(us, Ordering::Relaxed);
    }

    /// Reads a key; `None` if the reply is not there at once.
    pub fn read_now(&self, key: &'static str) -> Option<Vec<Reply>> {
        let reads = vec![Read::Get { key: Bytes::from_static(key.as_bytes()) }];
        let read = pin!(self.groups.read(PARTITION, reads));
        match read.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(answer) => Some(answer.expect("this node leads")),
            Poll::Pending => None,
        }
    }

    /// Sends a write; the reply comes when it is committed and applied.
    pub fn write(&self, write: Write) -> PendingWrite {
        self.write_to(PARTITION, write)
    }

    /// The same in another partition than the first.
    pub fn write_to(&self, partition: PartitionId, write: Write) -> PendingWrite {
        let groups = self.groups.clone();
        let mut answer: PendingWrite =
            Box::pin(async move { groups.write(partition, vec![write]).await.map(only) });
        // It is in the mailbox from now on.
        assert!(poll(&mut answer).is_none(), "a write waits for the worker");
        answer
    }

    /// Sets the space of this node's disk.
    pub fn set_disk(&self, disk: DiskSpace) {
        self.cluster_view.set_own_disk(disk);
    }

    /// The replicas that the node hosts.
    pub fn replicas(&self) -> Vec<(GroupId, ReplicaId)> {
        self.stepper.replicas().map(|(group, replica, ..)| (group, replica)).collect()
    }
}
