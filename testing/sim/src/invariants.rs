//! Cluster-wide invariants that are checked after every event.

use std::collections::{BTreeMap, BTreeSet};

use flin_data::envelope::Envelope;
use flin_data::handover::{Outcome, Ownership};
use flin_replica::Message;
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{GroupId, HandoverId, LogIndex, PartitionId, ReplicaId, Term};
use flin_storage::log::{Entry, EntryKind};

use crate::ids::MachineId;
use crate::network::{Packet, Payload};
use crate::panics;
use crate::upgrade;

/// The checker for invariants that no single node can verify. It tracks the replicas, leaders and
/// committed entries of all nodes.
#[derive(Default)]
pub struct Invariants {
    leaders: BTreeMap<(GroupId, Term), ReplicaId>,
    committed: BTreeMap<(GroupId, LogIndex), (Term, u32)>,
    /// The disk that holds each replica. A replica must never exist on two disks.
    replica_disks: BTreeMap<(GroupId, ReplicaId), u64>,
    /// The log entry that contains each section of a partition.
    sections: BTreeMap<(PartitionId, LogIndex), (GroupId, LogIndex)>,
    /// For each handover, whether its target took over the partitions.
    outcomes: BTreeMap<HandoverId, bool>,
    /// The partitions that each machine's replicas owned at the last check.
    ownership: BTreeMap<MachineId, BTreeMap<GroupId, Ownership>>,
    violations: Vec<String>,
    /// The run's statistics.
    pub counts: Counts,
}

/// The statistics of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The number of leaders that were elected.
    pub elections: u64,
    /// The number of distinct committed entries.
    pub entries: u64,
    /// The number of handovers whose target took over the partitions.
    pub handovers: u64,
    /// The number of handovers that were cancelled.
    pub handovers_called_off: u64,
    /// The number of installed snapshots.
    pub snapshots: u64,
    /// The number of interrupted snapshot transfers.
    pub snapshots_interrupted: u64,
    /// The number of snapshot transfers that the leader cancelled, usually because its term had
    /// ended.
    pub snapshots_cancelled: u64,
    /// The number of snapshots that the receiver rejected.
    pub snapshots_refused: u64,
    /// The number of node starts.
    pub starts: u64,
    /// The number of corrupted disks that a node rejected.
    pub refused_disks: u64,
    /// The number of corrupted disks that their node wiped.
    pub repairs: u64,
    /// The number of disks that were rolled back.
    pub rollbacks: u64,
    /// The number of forced recoveries.
    pub recoveries: u64,
    /// The number of clusters that reached the oldest served level while faults were injected.
    pub automatic_raises: u64,
    /// The number of machines that went back to the last release.
    pub downgrades: u64,
    /// The number of upgrades that were finalized while faults were injected.
    pub finalizations: u64,
    /// The number of Raft messages sent.
    pub messages: u64,
    /// The number of acknowledged transactions with more than one operation.
    pub transactions: u64,
    /// The number of acknowledged Lua scripts.
    pub scripts: u64,
    /// The number of request batches that were forwarded from one node to another.
    pub forwarded: u64,
    /// The number of forwarded requests that arrived after their connection had broken.
    pub late_requests: u64,
    /// The number of rounds of the pipeline workload.
    pub pipeline_rounds: u64,
    /// The number of these rounds that the checker could not decide within its budget.
    pub undecided_rounds: u64,
    /// The number of pipelines that were found to fit one Redis server.
    pub ordered_pipelines: u64,
    /// The number of these pipelines that had writes behind an error that closed the connection.
    pub stopped_pipelines: u64,
    /// The number of pipelines whose node had to know every outcome.
    pub promised_pipelines: u64,
    /// The number of these pipelines that were in flight when a leader failed, and got no error.
    pub failover_pipelines: u64,
    /// The number of acknowledged `FLUSHDB` commands.
    pub flushes: u64,
    /// The number of acknowledged paged renames.
    pub renames: u64,
    /// The number of messages delivered from queues.
    pub queue_messages: u64,
    /// The number of jobs delivered from the job queue.
    pub jobs: u64,
    /// The number of jobs that a schedule pushed.
    pub ticks: u64,
    /// The number of stream entries delivered.
    pub stream_entries: u64,
    /// The number of topic entries delivered.
    pub topic_entries: u64,
    /// The number of members popped from the sorted set.
    pub sorted_set_members: u64,
    /// The number of appends to JSON documents that were read.
    pub document_appends: u64,
    /// The number of hash fields that expired or were removed.
    pub ended_fields: u64,
    /// The number of blocking pops that returned a value.
    pub blocking_pops: u64,
    /// The number of blocking pops whose value was pushed while they were waiting.
    pub woken_pops: u64,
    /// The number of objects whose history the checker could not decide within its step budget.
    pub undecided: u64,
}

impl Counts {
    /// Returns every counter along with its name.
    pub fn named(&self) -> impl Iterator<Item = (&'static str, u64)> + use<> {
        [
            ("elections", self.elections),
            ("entries", self.entries),
            ("hand-overs", self.handovers),
            ("hand-overs called off", self.handovers_called_off),
            ("snapshots", self.snapshots),
            ("snapshots interrupted", self.snapshots_interrupted),
            ("snapshots cancelled", self.snapshots_cancelled),
            ("snapshots refused", self.snapshots_refused),
            ("starts", self.starts),
            ("disks refused", self.refused_disks),
            ("repairs", self.repairs),
            ("rollbacks", self.rollbacks),
            ("forced recoveries", self.recoveries),
            ("automatic raises under faults", self.automatic_raises),
            ("downgrades", self.downgrades),
            ("finalizations under faults", self.finalizations),
            ("raft messages", self.messages),
            ("transactions", self.transactions),
            ("scripts", self.scripts),
            ("forwarded pipelines", self.forwarded),
            ("late requests", self.late_requests),
            ("pipeline rounds", self.pipeline_rounds),
            ("undecided rounds", self.undecided_rounds),
            ("ordered pipelines", self.ordered_pipelines),
            ("stopped pipelines", self.stopped_pipelines),
            ("promised pipelines", self.promised_pipelines),
            ("failover pipelines", self.failover_pipelines),
            ("flushes", self.flushes),
            ("renames", self.renames),
            ("queue messages", self.queue_messages),
            ("jobs", self.jobs),
            ("schedule ticks", self.ticks),
            ("stream entries", self.stream_entries),
            ("topic entries", self.topic_entries),
            ("sorted set members", self.sorted_set_members),
            ("document appends", self.document_appends),
            ("ended hash fields", self.ended_fields),
            ("blocking pops", self.blocking_pops),
            ("woken pops", self.woken_pops),
            ("undecided histories", self.undecided),
        ]
        .into_iter()
    }

    /// Returns the total number of messages, entries, members and values that consumers have
    /// received.
    pub fn deliveries(&self) -> u64 {
        let entries = self.stream_entries + self.topic_entries;
        self.queue_messages + self.jobs + entries + self.sorted_set_members + self.blocking_pops
    }

    /// Adds the counters of another run.
    pub fn add(&mut self, other: &Counts) {
        self.elections += other.elections;
        self.entries += other.entries;
        self.handovers += other.handovers;
        self.handovers_called_off += other.handovers_called_off;
        self.snapshots += other.snapshots;
        self.snapshots_interrupted += other.snapshots_interrupted;
        self.snapshots_cancelled += other.snapshots_cancelled;
        self.snapshots_refused += other.snapshots_refused;
        self.starts += other.starts;
        self.refused_disks += other.refused_disks;
        self.repairs += other.repairs;
        self.rollbacks += other.rollbacks;
        self.recoveries += other.recoveries;
        self.automatic_raises += other.automatic_raises;
        self.downgrades += other.downgrades;
        self.finalizations += other.finalizations;
        self.messages += other.messages;
        self.transactions += other.transactions;
        self.scripts += other.scripts;
        self.forwarded += other.forwarded;
        self.late_requests += other.late_requests;
        self.pipeline_rounds += other.pipeline_rounds;
        self.undecided_rounds += other.undecided_rounds;
        self.ordered_pipelines += other.ordered_pipelines;
        self.stopped_pipelines += other.stopped_pipelines;
        self.promised_pipelines += other.promised_pipelines;
        self.failover_pipelines += other.failover_pipelines;
        self.flushes += other.flushes;
        self.renames += other.renames;
        self.queue_messages += other.queue_messages;
        self.jobs += other.jobs;
        self.ticks += other.ticks;
        self.stream_entries += other.stream_entries;
        self.topic_entries += other.topic_entries;
        self.sorted_set_members += other.sorted_set_members;
        self.document_appends += other.document_appends;
        self.ended_fields += other.ended_fields;
        self.blocking_pops += other.blocking_pops;
        self.woken_pops += other.woken_pops;
        self.undecided += other.undecided;
    }
}

impl Invariants {
    /// Returns whether any violation was found.
    pub fn is_violated(&self) -> bool {
        !self.violations.is_empty()
    }

    /// Returns the violations that were found.
    pub fn violations(&self) -> &[String] {
        &self.violations
    }

    /// Records a violation, unless it follows a panic and may therefore only be a consequence.
    pub fn report_violation(&mut self, violation: String) {
        if !panics::has_occurred() {
            self.violations.push(violation);
        }
    }

    /// Forgets the committed entries, because a forced recovery may reuse their indexes.
    pub(crate) fn forget_entries(&mut self) {
        self.committed.clear();
        self.sections.clear();
    }

    /// Checks that every Raft message in an outgoing packet comes from a replica that exists.
    pub fn check_packet(&mut self, packet: &Packet) {
        if let Payload::Raft(messages) = &packet.payload {
            self.counts.messages += messages.len() as u64;
            for message in messages {
                self.check_message(message);
            }
        }
    }

    fn check_message(&mut self, message: &Message) {
        if !self.replica_disks.contains_key(&(message.group, message.from)) {
            let violation = format!(
                "a message from replica {} of group {}, which does not exist",
                message.from, message.group
            );
            self.report_violation(violation);
        }
    }

    /// Checks that a replica exists on only one disk.
    pub fn check_replica(
        &mut self,
        machine_id: MachineId,
        disk_id: u64,
        group: GroupId,
        replica: ReplicaId,
    ) {
        let first = *self.replica_disks.entry((group, replica)).or_insert(disk_id);
        if first != disk_id {
            let violation = format!(
                "replica {replica} of group {group} is on machine {}, and was on another disk \
                 before",
                machine_id.0
            );
            self.report_violation(violation);
        }
    }

    /// Checks that a Raft group has at most one leader per term.
    pub fn check_leader(&mut self, group: GroupId, term: Term, replica: ReplicaId) {
        match self.leaders.insert((group, term), replica) {
            None => self.counts.elections += 1,
            Some(known) if known == replica => {}
            Some(known) => {
                let violation =
                    format!("group {group} has two leaders in term {term}: {known}, {replica}");
                self.report_violation(violation);
            }
        }
    }

    /// Checks that a committed entry needs no level above `format`, the level that the machine's
    /// disk is marked with. Every version that accepts the disk must be able to read the entry.
    ///
    /// The meta group accepts the changes of level 2 at level 1 too, such as a node's join.
    pub(crate) fn check_readable(
        &mut self,
        machine_id: MachineId,
        format: FeatureLevel,
        group: GroupId,
        entry: &Entry,
    ) {
        let needed = upgrade::required_feature_level(group, entry);
        let allowed = if group == GroupId::META { format.max(FeatureLevel(2)) } else { format };
        if needed > allowed {
            let violation = format!(
                "machine {} has a disk of feature level {format} and got an entry of level \
                 {needed}: index {} of group {group}",
                machine_id.0, entry.index
            );
            self.report_violation(violation);
        }
    }

    /// Checks that each partition has only one owner, both on this machine and according to the
    /// handover outcomes that all replicas have seen. Returns whether one of the machine's replicas
    /// has applied a handover step since the last call.
    pub(crate) fn check_ownership(
        &mut self,
        machine_id: MachineId,
        groups: BTreeMap<GroupId, Ownership>,
    ) -> bool {
        let before = self.ownership.entry(machine_id).or_default();
        if *before == groups {
            return false;
        }

        let has_stepped = groups
            .iter()
            .any(|(group, now)| before.get(group).is_some_and(|previous| previous != now));
        before.clone_from(&groups);

        // No two Raft groups on this machine may serve the same partition.
        let mut served = BTreeSet::new();
        if let Some(twice) =
            groups.values().flat_map(|owned| &owned.partitions).find(|id| !served.insert(**id))
        {
            self.report_violation(format!(
                "two groups serve partition {twice} on machine {}",
                machine_id.0
            ));
        }

        // All replicas must agree on the outcome of each handover.
        let outcomes = groups.values().flat_map(|owned| [owned.resolved, owned.decided]);
        for Outcome { id, is_taken } in outcomes.filter(|outcome| outcome.id.0 > 0) {
            match self.outcomes.insert(id, is_taken) {
                None if is_taken => self.counts.handovers += 1,
                None => self.counts.handovers_called_off += 1,
                Some(known) if known == is_taken => {}
                Some(_) => {
                    self.report_violation(format!("handover {id} is both taken and called off"))
                }
            }
        }
        has_stepped
    }

    /// Checks that each section of a partition appears in only one entry of one Raft group.
    fn check_sections(&mut self, group: GroupId, entry: &Entry) {
        let Ok(envelope) = Envelope::decode(entry.data.clone()) else { return };
        for section in envelope.sections {
            let partition = section.partition;
            let index = section.index;
            if let Some((other, _)) = self.sections.insert((partition, index), (group, entry.index))
            {
                self.report_violation(format!(
                    "groups {other} and {group} have both written \
                    section {index} of partition {partition}"
                ));
            }
        }
    }

    /// Checks that all replicas commit the same entry at an index.
    pub fn check_committed(&mut self, (group, entry): (GroupId, Entry)) {
        if entry.kind == EntryKind::Command && !self.committed.contains_key(&(group, entry.index)) {
            self.check_sections(group, &entry);
        }

        let found = (entry.term, crc32fast::hash(&entry.data));
        let known = self.committed.entry((group, entry.index)).or_insert_with(|| {
            self.counts.entries += 1;
            found
        });
        if *known != found {
            let violation = format!(
                "group {group} committed different entries at index {}, of terms {} and {}",
                entry.index, known.0, found.0
            );
            self.report_violation(violation);
        }
    }
}
