//! Runs a node: opens its data, starts its threads and ports, and shuts them down in order.

mod data;
mod disk_space;
mod identity;
mod idle_garbage;
mod leaders;
mod log_budget;
mod open_files;
mod outbox;
mod ports;
mod readiness;
mod reload;
mod shutdown;
mod threads;

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use flin_groups::clock::Clock;
use flin_groups::eviction_policy::EvictionPolicy;
use flin_groups::membership::form::form;
use flin_groups::membership::rebalance::rebalance;
use flin_groups::routing::cluster_view::ClusterView;
use flin_groups::routing::router::Router;
use flin_groups::transaction::resolve_abandoned;
use flin_groups::{
    Build, CatchUpWindow, Dependencies, Fatal, Groups, Input, Mailbox, RaftStore, Timing,
};
use flin_meta::RemovalReason;
use flin_storage::engine::EngineError;
use flin_storage::ids::NodeId;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{error, info};

pub use data::DataError;
pub(crate) use open_files::fit_open_files;

use crate::auth::Auth;
use crate::bootstrap::{Bootstrap, BootstrapError};
use crate::clock::SystemClock;
use crate::cluster::{self, AdvertisedMember, JoinError, UpgradeCoordinator};
use crate::metrics::Metrics;
use crate::recovery::RecoveryCoordinator;
use crate::settings::Settings;
use crate::transport::handshake::Credentials;
use crate::transport::peers::Peers;
use crate::transport::snapshot::{Limits, SnapshotSender};
use data::{LockedDataDir, OpenData};
use identity::run_blocking;
use log_budget::{enforce_log_budget, fit_log_budget};
use outbox::PeerOutbox;
use ports::Ports;
use readiness::Readiness;
use shutdown::Signals;

/// The bytes of old entries in flight to followers: 200 MB/s if a follower takes 20 ms to acknowledge them.
const CATCH_UP_BYTES: u64 = 4 << 20;

/// Why a node stopped without being told to.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    /// The bootstrap file cannot be used.
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
    /// The data cannot be used.
    #[error(transparent)]
    Data(#[from] DataError),
    /// The node is not a member of the cluster and cannot ask to join it.
    #[error(transparent)]
    Join(#[from] JoinError),
    /// The cluster removed the node; its data directory is marked to be emptied.
    #[error("removed from the cluster; starts anew as a new node")]
    Removed,
    /// Another node took this one's name while the cluster still counted on its data.
    #[error(
        "another node took the name of this one; its data are kept until the cluster has replaced every \
         replica elsewhere, then it is removed and joins as a new node"
    )]
    Replaced,
    /// The node has to force the recovery of groups that lost their quorum, which it does at its next start.
    #[error("restarting to recover")]
    Recovering,
    /// A port cannot be served.
    #[error("listen on {address} ({setting})")]
    Listen {
        /// The setting that names the address.
        setting: &'static str,
        /// The address.
        address: std::net::SocketAddr,
        /// Why.
        source: std::io::Error,
    },
    /// The replicas failed.
    #[error(transparent)]
    Fatal(#[from] Fatal),
    /// The engine failed.
    #[error("the engine failed")]
    Engine(#[from] EngineError),
    /// A server failed.
    #[error("the {0} server ended")]
    Port(&'static str),
    /// The system refused a thread or a signal handler.
    #[error("start")]
    Start(#[source] std::io::Error),
}

/// Runs a node until `SIGTERM` or `SIGINT`, transfers its leaderships, and returns. The HTTP port answers all the while,
/// also before the node has joined its cluster or read its log.
///
/// # Errors
/// [`ServerError`]: why it stopped by itself. Everything acknowledged is on stable storage all the same.
pub async fn run(mut settings: Settings) -> Result<(), ServerError> {
    let bootstrap = Bootstrap::read(&settings.bootstrap_file, &settings.node_name)?;
    let (known, told) = (settings.clone(), bootstrap.clone());
    let data_dir = run_blocking(move || LockedDataDir::lock(&known, &told)).await?;
    fit_log_budget(&mut settings);
    let context = NodeContext::new(&settings);
    let ended = run_within(&context, settings, bootstrap, data_dir).await;
    // A node that was started has drained its tasks already, before its threads ended.
    if !context.stop.is_cancelled() {
        shutdown::drain(&context.tasks, &context.stop).await;
    }
    ended
}

async fn run_within(
    context: &NodeContext,
    settings: Settings,
    bootstrap: Bootstrap,
    data_dir: LockedDataDir,
) -> Result<(), ServerError> {
    let mut signals = Signals::listen().map_err(ServerError::Start)?;
    let has_identity = reload::start(&settings, &context.metrics, &context.tasks, &context.stop);
    context.tasks.spawn(context.auth.clone().write_audit_log(context.stop.clone()));
    let console_slot = ports::open_http(&settings, context).await?;
    let (data_dir, id) = tokio::select! {
        settled = identity::determine_identity(data_dir, &settings, &bootstrap, &context.readiness) => settled?,
        signal = signals.received() => {
            info!(signal, "stopping before the node has joined the cluster");
            return Ok(());
        }
    };
    let (known, told) = (settings.clone(), bootstrap.clone());
    let data = run_blocking(move || data_dir.open(id, &known, &told)).await?;
    has_identity.send_replace(true);
    let mut node = Node::start(context, settings, bootstrap, id, data)?;
    let mut ports = ports::open(&node, console_slot).await?;
    let ended = node.serve(&mut ports, &mut signals).await;
    let orderly = matches!(
        ended,
        Ok(()) | Err(ServerError::Removed | ServerError::Replaced | ServerError::Recovering)
    );
    node.stop(ports, orderly).await;
    ended
}

/// What is there before the node itself: clock, metrics, readiness, and the tasks to stop.
struct NodeContext {
    auth: Arc<Auth>,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    readiness: Arc<Readiness>,
    tasks: TaskTracker,
    /// Stops every task but the servers for clients.
    stop: CancellationToken,
}

impl NodeContext {
    fn new(settings: &Settings) -> Self {
        let metrics = Metrics::new(settings.memory().client_bytes);
        NodeContext {
            auth: Auth::new(settings.secrets.clone(), &settings.audit_log, metrics.auth.clone()),
            clock: Arc::new(SystemClock::start()),
            metrics,
            readiness: Arc::default(),
            tasks: TaskTracker::new(),
            stop: CancellationToken::new(),
        }
    }
}

/// A running node.
struct Node {
    auth: Arc<Auth>,
    settings: Settings,
    bootstrap: Bootstrap,
    cluster_view: Arc<ClusterView>,
    groups: Groups,
    peers: Arc<Peers>,
    router: Router,
    recovery: Arc<RecoveryCoordinator>,
    upgrade: Arc<UpgradeCoordinator>,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    readiness: Arc<Readiness>,
    data: OpenData,
    threads: Vec<JoinHandle<()>>,
    fatal: mpsc::Receiver<Fatal>,
    tasks: TaskTracker,
    /// Stops the servers for clients.
    stop_clients: CancellationToken,
    /// That of the [`NodeContext`].
    stop: CancellationToken,
}

impl Node {
    fn start(
        context: &NodeContext,
        settings: Settings,
        bootstrap: Bootstrap,
        id: NodeId,
        data: OpenData,
    ) -> Result<Self, ServerError> {
        let (clock, metrics) = (context.clock.clone(), context.metrics.clone());
        let (tasks, stop) = (context.tasks.clone(), context.stop.clone());
        let timing = Timing {
            tick: Duration::from_millis(settings.tick_ms),
            election_ticks: settings.election_ticks,
            heartbeat_ticks: settings.heartbeat_ticks,
        };
        let cluster_view = ClusterView::new(id);
        context.readiness.set_running(cluster_view.clone(), context.auth.clone());
        let mailbox = Mailbox::new(threads::executor_count());
        let groups = mailbox.groups.clone();
        let credentials = Arc::new(Credentials::new(bootstrap.genesis.cluster_id, id, &settings));
        let memory = settings.memory();
        let peers = Peers::new(
            credentials,
            usize::try_from(memory.outbox_bytes).unwrap_or(usize::MAX),
            cluster_view.clone(),
            groups.clone(),
            tasks.clone(),
            stop.clone(),
        );
        metrics.running.attach(cluster_view.clone(), peers.broker.clone());
        metrics.resp.slow_log.set_threshold_ms(settings.slowlog_threshold_ms);
        groups.set_event_sink(peers.broker.clone());
        let deps = Dependencies {
            log: data.log.clone(),
            engine: data.engine.clone(),
            clock: clock.clone(),
            outbox: Box::new(PeerOutbox {
                peers: peers.clone(),
                snapshots: SnapshotSender::new(
                    data.engine.clone(),
                    peers.clone(),
                    groups.clone(),
                    cluster_view.clone(),
                    metrics.core.clone(),
                    Limits::default(),
                ),
                tasks: tasks.clone(),
                runtime: tokio::runtime::Handle::current(),
                stop: stop.clone(),
            }),
            cluster_view: cluster_view.clone(),
            metrics: metrics.core.clone(),
            timing,
            lease_reads: settings.lease_reads,
            // An answer to another node is in memory twice while it is encoded.
            answer_bytes_max: metrics.client_memory.bytes_max() / 2,
            write_bytes_max: memory.writing_bytes,
            apply_bytes_max: memory.writing_bytes / 4,
            catch_up_window: CatchUpWindow::new(CATCH_UP_BYTES),
            log_budget_bytes: settings.log_budget_bytes,
            log_index_bytes_max: memory.log_index_bytes,
            eviction: settings
                .evict_above_bytes
                .and_then(|bytes| EvictionPolicy::new(&settings.eviction_policy, bytes)),
            blocking: |work| tokio::task::block_in_place(work),
            seed: rand::random(),
            build: Build::current(),
        };
        let host = RaftStore::open(deps, mailbox)?;
        let cluster = host.cluster().cloned();
        let (threads, fatal) = threads::spawn(host, &peers).map_err(ServerError::Start)?;
        // The newer one is kept: a replica of the meta group may have been away for long.
        for state in [cluster, cluster::load_cached(&data.cluster_cache)].into_iter().flatten() {
            cluster_view.set_cluster(Arc::new(state));
        }
        match &cluster_view.topology().cluster {
            Some(state) => peers.update_members(state),
            None => {
                let members = bootstrap.genesis.members.iter();
                peers.update_addresses(
                    members.map(|member| (member.node_id, member.peer_address.clone())),
                );
            }
        }
        let router =
            Router::new(groups.clone(), cluster_view.clone(), peers.clone(), clock.clone());
        let recovery = Arc::new(RecoveryCoordinator {
            cluster_view: cluster_view.clone(),
            peers: peers.clone(),
            router: router.clone(),
            engine: data.engine.clone(),
            log: data.log.clone(),
            directory: data.directory.path().to_owned(),
            restart: CancellationToken::new(),
        });
        let upgrade = Arc::new(UpgradeCoordinator {
            cluster_view: cluster_view.clone(),
            peers: peers.clone(),
            router: router.clone(),
            clock: clock.clone(),
            directory: data.directory.clone(),
        });
        let stop_clients = CancellationToken::new();
        Ok(Node {
            auth: context.auth.clone(),
            settings,
            bootstrap,
            cluster_view,
            groups,
            peers,
            router,
            recovery,
            upgrade,
            clock,
            metrics,
            readiness: context.readiness.clone(),
            data,
            threads,
            fatal,
            tasks,
            stop_clients,
            stop,
        })
    }

    /// Serves until a signal comes, the cluster removes the node, or something fails.
    async fn serve(&mut self, ports: &mut Ports, signals: &mut Signals) -> Result<(), ServerError> {
        let (removal_reasons, mut removal_reason) = mpsc::channel(1);
        self.spawn_cluster_tasks(removal_reasons);
        let log_budget = enforce_log_budget(
            self.data.engine.clone(),
            self.data.log.clone(),
            self.settings.log_budget_bytes,
            self.groups.clone(),
            self.stop.clone(),
        );
        info!(
            node = %self.cluster_view.node(),
            cluster = %self.bootstrap.genesis.cluster_id,
            resp = %self.settings.resp_address,
            version = env!("CARGO_PKG_VERSION"),
            "node started"
        );
        tokio::select! {
            signal = signals.received() => {
                info!(signal, "stopping");
                Ok(())
            }
            Some(removal_reason) = removal_reason.recv() => Err(self.retire(removal_reason).await),
            () = self.recovery.restart.cancelled() => Err(ServerError::Recovering),
            Some(fatal) = self.fatal.recv() => Err(fatal.into()),
            failed = log_budget => failed.map_err(ServerError::from),
            Some(port) = ports.ended() => Err(ServerError::Port(port)),
        }
    }

    /// Starts the tasks that follow the state of the cluster and report this node's own.
    fn spawn_cluster_tasks(&self, removal_reasons: mpsc::Sender<RemovalReason>) {
        let genesis = || self.bootstrap.genesis.clone();
        let (cluster_view, stop) = (|| self.cluster_view.clone(), || self.stop.clone());
        let cache = self.data.cluster_cache.clone();
        let (groups, peers) = (self.groups.clone(), self.peers.clone());
        self.tasks.spawn(cluster::distribute(
            cluster_view(),
            groups,
            peers,
            cache,
            removal_reasons,
            stop(),
        ));
        let (join_address, peers) = (self.settings.join_address.clone(), self.peers.clone());
        self.tasks.spawn(cluster::follow(genesis(), join_address, cluster_view(), peers, stop()));
        let clock = || self.clock.clone();
        self.tasks.spawn(form(genesis(), self.groups.clone(), cluster_view(), clock(), stop()));
        let description = AdvertisedMember::of(&self.settings);
        self.tasks.spawn(cluster::advertise(
            description,
            cluster_view(),
            self.router.clone(),
            stop(),
        ));
        self.tasks.spawn(rebalance(
            cluster_view(),
            self.router.clone(),
            clock(),
            self.metrics.rebalance.clone(),
            stop(),
        ));
        self.tasks.spawn(resolve_abandoned(self.router.clone(), clock(), stop()));
        let (broker, router) = (self.peers.broker.clone(), self.router.clone());
        let follow_setting = async move { broker.event_setting.follow(router).await };
        self.tasks.spawn(stop().run_until_cancelled_owned(follow_setting));
        let (data_dir, reserve) =
            (self.settings.data_dir.clone(), self.settings.disk_reserve_bytes);
        self.tasks.spawn(disk_space::watch_disk(data_dir, reserve, cluster_view(), stop()));
        self.tasks.spawn(disk_space::reclaim_space(
            self.data.engine.clone(),
            cluster_view(),
            stop(),
        ));
        let (readiness, gauge) = (self.readiness.clone(), self.metrics.leaderless.clone());
        let peers = self.peers.clone();
        self.tasks.spawn(leaders::watch(cluster_view(), peers, clock(), readiness, gauge, stop()));
    }

    /// Marks the data directory to be emptied if the node was removed, and returns why the node stops.
    async fn retire(&self, removal_reason: RemovalReason) -> ServerError {
        match removal_reason {
            RemovalReason::Replaced => ServerError::Replaced,
            RemovalReason::Removed => {
                let directory = self.data.directory.clone();
                let retire = move || Ok(directory.retire()?);
                run_blocking(retire).await.err().unwrap_or(ServerError::Removed)
            }
        }
    }

    /// Stops the node. With `orderly`, leaderships are transferred and clients answered first.
    async fn stop(mut self, ports: Ports, orderly: bool) {
        if orderly {
            let grace = Duration::from_millis(self.settings.shutdown_grace_ms);
            shutdown::transfer_leaderships(&self.groups, &self.cluster_view, &*self.clock, grace)
                .await;
        }
        self.stop_clients.cancel();
        ports.drain().await;
        shutdown::drain(&self.tasks, &self.stop).await;
        let (groups, engine, log) = (self.groups, self.data.engine.clone(), self.data.log.clone());
        let threads = std::mem::take(&mut self.threads);
        let ending = tokio::task::spawn_blocking(move || {
            groups.tell_blocking(Input::Stop);
            for thread in threads {
                if thread.join().is_err() {
                    error!("a thread of the replicas panicked");
                }
            }
            log.mark_end();
            engine.flush()
        });
        match ending.await {
            Ok(Ok(())) => info!("node stopped"),
            Ok(Err(error)) => {
                error!(%error, "the last flush failed; the log still has what was not flushed")
            }
            Err(error) => error!(%error, "the shutdown failed"),
        }
    }
}
