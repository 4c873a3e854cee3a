//! Runs a node: opens its data, starts its threads and ports, and shuts them down in order.

mod blocking;
mod copy;
mod damage_handler;
mod data;
mod disk_space;
mod early_ports;
mod error;
mod identity;
mod idle_garbage;
mod leaders;
mod log_budget;
mod open_files;
mod ports;
mod readiness;
mod reload;
mod shutdown;
mod startup;
mod tasks;
mod threads;

use std::sync::Arc;
use std::time::Duration;

use flin_groups::agreed_clock::AgreedClock;
use flin_groups::eviction_policy::EvictionPolicy;
use flin_groups::routing::cluster_view::ClusterView;
use flin_groups::routing::router::Router;
use flin_groups::{Build, CatchUpWindow, Dependencies, Groups, Input, Mailbox, RaftStore, Timing};
use flin_membership::copy::OriginalCluster;
use flin_meta::RemovalReason;
use flin_storage::blocking::Blocking;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{error, info, warn};

pub use error::ServerError;
pub(crate) use open_files::fit_open_files;
pub(crate) use shutdown::Signals;

use crate::api::auth::Auth;
use crate::bootstrap::Bootstrap;
use crate::clock::SystemClock;
use crate::metrics::Metrics;
use crate::peer::cluster::{self, PeerNetwork, UpgradeCoordinator, random_nonce};
use crate::peer::recovery::RecoveryCoordinator;
use crate::peer::transport::outbox::PeerOutbox;
use crate::peer::transport::peers::Peers;
use crate::peer::transport::snapshot::SnapshotSender;
use crate::self_repair;
use crate::settings::Settings;
use blocking::run_blocking;
use damage_handler::DamageHandler;
use data::{DataError, LockedDataDir, OpenData};
use log_budget::{enforce_log_budget, fit_log_budget};
use ports::Ports;
use readiness::{Readiness, Stage};
use startup::PreparedNode;
use threads::{EventLoops, Threads};

/// The maximum size of the old log entries in flight to followers. This allows 200 MB/s if a
/// follower takes 20 ms to acknowledge them.
const CATCH_UP_BYTES: u64 = 4 << 20;

/// Runs a node until it receives `SIGTERM` or `SIGINT`, then transfers its leaderships and returns.
/// The HTTP port is served the whole time, even before the node has joined its cluster or read its
/// log. If `listens_when_ready` is set, the RESP ports stay closed until the node is ready.
///
/// # Errors
/// Returns a [`ServerError`] if the node stopped on its own. All acknowledged writes are still on
/// stable storage.
pub(crate) async fn run(
    mut settings: Settings,
    listens_when_ready: bool,
    signals: &mut Signals,
) -> Result<(), ServerError> {
    let bootstrap = Bootstrap::read(&settings.bootstrap_file, &settings.node_name)?;
    let Some(data_dir) = signals.unless_received(startup::lock(&settings, &bootstrap)).await else {
        return Ok(());
    };
    let data_dir = data_dir?;

    fit_log_budget(&mut settings);
    let context = NodeContext::new(settings, bootstrap);
    context.readiness.set_resp_closed(listens_when_ready);
    let result = run_with_context(&context, data_dir, signals).await;
    shutdown::drain(&context.http_tasks, &context.stop_http).await;

    // If the node started successfully, it already drained its tasks before its threads stopped.
    if !context.stop.is_cancelled() {
        shutdown::drain(&context.tasks, &context.stop).await;
    }
    result
}

async fn run_with_context(
    context: &Arc<NodeContext>,
    data_dir: LockedDataDir,
    signals: &mut Signals,
) -> Result<(), ServerError> {
    let has_identity = reload::start(context);
    context.tasks.spawn(context.auth.clone().write_audit_log(context.stop.clone()));
    let console_slot = ports::open_http(context)?;

    let start = async {
        let prepared = startup::prepare(context, data_dir).await?;
        has_identity.send_replace(true);
        let node = prepared.damage.open(async || Node::open(context, &prepared).await).await?;
        prepared.early_ports.close().await;
        Ok::<_, ServerError>((node, prepared.damage))
    };
    let Some(started) = signals.unless_received(start).await else { return Ok(()) };
    let (mut node, damage) = started?;

    let mut ports = ports::open(&node, console_slot)?;
    let Err(failure) = node.serve(&mut ports, signals, &damage).await else {
        node.stop(ports, true).await;
        return Ok(());
    };

    let orderly = matches!(
        failure,
        ServerError::Removed
            | ServerError::Replaced
            | ServerError::Recovering
            | ServerError::RepairDue
            | ServerError::Upgrade(_)
    );
    let is_marked = damage.mark(&failure).await;
    node.stop(ports, orderly).await;
    signals.unless_received(damage.after_stop(failure, is_marked)).await.map_or(Ok(()), Err)
}

/// The state that exists before the node itself starts: settings, clock, metrics, readiness, and
/// the tasks to stop at shutdown.
struct NodeContext {
    settings: Settings,
    bootstrap: Bootstrap,
    auth: Arc<Auth>,
    clock: Arc<AgreedClock>,
    metrics: Arc<Metrics>,
    readiness: Arc<Readiness>,
    tasks: TaskTracker,
    /// Stops every task except the client servers and the HTTP server.
    stop: CancellationToken,
    /// The HTTP server's tasks. They are separate because the server keeps answering probes while a
    /// stopped node waits for its disk.
    http_tasks: TaskTracker,
    stop_http: CancellationToken,
}

impl NodeContext {
    fn new(settings: Settings, bootstrap: Bootstrap) -> Arc<Self> {
        let metrics = Metrics::new(settings.memory().client_bytes);
        Arc::new(NodeContext {
            auth: Auth::new(settings.secrets.clone(), &settings.audit_log, metrics.auth.clone()),
            clock: AgreedClock::new(Arc::new(SystemClock::start())),
            metrics,
            readiness: Arc::default(),
            tasks: TaskTracker::new(),
            stop: CancellationToken::new(),
            http_tasks: TaskTracker::new(),
            stop_http: CancellationToken::new(),
            settings,
            bootstrap,
        })
    }
}

/// A running node. It dereferences to its context.
#[derive(derive_more::Deref)]
struct Node {
    #[deref]
    context: Arc<NodeContext>,
    cluster_view: Arc<ClusterView>,
    groups: Groups,
    peers: Arc<Peers>,
    network: Arc<PeerNetwork>,
    /// See [`PreparedNode::may_be_copy`].
    may_be_copy: bool,
    /// Present if this process has founded a cluster alone. The peer port cancels the token when it
    /// finds out that the cluster already existed.
    founded_again: Option<CancellationToken>,
    router: Router,
    recovery: Arc<RecoveryCoordinator>,
    upgrade: Arc<UpgradeCoordinator>,
    data: OpenData,
    threads: Threads,
    /// Stops the client-facing servers.
    stop_clients: CancellationToken,
}

impl Node {
    /// Opens the data and starts the replicas. Can be retried after an error.
    async fn open(
        context: &Arc<NodeContext>,
        prepared: &PreparedNode,
    ) -> Result<Self, ServerError> {
        let shared = context.clone();
        let directory = prepared.directory.clone();
        let id = prepared.id;
        let open = move || OpenData::open(directory, id, &shared.settings, &shared.bootstrap);
        Node::start(context, prepared, run_blocking(open).await?)
    }

    fn start(
        context: &Arc<NodeContext>,
        prepared: &PreparedNode,
        data: OpenData,
    ) -> Result<Self, ServerError> {
        let PreparedNode { id, ref network, is_copy, may_be_copy, is_founder, .. } = *prepared;
        let NodeContext { settings, bootstrap, clock, metrics, tasks, stop, .. } = &**context;
        let timing = Timing {
            tick: Duration::from_millis(settings.tick_ms),
            election_ticks: settings.election_ticks,
            heartbeat_ticks: settings.heartbeat_ticks,
        };

        let cluster_view = ClusterView::new(id);
        self_repair::load_marks(&data.directory, &cluster_view).map_err(DataError::from)?;
        let loop_count = threads::loop_count(settings.event_loops);
        let loops = EventLoops::start(loop_count).map_err(ServerError::Start)?;
        let mailbox = Mailbox::new(threads::executor_count(loop_count));
        let groups = mailbox.groups.clone();

        let credentials = Arc::new(network.credentials.for_member(id));
        let memory = settings.memory();
        let peers = Peers::new(
            credentials,
            network.address_book.clone(),
            usize::try_from(memory.outbox_bytes).unwrap_or(usize::MAX),
            cluster_view.clone(),
            groups.clone(),
            loops.handle.clone(),
            tasks.clone(),
            stop.clone(),
        );

        metrics.resp.slow_log.set_threshold_us(settings.slowlog_threshold_ms.cast_signed() * 1_000);
        groups.set_event_sink(peers.broker.clone());

        let snapshots =
            SnapshotSender::new(data.engine.clone(), peers.clone(), metrics.core.clone());
        let deps = Dependencies {
            log: data.log.clone(),
            engine: data.engine.clone(),
            clock: clock.clone(),
            outbox: Box::new(PeerOutbox { peers: peers.clone(), snapshots: Arc::new(snapshots) }),
            cluster_view: cluster_view.clone(),
            metrics: metrics.core.clone(),
            timing,
            lease_reads: settings.lease_reads,
            is_copy,
            // A response to another node is held in memory twice while it is being encoded.
            answer_bytes_max: metrics.client_memory.bytes_max() / 2,
            write_bytes_max: memory.writing_bytes,
            apply_bytes_max: memory.writing_bytes / 4,
            catch_up_window: CatchUpWindow::new(CATCH_UP_BYTES),
            log_budget_bytes: settings.log_budget_bytes,
            log_index_bytes_max: memory.log_index_bytes,
            eviction: settings
                .evict_above_bytes
                .map(|bytes| EvictionPolicy::new(&settings.eviction_policy, bytes)),
            blocking: Blocking(|work| tokio::task::block_in_place(work)),
            seed: rand::random(),
            build: Build::current(),
        };
        let host = RaftStore::open(deps, mailbox)?;
        context.readiness.set_stage(Stage::Running(cluster_view.clone(), context.auth.clone()));
        metrics.running.attach(cluster_view.clone(), peers.broker.clone());

        let cluster = host.cluster().cloned();
        let threads = Threads::spawn(host, &peers, loops).map_err(ServerError::Start)?;

        // Apply both cluster states and let the newer one win, since the local meta group replica
        // may have been offline for a long time.
        for state in [cluster, cluster::load_cached(&data.cluster_cache)].into_iter().flatten() {
            cluster_view.set_cluster(Arc::new(state));
        }

        let members = bootstrap.genesis.members.iter();
        match &cluster_view.topology().cluster {
            Some(state) => peers.update_members(state),
            None => peers.update_addresses(
                members.map(|member| (member.node_id, member.peer_address.clone())),
            ),
        }

        let router =
            Router::new(groups.clone(), cluster_view.clone(), peers.clone(), clock.clone());
        let recovery = Arc::new(RecoveryCoordinator {
            cluster_view: cluster_view.clone(),
            peers: peers.clone(),
            router: router.clone(),
            clock: clock.clone(),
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

        let is_sole_founder = is_founder && bootstrap.genesis.members.len() == 1;
        Ok(Node {
            context: context.clone(),
            cluster_view,
            groups,
            peers,
            network: network.clone(),
            may_be_copy,
            founded_again: is_sole_founder.then(CancellationToken::new),
            router,
            recovery,
            upgrade,
            data,
            threads,
            stop_clients: CancellationToken::new(),
        })
    }

    /// Serves until a signal arrives, the cluster removes the node, a repair is due, or something
    /// fails.
    async fn serve(
        &mut self,
        ports: &mut Ports,
        signals: &mut Signals,
        damage: &DamageHandler,
    ) -> Result<(), ServerError> {
        let (removal_reasons, mut removal_reason) = mpsc::channel(1);
        self.spawn_cluster_tasks(removal_reasons);
        self.spawn_disk_tasks();
        let log_budget = enforce_log_budget(
            self.data.engine.clone(),
            self.data.log.clone(),
            self.settings.log_budget_bytes,
            self.groups.clone(),
            self.stop.clone(),
        );
        let repair_due =
            damage.until_repair_is_due(self.scrubber(), &self.cluster_view, &*self.context.clock);

        let founded_again = self.founded_again.clone().unwrap_or_default();

        info!(
            node = %self.cluster_view.node(),
            cluster = %self.bootstrap.genesis.cluster_id,
            resp = %self.settings.resp_address,
            event_loops = self.threads.loops.handle.metrics().num_workers(),
            version = env!("CARGO_PKG_VERSION"),
            "node started"
        );

        tokio::select! {
            signal = signals.received() => {
                info!(signal, "stopping");
                Ok(())
            }
            Some(removal_reason) = removal_reason.recv() => Err(self.retire(removal_reason).await),
            () = founded_again.cancelled() => Err(self.abandon_founding().await),
            () = self.peers.has_twin.cancelled() => Err(self.yield_to_twin().await),
            () = self.recovery.restart.cancelled() => Err(ServerError::Recovering),
            () = repair_due => Err(ServerError::RepairDue),
            unsupported = self.upgrade.upgrade_old_cluster() => Err(unsupported.into()),
            Some(fatal) = self.threads.fatal.recv() => Err(fatal.into()),
            name = crate::panics::first() => Err(flin_groups::Fatal::Panicked(name).into()),
            failed = log_budget => failed.map_err(ServerError::from),
            failure = ports.failed() => Err(failure),
        }
    }

    /// Returns the reason why the node stops. If the node was removed, first marks its data
    /// directory to be emptied.
    async fn retire(&self, removal_reason: RemovalReason) -> ServerError {
        match removal_reason {
            RemovalReason::Replaced => ServerError::Replaced,
            RemovalReason::Removed => {
                self.discard_data().await.err().unwrap_or(ServerError::Removed)
            }
        }
    }

    /// Discards a cluster that this process founded by mistake, and that has never served a client.
    async fn abandon_founding(&self) -> ServerError {
        warn!("another member has called, so the cluster already exists; restarting to join it");
        self.discard_data().await.err().unwrap_or(ServerError::Restarting)
    }

    /// Marks this node as a copy, because its peers follow another process with its id. The node
    /// could otherwise take that process's place as soon as the process restarts.
    async fn yield_to_twin(&self) -> ServerError {
        warn!("another process is running as this node; restarting as a copy");

        // The next start looks for its recorded address in the mark. It takes that address from the
        // stored state, which may be older than the current one.
        let path = self.data.cluster_cache.clone();
        let stored = tokio::task::spawn_blocking(move || cluster::load_cached(&path)).await;
        let stored = stored.ok().flatten();
        let current = self.cluster_view.topology().cluster.clone();

        let mut original = OriginalCluster::default();
        for state in stored.iter().chain(current.as_deref()) {
            original.0.extend(OriginalCluster::of(state).0);
        }
        copy::mark(self.data.directory.clone(), original).await
    }

    /// Makes the next start empty the data directory and join the cluster as a new node.
    async fn discard_data(&self) -> Result<(), ServerError> {
        let directory = self.data.directory.clone();
        run_blocking(move || Ok(directory.retire(&random_nonce())?)).await
    }

    /// Stops the node. If `orderly` is true, first transfers leaderships and answers pending client
    /// requests.
    async fn stop(self, ports: Ports, orderly: bool) {
        if orderly {
            let grace = Duration::from_millis(self.settings.shutdown_grace_ms);
            shutdown::transfer_leaderships(&self.groups, &self.cluster_view, &*self.clock, grace)
                .await;
        }

        self.stop_clients.cancel();
        ports.drain().await;
        shutdown::drain(&self.tasks, &self.stop).await;

        let groups = self.groups;
        let engine = self.data.engine.clone();
        let log = self.data.log.clone();
        let _ = tokio::task::spawn_blocking(move || groups.send_blocking(Input::Stop)).await;
        self.threads.join().await;

        let final_flush = tokio::task::spawn_blocking(move || {
            log.mark_end();
            engine.flush()
        });
        match final_flush.await {
            Ok(Ok(())) => info!("node stopped"),
            Ok(Err(error)) => {
                error!(%error, "the final flush failed; the unflushed data is still in the log")
            }
            Err(error) => error!(%error, "the shutdown failed"),
        }
    }
}
