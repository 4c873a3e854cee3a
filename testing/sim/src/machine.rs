//! Simulated machines, each with a disk, clocks and the node that runs on it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flin_engine::log::{LogOptions, SharedLog};
use flin_engine::row_cache::{RowCache, RowCacheOptions};
use flin_fakes::{MemoryDisk, MemoryEngine};
use flin_groups::agreed_clock::AgreedClock;
use flin_groups::clock::Clock;
use flin_groups::membership::hosting::{NewReplica, create_replicas};
use flin_groups::metrics::RaftMetrics;
use flin_groups::routing::cluster_view::ClusterView;
use flin_groups::routing::router::Router;
use flin_groups::snapshot::{Incoming, Transfer};
use flin_groups::{
    Build, CatchUpWindow, Dependencies, Fatal, Groups, HostError, Mailbox, RaftStore, Stepper,
    Timing,
};
use flin_membership::recovery::{ForceError, Order, carry_out};
use flin_meta::InitialReplicaState;
use flin_meta::{ClusterState, Genesis};
use flin_proto::peer::{LeaderReport, SnapshotFrame};
use flin_storage::blocking::Blocking;
use flin_storage::engine::Engine;
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{GroupId, LogIndex, NodeId};
use flin_storage::log::{GroupRecord, Log, LogError};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::clock::MachineClock;
use crate::ids::{MachineId, ProcessId};
use crate::outgoing::{ObservedLog, Outgoing, Transport};
use crate::runtime::Time;

/// The Raft timing, which is the same as in production.
pub const TIMING: Timing =
    Timing { tick: Duration::from_millis(100), election_ticks: 8, heartbeat_ticks: 2 };

/// The row cache limits. They are small, so that rows are flushed every few writes and records are
/// evicted often.
const ROW_CACHE: RowCacheOptions = RowCacheOptions { dirty_bytes: 2 << 10, cache_bytes: 32 << 10 };
const KEY_FILTER_BYTES: usize = 16 << 10;

/// The flow control limit. It is small, so that followers are throttled while they catch up.
const FLOW_CONTROL_BYTES: u64 = 4 << 10;

/// A simulated machine.
pub struct Machine {
    /// The machine's id.
    pub id: MachineId,
    /// The machine's clocks.
    pub clock: Arc<MachineClock>,
    /// The disk that stores the log.
    pub disk: MemoryDisk,
    /// The engine's data, which is simulated separately from `disk`.
    pub engine: MemoryEngine,
    /// The disk's id, which is unique within a run.
    pub disk_id: u64,
    /// The node whose data is on the disk.
    pub identity: Option<NodeId>,
    /// The cached copy of the meta state, which a real node stores in a file.
    pub cached_state: Option<Arc<ClusterState>>,
    /// The recovery order that the next process must execute.
    pub order: Option<Order>,
    /// Whether the log was corrupted or the disk was rolled back.
    pub log_damaged: bool,
    /// Each Raft group's record and last index before the log was corrupted.
    pub log_before_damage: BTreeMap<GroupId, (GroupRecord, LogIndex)>,
    /// Each Raft group's commit index before the log was corrupted.
    pub committed_before_damage: BTreeMap<GroupId, LogIndex>,
    /// Each Raft group's last index when the process stopped.
    pub last_indexes: BTreeMap<GroupId, LogIndex>,
    /// The time at which the machine was suspended, if it is currently suspended. It is read from
    /// the machine's boot clock, which may drift during the suspension.
    pub suspended_since_us: Option<u64>,
    /// Whether log reads fail.
    pub disk_unreadable: bool,
    /// Whether a fault has been injected that may cause the process to exit.
    pub disk_faulty: bool,
    /// Whether the disk is full.
    pub disk_full: bool,
    /// How long the disk usually takes to sync.
    pub sync_us: u64,
    /// The sync latency of each slow-disk fault that has not ended yet, oldest first. The newest
    /// one applies.
    pub slow_syncs_us: VecDeque<u64>,
    /// The number of processes started on this machine so far.
    pub incarnations: u32,
    /// The feature level that the disk is marked with. Versions that do not support this level
    /// reject the disk.
    pub format: FeatureLevel,
    /// The newest feature level that the installed version supports.
    pub feature_level: FeatureLevel,
    /// The running process.
    pub process: Option<Process>,
}

/// A snapshot of a machine's disk.
pub(crate) struct DiskImage {
    pub machine_id: MachineId,
    pub disk_id: u64,
    pub disk: MemoryDisk,
    pub engine: MemoryEngine,
    pub cached_state: Option<Arc<ClusterState>>,
}

/// A running node.
pub struct Process {
    /// The node's id.
    pub node: NodeId,
    /// The process's id.
    pub id: ProcessId,
    /// The clock that all of the process's code uses.
    pub clock: Arc<AgreedClock>,
    /// The processes that this process has received a packet from.
    pub connected: BTreeSet<ProcessId>,
    /// The stepper that runs the node's Raft groups one step at a time.
    pub stepper: Stepper,
    /// The mailbox of the node's Raft groups.
    pub groups: Groups,
    /// The node's view of the cluster.
    pub cluster_view: Arc<ClusterView>,
    /// The router that sends requests to the leaders.
    pub router: Router,
    /// The log, whose compaction the simulator triggers.
    pub log: Arc<dyn Log>,
    /// The machine's engine, behind this process's row cache.
    pub engine: Arc<dyn Engine>,
    /// The metrics of the node's Raft groups.
    pub metrics: RaftMetrics,
    /// The output that the process has sent.
    pub outgoing: Arc<Mutex<Outgoing>>,
    /// A subscription to changes in the meta state.
    pub states: watch::Receiver<Option<Arc<ClusterState>>>,
    /// A subscription to the node's reports about the Raft groups that it leads.
    pub reports: watch::Receiver<LeaderReport>,
    /// The incoming snapshot transfers, by Raft group.
    pub incoming_snapshots: BTreeMap<GroupId, IncomingSnapshot>,
    /// The outgoing snapshot transfers, by transfer id.
    pub outgoing_snapshots: BTreeMap<u64, OutgoingSnapshot>,
    /// The time until which the Raft worker is blocked on the disk.
    pub busy_until_us: u64,
    /// The time at which the Raft worker is scheduled to run next.
    pub next_round_us: Option<u64>,
    /// Whether an executor is scheduled to run.
    pub executor_scheduled: bool,
    /// Whether the installer is scheduled to run.
    pub installer_scheduled: bool,
    /// The token that stops the process's background tasks.
    pub stop: CancellationToken,
}

/// The receiver's side of a snapshot transfer.
pub struct IncomingSnapshot {
    /// The id that the simulator assigned to the transfer. It stands in for a connection.
    pub transfer: u64,
    /// The frames received so far, or `None` once the snapshot is complete.
    pub staging: Option<Incoming>,
}

/// The sender's side of a snapshot transfer.
pub struct OutgoingSnapshot {
    /// The transfer that the Raft worker requested.
    pub transfer: Transfer,
    /// The remaining frames, with the next one last.
    pub frames: Vec<SnapshotFrame>,
}

/// The size limits of a log. They are small, so that followers often need a snapshot.
#[derive(Clone, Copy, Debug)]
pub struct LogSize {
    /// The size of a segment.
    pub segment_bytes: u64,
    /// The budget for all segments.
    pub budget_bytes: u64,
}

/// The reason that a node failed to start.
#[derive(Debug)]
pub enum StartError {
    /// The log could not be opened.
    Log(LogError),
    /// The Raft groups could not be loaded.
    RaftStore(Fatal),
    /// A recovery order could not be executed.
    Recovery(ForceError),
}

impl Machine {
    /// Creates a machine with an empty disk.
    pub fn new(id: MachineId, time: Time, disk_id: u64, sync_us: u64) -> Self {
        Machine {
            id,
            clock: Arc::new(MachineClock::new(time)),
            disk: MemoryDisk::new(),
            engine: MemoryEngine::new(),
            disk_id,
            identity: None,
            cached_state: None,
            order: None,
            log_damaged: false,
            log_before_damage: BTreeMap::new(),
            committed_before_damage: BTreeMap::new(),
            last_indexes: BTreeMap::new(),
            suspended_since_us: None,
            disk_unreadable: false,
            disk_faulty: false,
            disk_full: false,
            sync_us,
            slow_syncs_us: VecDeque::new(),
            incarnations: 0,
            format: FeatureLevel::FIRST,
            feature_level: FeatureLevel::NEWEST,
            process: None,
        }
    }

    /// Returns how long the disk takes to sync at the moment.
    pub fn current_sync_us(&self) -> u64 {
        self.slow_syncs_us.back().copied().unwrap_or(self.sync_us)
    }

    /// Replaces the disk with an empty one.
    pub fn replace_disk(&mut self, disk_id: u64) {
        self.disk = MemoryDisk::new();
        self.engine = MemoryEngine::new();
        self.disk_id = disk_id;
        self.identity = None;
        self.cached_state = None;
        self.log_damaged = false;
        self.disk_faulty = false;
        self.disk_full = false;
        self.format = FeatureLevel::FIRST;
        self.disk_unreadable = false;
        self.log_before_damage.clear();
        self.committed_before_damage.clear();
        self.last_indexes.clear();
    }

    /// Returns a Raft group's last log index, whether or not the node is running.
    pub fn last_index(&self, group: GroupId) -> LogIndex {
        match &self.process {
            Some(process) => process.log.last_index(group),
            None => self.last_indexes.get(&group).copied().unwrap_or_default(),
        }
    }

    /// Records the log's contents before it is corrupted.
    pub fn record_log(&mut self) {
        let Some(process) = &self.process else { return };
        let records = process.log.groups().into_iter();
        let last = |(group, record)| (group, (record, process.log.last_index(group)));
        self.log_before_damage = records.map(last).collect();

        let groups = self.log_before_damage.keys();
        let committed = groups.map(|group| (*group, process.log.hard_state(*group).commit));
        self.committed_before_damage = committed.collect();
    }

    /// Describes what the log has lost since [`Machine::record_log`], if anything.
    pub fn missing_log(&self) -> Option<String> {
        let process = self.process.as_ref()?;
        let found: BTreeMap<GroupId, GroupRecord> = process.log.groups().into_iter().collect();
        let lost = |(group, (record, last)): &(&GroupId, &(GroupRecord, LogIndex))| {
            found.get(group) != Some(record) || process.log.last_index(**group) < *last
        };
        let (group, (record, last)) = self.log_before_damage.iter().find(lost)?;
        let now = found.get(group);
        let last_now = process.log.last_index(*group);
        Some(format!(
            "group {group} was {record:?} up to index {last}, and is {now:?} up to {last_now}"
        ))
    }

    /// Returns whether the disk holds a node's data and is not corrupted.
    pub fn is_intact(&self) -> bool {
        self.identity.is_some() && !self.log_damaged
    }

    /// Starts `node` from the data on the disk. If the disk is empty, an initial member first
    /// creates its replica of the meta group.
    pub fn start(
        &mut self,
        node: NodeId,
        genesis: &Genesis,
        log_size: LogSize,
        executors: usize,
        lease_reads: bool,
        seed: u64,
    ) -> Result<(), StartError> {
        // Give each process its own range of request ids, so that responses meant for an earlier
        // process are ignored.
        let next_request = u64::from(self.incarnations + 1) << 32;
        let outgoing = Arc::new(Mutex::new(Outgoing { next_request, ..Outgoing::default() }));

        let options = LogOptions {
            segment_bytes: log_size.segment_bytes,
            budget_bytes: log_size.budget_bytes,
            // Keep the cache small, so that entries are read from the disk.
            cache_bytes: 4 << 10,
            prefill: false,
        };
        let log = SharedLog::open(self.disk.clone(), Path::new("/log"), options);
        let log: Arc<dyn Log> = Arc::new(log.map_err(StartError::Log)?);
        let row_cache = RowCache::new(self.engine.clone(), ROW_CACHE);
        let engine: Arc<dyn Engine> = Arc::new(row_cache.with_key_filter(KEY_FILTER_BYTES));
        create_meta_replica(&*engine, &*log, genesis, node)
            .map_err(|e| StartError::RaftStore(e.into()))?;

        if let Some(order) = &self.order {
            carry_out(order, &engine, &log).map_err(StartError::Recovery)?;
            self.order = None;
        }

        let mailbox = Mailbox::new(executors);
        let groups = mailbox.groups.clone();
        let cluster_view = ClusterView::new(node);
        let transport = Transport { node, outgoing: outgoing.clone() };
        let agreed_clock = AgreedClock::new(self.clock.clone());
        let clock: Arc<dyn Clock> = agreed_clock.clone();
        let metrics = RaftMetrics::unregistered();
        let deps = Dependencies {
            log: Arc::new(ObservedLog { log: log.clone(), outgoing: outgoing.clone() }),
            engine: engine.clone(),
            clock: clock.clone(),
            outbox: Box::new(transport.clone()),
            cluster_view: cluster_view.clone(),
            metrics: metrics.clone(),
            timing: TIMING,
            lease_reads,
            is_copy: false,
            answer_bytes_max: u64::MAX,
            write_bytes_max: u64::MAX,
            apply_bytes_max: FLOW_CONTROL_BYTES,
            catch_up_window: CatchUpWindow::new(FLOW_CONTROL_BYTES),
            log_budget_bytes: log_size.budget_bytes,
            log_index_bytes_max: u64::MAX,
            eviction: None,
            blocking: Blocking::DIRECT,
            seed,
            build: Build { version: String::new(), feature_level: self.feature_level },
        };
        let host = RaftStore::open(deps, mailbox).map_err(StartError::RaftStore)?;

        let states = [host.cluster().cloned().map(Arc::new), self.cached_state.clone()];
        for state in states.into_iter().flatten() {
            cluster_view.set_cluster(state);
        }
        let mut states = cluster_view.cluster();
        states.mark_changed();

        self.identity = Some(node);
        self.incarnations += 1;
        self.process = Some(Process {
            node,
            id: ProcessId { machine: self.id, incarnation: self.incarnations },
            clock: agreed_clock,
            connected: BTreeSet::new(),
            stepper: host.stepper(),
            router: Router::new(groups.clone(), cluster_view.clone(), Arc::new(transport), clock),
            groups,
            states,
            reports: cluster_view.reports(),
            cluster_view,
            log,
            engine,
            metrics,
            outgoing,
            incoming_snapshots: BTreeMap::new(),
            outgoing_snapshots: BTreeMap::new(),
            busy_until_us: 0,
            next_round_us: None,
            executor_scheduled: false,
            installer_scheduled: false,
            stop: CancellationToken::new(),
        });
        Ok(())
    }
}

/// Creates an initial member's replica of the meta group, unless it already exists.
fn create_meta_replica(
    engine: &dyn Engine,
    log: &dyn Log,
    genesis: &Genesis,
    node: NodeId,
) -> Result<(), HostError> {
    let group = GroupId::META;
    let known = log.groups().iter().any(|(id, record)| match record {
        GroupRecord::Hosted(_) | GroupRecord::Removed(_) => *id == group,
    });
    let first = genesis.begin().expect("every plan has a valid genesis");
    let configuration = first.first_configuration(group);
    let replica = configuration.replica_on(node).filter(|_| !known);

    if let Some(replica) = replica {
        create_replicas(
            engine,
            log,
            &[NewReplica {
                group,
                replica,
                birth: Some(InitialReplicaState { configuration, partitions: Default::default() }),
            }],
        )?;
    }
    Ok(())
}
