//! A single node of a test cluster, without any network listeners.

use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use flin_dispatch::Services;
use flin_dispatch::client_memory::ClientMemory;
use flin_dispatch::transaction::{TransactionMetrics, Transactions};
use flin_engine::log::{LogOptions, SharedLog};
use flin_engine::row_cache::{RowCache, RowCacheOptions};
use flin_fakes::{MemoryDisk, MemoryEngine};
use flin_groups::clock::Clock;
use flin_groups::metrics::RaftMetrics;
use flin_groups::routing::cluster_view::ClusterView;
use flin_groups::routing::router::Router;
use flin_groups::transaction::resolve_abandoned;
use flin_groups::{
    Build, CatchUpWindow, Dependencies, ExecutorLoop, Fatal, Groups, Input, Mailbox, RaftLoop,
    RaftStore, Timing, Workers,
};
use flin_node::api::pubsub::Broker;
use flin_storage::blocking::Blocking;
use prometheus_client::encoding::text::encode;
use prometheus_client::registry::Registry;
use tokio::runtime::Builder;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::messages::HeldMessages;
use super::network::{Network, NetworkOutbox};

/// The Raft timing. The tick is the same as in production, because several timeouts are measured in
/// ticks. The election timeout is longer than a day.
const TIMING: Timing =
    Timing { tick: Duration::from_millis(100), election_ticks: 1_000_000, heartbeat_ticks: 1 };

const ROW_CACHE: RowCacheOptions = RowCacheOptions { dirty_bytes: 4 << 20, cache_bytes: 4 << 20 };

/// The components that a node's listeners share. Dropping the node stops its threads.
pub struct TestNode {
    pub router: Router,
    pub cluster_view: Arc<ClusterView>,
    pub services: Arc<Services>,
    pub broker: Arc<Broker>,
    pub messages: Arc<HeldMessages>,
    pub memory: Arc<ClientMemory>,
    pub metrics: RaftMetrics,
    transaction_metrics: TransactionMetrics,
    pub(super) groups: Groups,
    threads: Vec<JoinHandle<Result<(), Fatal>>>,
    _tasks: JoinSet<()>,
}

impl TestNode {
    pub(super) fn start(
        cluster_view: Arc<ClusterView>,
        mailbox: Mailbox,
        clock: Arc<dyn Clock>,
        network: Arc<Network>,
    ) -> TestNode {
        let groups = mailbox.groups.clone();
        let broker = Arc::<Broker>::default();
        groups.set_event_sink(broker.clone());
        let messages = Arc::new(HeldMessages::new(broker.clone()));

        let deps = dependencies(cluster_view.clone(), clock.clone(), network.clone());
        let metrics = deps.metrics.clone();
        let store = RaftStore::open(deps, mailbox).expect("an empty disk");
        let Workers { raft, executors, installer } = store.workers();
        let mut threads = vec![thread::spawn(move || run_raft(raft)), thread::spawn(installer)];
        threads.extend(
            executors.into_iter().map(|executor| thread::spawn(move || run_executor(executor))),
        );

        let router =
            Router::new(groups.clone(), cluster_view.clone(), network.clone(), clock.clone());
        let memory = ClientMemory::new(256 << 20);
        let transaction_metrics = TransactionMetrics::default();
        let services = Services::new(flin_dispatch::Dependencies {
            incarnation: rand::random(),
            router: router.clone(),
            clock: clock.clone(),
            messages: messages.clone(),
            memory: memory.clone(),
            metrics: transaction_metrics.clone(),
            transactions: Transactions::start(router.clone(), clock.clone()),
        });
        network.attach(cluster_view.node(), services.clone());

        let mut tasks = JoinSet::new();
        tasks.spawn(resolve_abandoned(router.clone(), clock, CancellationToken::new()));
        TestNode {
            router,
            cluster_view,
            services,
            broker,
            messages,
            memory,
            metrics,
            transaction_metrics,
            groups,
            threads,
            _tasks: tasks,
        }
    }

    /// Returns whether a client is in this leader's wait queue for `key`.
    pub fn has_waiters(&self, key: &'static str) -> bool {
        self.groups.has_waiters(super::partition(key), &key.into())
    }

    /// Returns the number of transaction runs that this node has started, including retries.
    pub fn transaction_runs(&self) -> u64 {
        let mut registry = Registry::default();
        let mut text = String::new();
        self.transaction_metrics.register(&mut registry);
        encode(&mut text, &registry).unwrap();
        let runs = text.lines().find_map(|line| line.strip_prefix("transaction_runs_total "));
        runs.expect("it is a metric").parse().unwrap()
    }
}

/// Fails the test if one of the node's threads failed, or if a follower computed a different result
/// than its leader.
impl Drop for TestNode {
    fn drop(&mut self) {
        self.groups.send_blocking(Input::Stop);
        let outcomes: Vec<_> = self.threads.drain(..).map(JoinHandle::join).collect();
        if !thread::panicking() {
            for outcome in outcomes {
                outcome.expect("no thread of a node panics").expect("no thread of a node fails");
            }
            assert_eq!(self.metrics.digest_mismatches.get(), 0);
        }
    }
}

fn dependencies(
    cluster_view: Arc<ClusterView>,
    clock: Arc<dyn Clock>,
    network: Arc<Network>,
) -> Dependencies {
    // Segments are zero-filled when they are created, so small segments make startup faster.
    let options = LogOptions { segment_bytes: 256 << 10, prefill: false, ..LogOptions::default() };
    let log = SharedLog::open(MemoryDisk::new(), Path::new("/log"), options);
    Dependencies {
        log: Arc::new(log.expect("an empty disk")),
        engine: Arc::new(RowCache::new(MemoryEngine::new(), ROW_CACHE)),
        clock,
        outbox: Box::new(NetworkOutbox(network)),
        seed: cluster_view.node().0,
        cluster_view,
        metrics: RaftMetrics::unregistered(),
        timing: TIMING,
        lease_reads: false,
        is_copy: false,
        answer_bytes_max: u64::MAX,
        write_bytes_max: 64 << 20,
        apply_bytes_max: 16 << 20,
        catch_up_window: CatchUpWindow::new(4 << 20),
        log_budget_bytes: LogOptions::default().budget_bytes,
        log_index_bytes_max: u64::MAX,
        eviction: None,
        // Nothing blocks on disk I/O here, and `block_in_place` would panic on a single-threaded
        // runtime.
        blocking: Blocking::DIRECT,
        build: Build::current(),
    }
}

/// Runs the Raft worker. The worker drives its ticks with its own runtime, so that it can stop even
/// while the test's thread is blocked waiting for it.
fn run_raft(mut raft: RaftLoop) -> Result<(), Fatal> {
    let runtime = Builder::new_current_thread().enable_time().build().unwrap();
    while raft.turn()? {
        runtime.block_on(raft.idle());
    }
    Ok(())
}

/// Runs an executor on its own runtime, for the same reason as `run_raft`.
fn run_executor(mut executor: ExecutorLoop) -> Result<(), Fatal> {
    let runtime = Builder::new_current_thread().enable_time().build().unwrap();
    while executor.turn()? {
        if !executor.has_more() {
            runtime.block_on(executor.idle());
        }
    }
    Ok(())
}
