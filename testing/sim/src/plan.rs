//! The plan for a simulation run: the cluster, its clients and the faults, all derived from a seed.

use flin_data::partitioner::{KeyFamilies, Partitioner};
use flin_meta::{Genesis, GenesisMember};
use flin_storage::ids::{ClusterId, FeatureLevel, NodeId};

use crate::fault::{Disaster, Fault, Role};
use crate::ids::MachineId;
use crate::machine::LogSize;
use crate::network::{DELAY_US, LATENCY_US};
use crate::prng::Prng;
use crate::upgrade::{LAST_RELEASE, UpgradeStep, plan_steps};

/// The time at which the first fault is injected.
const FIRST_FAULT_US: u64 = 500_000;
/// The number of times that a wall clock jumps far ahead, in runs that have such jumps.
const FAR_JUMPS: u64 = 4;
/// The number of partitions in plans with a chosen size, which is enough for a group on each node.
const SIZED_PARTITIONS: u16 = 8;

/// Everything that determines a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The seed for the plan and for every random choice in the run.
    pub seed: u64,
    /// The number of nodes that form the cluster.
    pub initial_members: u8,
    /// The number of machines. Machines that start without a node can join later.
    pub machines: u8,
    /// The number of partitions.
    pub partitions: u16,
    /// The number of replicas in each Raft group.
    pub replication_factor: u8,
    /// The size of a log segment.
    pub log_segment_bytes: u64,
    /// How long a disk takes to sync.
    pub sync_us: u64,
    /// The number of concurrent clients.
    pub clients: u8,
    /// The number of additional clients that read from followers. It is 0 unless a test sets it.
    pub replica_readers: u8,
    /// The number of additional workers for each of these workloads: queues, the stream, the topic,
    /// the sorted set, hashes and blocking pops. The workers require clocks with a bounded error.
    pub workers: u8,
    /// The minimum total number of operations across all clients.
    pub operations: u32,
    /// The number of keys. It is small, so that operations conflict.
    pub keys: u8,
    /// The maximum wall clock error, not counting far jumps. If it is 0, the error is unbounded and
    /// clients do not use TTLs.
    pub clock_error_ms: u64,
    /// Whether a suspension stops all of a machine's clocks, as a hypervisor's pause can. That
    /// breaks leases, bounded staleness and any bound on the clock error.
    pub hides_pauses: bool,
    /// Whether leaders serve reads under a lease.
    pub lease_reads: bool,
    /// The feature level at which the cluster is formed. Below level 3, the cluster has one Raft
    /// group per partition. Clients start only once the cluster has been raised to a served level.
    pub initial_level: FeatureLevel,
    /// The steps of an upgrade, with their times from the start of the faults. If there are any,
    /// all machines start with the last release.
    pub upgrade: Vec<(u64, UpgradeStep)>,
    /// Whether some coordinators stall until the outcomes of their transactions have been dropped.
    /// Such a run takes longer, and only ends once no outcomes remain.
    pub stalls_coordinators: bool,
    /// The maximum pause between two rounds of the pipeline workload.
    pub round_pause_us: u64,
    /// Whether `FLUSHDB` races with transactions.
    pub flushes: bool,
    /// Whether values are renamed page by page.
    pub renames: bool,
    /// Whether clients update JSON documents.
    pub documents: bool,
    /// Whether clients use a job queue and a schedule. This is ignored if there are no workers.
    pub jobs: bool,
    /// Whether the number of Raft groups keeps changing while faults are being injected.
    pub regroups: bool,
    /// The percentage of handover steps that are followed by an extra fault, if `regroups` is set.
    pub handover_fault_percent: u64,
    /// The maximum time that it takes to send one snapshot frame or to install a snapshot. If this
    /// is on the order of seconds, a snapshot transfer outlasts its leader's term.
    pub snapshot_step_us: u64,
    /// The percentage of snapshots for which the receiver has no free space alongside its old data.
    pub no_space_percent: u64,
    /// The disaster that hits the cluster after it has recovered from the faults.
    pub disaster: Option<Disaster>,
    /// The faults, ordered by time.
    pub faults: Vec<PlannedFault>,
}

/// A fault with its time and target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedFault {
    /// The injection time, measured from the start of the faults.
    pub at_us: u64,
    /// The fault.
    pub fault: Fault,
    /// The role of the node that the fault is injected into.
    pub role: Role,
    /// A random number that selects one of several possible targets.
    pub choice: u64,
}

/// The size of a plan.
#[derive(Clone, Copy, Debug)]
pub struct PlanSize {
    /// The number of client operations.
    pub operations: u32,
    /// The number of faults.
    pub faults: u32,
    /// The number of initial members, or `None` to derive it from the seed.
    pub members: Option<u8>,
}

impl Default for PlanSize {
    fn default() -> Self {
        PlanSize { operations: 2_000, faults: 20, members: None }
    }
}

impl Plan {
    /// Derives a plan from `seed`.
    pub fn from_seed(seed: u64, size: PlanSize) -> Plan {
        let mut prng = Prng::new(seed);
        let initial_members = u8::try_from(prng.range(3, 4)).unwrap_or(3);
        let clock_error_ms = [0, 0, 50, 300][usize::try_from(prng.below(4)).unwrap_or(0)];
        let mut plan = Plan {
            seed,
            initial_members,
            machines: initial_members + 2,
            partitions: u16::try_from(prng.range(1, 4)).unwrap_or(1),
            replication_factor: 3,
            log_segment_bytes: [4 << 10, 16 << 10, 64 << 10]
                [usize::try_from(prng.below(3)).unwrap_or(0)],
            sync_us: prng.range(50, 4_000),
            clients: u8::try_from(prng.range(4, 10)).unwrap_or(4),
            replica_readers: 0,
            workers: if clock_error_ms == 0 { 0 } else { 1 + u8::from(seed % 11 < 4) },
            operations: size.operations,
            keys: u8::try_from(prng.range(6, 24)).unwrap_or(6),
            clock_error_ms,
            hides_pauses: clock_error_ms == 0,
            lease_reads: clock_error_ms > 0 && Prng::new(seed ^ 0x1ea5).percent(50),
            initial_level: FeatureLevel::NEWEST,
            upgrade: Vec::new(),
            stalls_coordinators: seed.is_multiple_of(8),
            round_pause_us: 6_000_000,
            flushes: true,
            renames: true,
            documents: true,
            jobs: Prng::new(seed ^ 0x10be).percent(50),
            regroups: !seed.is_multiple_of(3),
            handover_fault_percent: 8,
            snapshot_step_us: if seed % 4 == 2 { 2_000_000 } else { 2_000 },
            no_space_percent: if seed % 5 < 2 { 60 } else { 0 },
            disaster: None,
            faults: Vec::new(),
        };

        let mut at_us = FIRST_FAULT_US;
        for _ in 0..size.faults {
            let fault = Fault::random(&mut prng, clock_error_ms);
            let role = Role::random(&mut prng);
            plan.faults.push(PlannedFault { at_us, fault, role, choice: prng.next_u64() });
            at_us += prng.range(100_000, 2_500_000);
        }

        plan.choose_members(size.members);
        plan.add_far_jumps();
        plan.add_repair_faults();
        plan.add_disaster();
        plan.add_forwarding_faults();

        // One plan in five is an upgrade, and 33% of the upgrades start at an unserved level.
        let mut prng = Prng::new(!seed);
        if !prng.percent(20) {
            return plan;
        }
        let old_levels = [FeatureLevel::FIRST, FeatureLevel::THIRD, FeatureLevel::FOURTH];
        let old_level = *prng.pick(&old_levels).expect("there are old levels");
        plan.with_upgrade(if prng.percent(33) { old_level } else { LAST_RELEASE })
    }

    /// Returns this plan for a cluster at `initial_level` that runs the last release, and is
    /// upgraded during the faults.
    pub fn with_upgrade(self, initial_level: FeatureLevel) -> Plan {
        let mut prng = Prng::new(self.seed ^ 0x0f1d);
        let upgrade = plan_steps(&mut prng, initial_level, self.machines, self.last_fault_us());
        Plan { initial_level, upgrade, ..self }
    }

    /// Returns this plan for a cluster that the current version has founded.
    pub fn without_upgrade(self) -> Plan {
        Plan { initial_level: FeatureLevel::NEWEST, upgrade: Vec::new(), ..self }
    }

    /// Returns this plan with frequent rounds of pipelines and little other work. Its only faults
    /// are `faults`, which hit leaders, with `interval_us` before and after each of them.
    pub fn focused_on_pipelines(self, faults: &[Fault], interval_us: u64) -> Plan {
        // The last fault has no effect. It only makes the run last for one more interval.
        let faults = faults.iter().copied().chain([Fault::ClockDrift(0)]);
        let mut prng = Prng::new(self.seed ^ 0xf0c5);
        let mut planned = Vec::new();
        for (number, fault) in (1..).zip(faults) {
            let at_us = number * interval_us;
            planned.push(PlannedFault {
                at_us,
                fault,
                role: Role::Leader,
                choice: prng.next_u64(),
            });
        }

        Plan {
            operations: 100,
            workers: 0,
            round_pause_us: 800_000,
            stalls_coordinators: false,
            flushes: false,
            renames: false,
            documents: false,
            handover_fault_percent: 0,
            disaster: None,
            faults: planned,
            ..self.without_upgrade()
        }
    }

    /// Gives the cluster `members` initial members. If that is `None`, 10% of the plans get five or
    /// six members, and the others stay small, because large clusters take longer to simulate.
    fn choose_members(&mut self, members: Option<u8>) {
        let mut prng = Prng::new(self.seed ^ 0x512e);
        let members = match members {
            Some(members) => members,
            None if prng.percent(10) => 5 + u8::from(prng.percent(50)),
            None => return,
        };

        self.initial_members = members;
        self.machines = members + 2;
        self.partitions = SIZED_PARTITIONS;
    }

    /// Adds two periods in which connections break, and one in which a node's requests are slow.
    fn add_forwarding_faults(&mut self) {
        if self.faults.is_empty() {
            return;
        }

        let mut prng = Prng::new(self.seed ^ 0xf02d);
        let last_us = self.last_fault_us();
        for kind in [Fault::BreakConnections, Fault::BreakConnections, Fault::SlowRequests] {
            let fault = kind(u16::try_from(prng.range(200, 2_000)).unwrap_or(200));
            let at_us = prng.range(FIRST_FAULT_US, last_us);
            let role = Role::random(&mut prng);
            self.faults.push(PlannedFault { at_us, fault, role, choice: prng.next_u64() });
        }
        self.faults.sort_by_key(|planned| planned.at_us);
    }

    /// Spreads large clock jumps among the other faults, in half of the plans that use TTLs and
    /// leases.
    fn add_far_jumps(&mut self) {
        // Use a separate generator, so that these faults do not change the other faults of a
        // recorded seed.
        let mut prng = Prng::new(self.seed ^ 0xc10c);
        if self.clock_error_ms == 0 || self.faults.is_empty() || prng.percent(50) {
            return;
        }

        let step_us = (self.last_fault_us() - FIRST_FAULT_US) / (FAR_JUMPS + 1);
        for number in 1..=FAR_JUMPS {
            let at_us = FIRST_FAULT_US + number * step_us;
            let fault = Fault::far_jump(&mut prng);
            let choice = prng.next_u64();
            self.faults.push(PlannedFault { at_us, fault, role: Role::Leader, choice });
        }
        self.faults.sort_by_key(|planned| planned.at_us);
    }

    /// In half of the plans, adds faults that could mislead a node into discarding its data. These
    /// are read errors that persist across a restart, and corruption that occurs while another node
    /// is paused and lagging.
    fn add_repair_faults(&mut self) {
        let mut prng = Prng::new(self.seed ^ 0xd15c);
        if self.faults.is_empty() || prng.percent(50) {
            return;
        }

        let last_us = self.last_fault_us();
        for (first, second) in
            [(Fault::ReadErrors(4_000), Fault::Kill), (Fault::Pause(4_000), Fault::BitRot)]
        {
            let at_us = prng.range(FIRST_FAULT_US, last_us);
            let role = Role::random(&mut prng);
            let choice = prng.next_u64();
            self.faults.push(PlannedFault { at_us, fault: first, role, choice });

            // The restart targets the same machine, while the corruption targets a different one.
            let choice = choice.wrapping_add((second == Fault::BitRot).into());
            self.faults.push(PlannedFault { at_us: at_us + 500_000, fault: second, role, choice });
        }
        self.faults.sort_by_key(|planned| planned.at_us);
    }

    /// Adds cloned nodes and a rollback to 25% of the plans, and a forced recovery to another 25%.
    fn add_disaster(&mut self) {
        let mut prng = Prng::new(self.seed ^ 0xd15a);
        if self.faults.is_empty() || prng.percent(50) {
            return;
        }
        if prng.percent(50) {
            self.disaster = Some(Disaster::QuorumLoss);
            return;
        }

        self.disaster = Some(Disaster::Rollback);
        let last_us = self.last_fault_us();
        for _ in 0..2 {
            let at_us = prng.range(FIRST_FAULT_US, last_us);
            let role = Role::random(&mut prng);
            let choice = prng.next_u64();
            self.faults.push(PlannedFault { at_us, fault: Fault::Clone, role, choice });
        }
        self.faults.sort_by_key(|planned| planned.at_us);
    }

    /// Returns whether the plan makes a wall clock jump far ahead.
    pub fn has_far_jumps(&self) -> bool {
        self.faults.iter().any(|planned| planned.fault.is_far_jump())
    }

    /// Returns the maximum error of the time that a node uses, or `None` if the error is unbounded.
    ///
    /// A node whose clock is far ahead takes the time from its peers' reports, which lag by the
    /// packet delay.
    pub fn clock_error_us(&self) -> Option<u64> {
        let delay_us = if self.has_far_jumps() { self.packet_delay_max_us() } else { 0 };
        (self.clock_error_ms > 0).then_some(self.clock_error_ms * 1_000 + delay_us)
    }

    /// Returns the maximum delay of a packet, which may be queued behind another packet that is
    /// waiting for a log sync.
    fn packet_delay_max_us(&self) -> u64 {
        let mut delay_us = 0;
        let mut sync_us = self.sync_us;
        for planned in &self.faults {
            match planned.fault {
                Fault::Delay(_) => delay_us = DELAY_US,
                Fault::SlowDisk(ms) => sync_us = sync_us.max(u64::from(ms) * 1_000),
                _ => {}
            }
        }
        LATENCY_US.1 + delay_us + sync_us
    }

    /// Returns the time at which the last fault is injected.
    pub fn last_fault_us(&self) -> u64 {
        self.faults.last().map_or(0, |planned| planned.at_us)
    }

    /// Returns the cluster's key families. In half of the plans whose initial level has them, one
    /// family matches some of the keys that transactions use.
    pub fn key_families(&self) -> KeyFamilies {
        if self.seed.is_multiple_of(2) || self.initial_level < FeatureLevel::FIFTH {
            return KeyFamilies::default();
        }
        KeyFamilies::new(&["list*a"]).expect("the pattern is valid")
    }

    /// Returns the partitioner that the cluster uses to assign keys to partitions.
    pub fn partitioner(&self) -> Partitioner {
        Partitioner::new(self.partitions).with_families(self.key_families())
    }

    /// Returns the level at which the cluster is founded. Versions before level 6 founded every
    /// cluster at level 1, and raised it to the initial level while it was forming.
    pub fn founding_level(&self) -> FeatureLevel {
        if self.initial_level < FeatureLevel::SIXTH {
            FeatureLevel::FIRST
        } else {
            self.initial_level
        }
    }

    /// Returns the cluster's initial state.
    pub fn genesis(&self) -> Genesis {
        let members = (0..self.initial_members).map(|machine| {
            let name = MachineId(machine).node_name();
            GenesisMember {
                node_id: NodeId(u64::from(machine) + 1),
                peer_address: format!("{name}:6383"),
                client_address: format!("{name}:6384"),
                name,
                zone: String::new(),
            }
        });
        Genesis {
            cluster_id: ClusterId(u128::from(self.seed) + 1),
            partitions: self.partitions,
            replication_factor: self.replication_factor,
            members: members.collect(),
        }
    }

    /// Returns the size limits for each node's log.
    pub fn log_size(&self) -> LogSize {
        let segment_bytes = self.log_segment_bytes;
        LogSize { segment_bytes, budget_bytes: 4 * segment_bytes }
    }
}
