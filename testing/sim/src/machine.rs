//! Simulated machines: disk, clocks, and the node that runs on them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flin_engine::log::{LogOptions, SharedLog};
use flin_engine::table::{Table, TableOptions};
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
use flin_meta::Birth;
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

/// As in production.
pub const TIMING: Timing =
    Timing { tick: Duration::from_millis(100), election_ticks: 8, heartbeat_ticks: 2 };

/// Small, so that rows are drained every few writes, and records are evicted often.
const TABLE: TableOptions = TableOptions { dirty_bytes: 2 << 10, cache_bytes: 32 << 10 };

/// Small, so that followers that catch up are slowed down.
const FLOW_CONTROL_BYTES: u64 = 4 << 10;

/// A machine.
pub struct Machine {
    /// Which machine it is.
    pub id: MachineId,
    /// The clocks.
    pub clock: Arc<MachineClock>,
    /// The disk with the log.
    pub disk: MemoryDisk,
    /// The data of the engine, which is not on that disk.
    pub engine: MemoryEngine,
    /// The number of the disk: every disk of a run has its own.
    pub disk_id: u64,
    /// The node whose data the disk holds.
    pub identity: Option<NodeId>,
    /// The cached copy of the meta state, as the node keeps it in a file.
    pub cached_state: Option<Arc<ClusterState>>,
    /// The recovery order that the next process has to carry out.
    pub order: Option<Order>,
    /// Whether bytes of the log were damaged, or the disk was rolled back.
    pub log_damaged: bool,
    /// What the log held before it was damaged.
    pub log_before_damage: BTreeMap<GroupId, (GroupRecord, LogIndex)>,
    /// The commit index of each group before the log was damaged.
    pub committed_before_damage: BTreeMap<GroupId, LogIndex>,
    /// The last index of each group when the process ended.
    pub last_indexes: BTreeMap<GroupId, LogIndex>,
    /// Since when the machine is suspended.
    pub suspended_since_us: Option<u64>,
    /// Whether reads of the log fail.
    pub disk_unreadable: bool,
    /// Whether a fault was injected that may end the process.
    pub disk_faulty: bool,
    /// Whether the disk is full.
    pub disk_full: bool,
    /// How long the disk takes to sync.
    pub sync_us: u64,
    /// The number of processes started on this machine so far.
    pub incarnations: u32,
    /// The feature level that the disk is marked with: older versions refuse it.
    pub format: FeatureLevel,
    /// The newest feature level that the installed version knows.
    pub feature_level: FeatureLevel,
    /// The running process.
    pub process: Option<Process>,
}

/// A snapshot of the disk of a machine.
pub(crate) struct DiskImage {
    pub machine_id: MachineId,
    pub disk_id: u64,
    pub disk: MemoryDisk,
    pub engine: MemoryEngine,
    pub cached_state: Option<Arc<ClusterState>>,
}

/// A running node.
pub struct Process {
    /// The identity of the node.
    pub node: NodeId,
    /// Which process it is.
    pub id: ProcessId,
    /// The clock of all its code.
    pub clock: Arc<AgreedClock>,
    /// The processes that it has had a packet from.
    pub connected: BTreeSet<ProcessId>,
    /// Runs its groups step by step.
    pub stepper: Stepper,
    /// The mailbox of its groups.
    pub groups: Groups,
    /// Its view of the cluster.
    pub cluster_view: Arc<ClusterView>,
    /// Routes requests to the leaders.
    pub router: Router,
    /// The log, which is compacted from outside.
    pub log: Arc<dyn Log>,
    /// The machine's engine with the table of this process in front of it.
    pub engine: Arc<dyn Engine>,
    /// The metrics of its groups.
    pub metrics: RaftMetrics,
    /// What it has sent.
    pub outgoing: Arc<Mutex<Outgoing>>,
    /// Changes of the meta state.
    pub states: watch::Receiver<Option<Arc<ClusterState>>>,
    /// Changes of its report about the groups that it leads.
    pub reports: watch::Receiver<LeaderReport>,
    /// Incoming snapshot transfers, by group.
    pub incoming_snapshots: BTreeMap<GroupId, IncomingSnapshot>,
    /// Outgoing snapshot transfers, by transfer.
    pub outgoing_snapshots: BTreeMap<u64, OutgoingSnapshot>,
    /// Until when the raft worker waits for the disk.
    pub busy_until_us: u64,
    /// When the raft worker is scheduled to run next.
    pub next_round_us: Option<u64>,
    /// Whether an executor is scheduled to run.
    pub executor_scheduled: bool,
    /// Whether the installer is scheduled to run.
    pub installer_scheduled: bool,
    /// Stops its background tasks.
    pub stop: CancellationToken,
}

/// A snapshot transfer at its receiver.
pub struct IncomingSnapshot {
    /// The number that the simulation has given the transfer, in place of a connection.
    pub transfer: u64,
    /// The frames received so far; `None` once the snapshot is complete.
    pub staging: Option<Incoming>,
}

/// A snapshot transfer at its sender.
pub struct OutgoingSnapshot {
    /// What the raft worker has asked for.
    pub transfer: Transfer,
    /// The frames that are left, the next one last.
    pub frames: Vec<SnapshotFrame>,
}

/// The limits of a log: small, so that followers often need a snapshot.
#[derive(Clone, Copy, Debug)]
pub struct LogSize {
    /// The size of a segment.
    pub segment_bytes: u64,
    /// The budget for all segments.
    pub budget_bytes: u64,
}

/// Why a node did not start.
#[derive(Debug)]
pub enum StartError {
    /// The log could not be opened.
    Log(LogError),
    /// The groups could not be loaded.
    RaftStore(Fatal),
    /// A recovery order could not be carried out.
    Recovery(ForceError),
}

impl Machine {
    /// A new machine with an empty disk.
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
            incarnations: 0,
            format: FeatureLevel::FIRST,
            feature_level: FeatureLevel::NEWEST,
            process: None,
        }
    }

    /// Replaces the disk by an empty one.
    pub fn replace_disk(&mut self, disk_id: u64) {
        self.disk = MemoryDisk::new();
        self.engine = MemoryEngine::new();
        (self.disk_id, self.identity, self.cached_state) = (disk_id, None, None);
        (self.log_damaged, self.disk_faulty, self.disk_full) = (false, false, false);
        self.format = FeatureLevel::FIRST;
        self.disk_unreadable = false;
        self.log_before_damage.clear();
        self.committed_before_damage.clear();
        self.last_indexes.clear();
    }

    /// The last index of a group in the log, whether or not the node is running.
    pub fn last_index(&self, group: GroupId) -> LogIndex {
        match &self.process {
            Some(process) => process.log.last_index(group),
            None => self.last_indexes.get(&group).copied().unwrap_or_default(),
        }
    }

    /// Records what the log holds, before it is damaged.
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
        let ends = process.log.last_index(*group);
        Some(format!(
            "group {group} was {record:?} up to index {last}, and is {now:?} up to {ends}"
        ))
    }

    /// Whether the disk holds the undamaged data of a node.
    pub fn is_intact(&self) -> bool {
        self.identity.is_some() && !self.log_damaged
    }

    /// Starts `node` on the data of the disk. On an empty disk an initial member creates its
    /// replica of the meta group first.
    pub fn start(
        &mut self,
        node: NodeId,
        genesis: &Genesis,
        log_size: LogSize,
        executors: usize,
        seed: u64,
    ) -> Result<(), StartError> {
        // Ids differ between processes, so that a response to an earlier one is ignored.
        let next_request = u64::from(self.incarnations + 1) << 32;
        let outgoing = Arc::new(Mutex::new(Outgoing { next_request, ..Outgoing::default() }));
        let options = LogOptions {
            segment_bytes: log_size.segment_bytes,
            budget_bytes: log_size.budget_bytes,
            // Small, so that entries are read from the disk.
            cache_bytes: 4 << 10,
            prefill: false,
        };
        let log = SharedLog::open(self.disk.clone(), Path::new("/log"), options);
        let log: Arc<dyn Log> = Arc::new(log.map_err(StartError::Log)?);
        let engine: Arc<dyn Engine> = Arc::new(Table::new(self.engine.clone(), TABLE));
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
            lease_reads: true,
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

/// Creates the replica of the meta group that an initial member has, unless it exists.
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
                birth: Some(Birth { configuration, partitions: Default::default() }),
            }],
        )?;
    }
    Ok(())
}
