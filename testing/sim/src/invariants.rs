//! Invariants over all nodes, checked after every event.

use std::collections::{BTreeMap, BTreeSet};

use flin_data::envelope::Envelope;
use flin_data::handover::{Outcome, Ownership};
use flin_replica::Message;
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{GroupId, HandoverId, LogIndex, PartitionId, ReplicaId, Term};
use flin_storage::log::{Entry, EntryKind};

use crate::ids::MachineId;
use crate::network::{Packet, Payload};
use crate::older_version;

/// Checks what no single node can check: it knows the replicas, leaders and committed entries of
/// all of them.
#[derive(Default)]
pub struct Invariants {
    leaders: BTreeMap<(GroupId, Term), ReplicaId>,
    committed: BTreeMap<(GroupId, LogIndex), (Term, u32)>,
    /// The disk of each replica: a replica never exists on two disks.
    replica_disks: BTreeMap<(GroupId, ReplicaId), u64>,
    /// The entry that has each section of a partition.
    sections: BTreeMap<(PartitionId, LogIndex), (GroupId, LogIndex)>,
    /// Whether the target of each hand-over has taken the partitions.
    outcomes: BTreeMap<HandoverId, bool>,
    /// What the replicas of each machine owned when they were last checked.
    ownership: BTreeMap<MachineId, BTreeMap<GroupId, Ownership>>,
    violations: Vec<String>,
    /// The totals of the run.
    pub counts: Counts,
}

/// The totals of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Elected leaders.
    pub elections: u64,
    /// Committed entries, each counted once.
    pub entries: u64,
    /// Hand-overs whose target has taken the partitions.
    pub handovers: u64,
    /// Hand-overs that were called off.
    pub handovers_called_off: u64,
    /// Installed snapshots.
    pub snapshots: u64,
    /// Interrupted snapshot transfers.
    pub snapshots_interrupted: u64,
    /// Transfers that their leader has cancelled, mostly because its term had ended.
    pub snapshots_cancelled: u64,
    /// Snapshots that the receiver refused.
    pub snapshots_refused: u64,
    /// Starts of nodes.
    pub starts: u64,
    /// Damaged disks that a node refused.
    pub refused_disks: u64,
    /// Damaged disks that their node has emptied.
    pub repairs: u64,
    /// Disks that were rolled back.
    pub rollbacks: u64,
    /// Forced recoveries.
    pub recoveries: u64,
    /// Sent raft messages.
    pub messages: u64,
    /// Acknowledged transactions of several operations.
    pub transactions: u64,
    /// Acknowledged Lua scripts.
    pub scripts: u64,
    /// Parts of pipelines that a node has got from another one.
    pub forwarded: u64,
    /// Pipelines over two partitions of one group whose order was checked.
    pub ordered_pipelines: u64,
    /// Acknowledged flushes.
    pub flushes: u64,
    /// Acknowledged renames in pages.
    pub renames: u64,
    /// Deliveries of messages from queues.
    pub queue_messages: u64,
    /// Delivered entries of the stream.
    pub stream_entries: u64,
    /// Delivered entries of the topic.
    pub topic_entries: u64,
    /// Popped members of the sorted set.
    pub sorted_set_members: u64,
    /// Fields of hashes that expired or were removed.
    pub ended_fields: u64,
    /// Blocking pops that returned a value.
    pub blocking_pops: u64,
    /// Those of them whose value was pushed while they waited.
    pub woken_pops: u64,
    /// Objects whose history the checker could not decide within its steps.
    pub undecided: u64,
}

impl Counts {
    /// Every total with its name.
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
            ("raft messages", self.messages),
            ("transactions", self.transactions),
            ("scripts", self.scripts),
            ("forwarded pipelines", self.forwarded),
            ("ordered pipelines", self.ordered_pipelines),
            ("flushes", self.flushes),
            ("renames", self.renames),
            ("queue messages", self.queue_messages),
            ("stream entries", self.stream_entries),
            ("topic entries", self.topic_entries),
            ("sorted set members", self.sorted_set_members),
            ("ended hash fields", self.ended_fields),
            ("blocking pops", self.blocking_pops),
            ("woken pops", self.woken_pops),
            ("undecided histories", self.undecided),
        ]
        .into_iter()
    }

    /// The messages, entries, members and values that consumers have received.
    pub fn deliveries(&self) -> u64 {
        let entries = self.stream_entries + self.topic_entries;
        self.queue_messages + entries + self.sorted_set_members + self.blocking_pops
    }

    /// Adds the totals of another run.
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
        self.messages += other.messages;
        self.transactions += other.transactions;
        self.scripts += other.scripts;
        self.forwarded += other.forwarded;
        self.ordered_pipelines += other.ordered_pipelines;
        self.flushes += other.flushes;
        self.renames += other.renames;
        self.queue_messages += other.queue_messages;
        self.stream_entries += other.stream_entries;
        self.topic_entries += other.topic_entries;
        self.sorted_set_members += other.sorted_set_members;
        self.ended_fields += other.ended_fields;
        self.blocking_pops += other.blocking_pops;
        self.woken_pops += other.woken_pops;
        self.undecided += other.undecided;
    }
}

impl Invariants {
    /// Whether any violation was found.
    pub fn is_violated(&self) -> bool {
        !self.violations.is_empty()
    }

    /// The violations that were found.
    pub fn violations(&self) -> &[String] {
        &self.violations
    }

    /// Adds a violation.
    pub fn report_violation(&mut self, violation: String) {
        self.violations.push(violation);
    }

    /// Forgets the committed entries, because a forced recovery may use their indexes again.
    pub(crate) fn forget_entries(&mut self) {
        self.committed.clear();
        self.sections.clear();
    }

    /// Checks a packet that is sent: every raft message comes from a replica that exists.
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

    /// Checks that a replica exists on one disk only.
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

    /// Checks that a group has one leader per term.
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

    /// Checks that a node of an earlier version, which knows levels up to `known`, can read a
    /// committed entry.
    pub(crate) fn check_readable(
        &mut self,
        machine_id: MachineId,
        known: FeatureLevel,
        group: GroupId,
        entry: &Entry,
    ) {
        let needed = older_version::level_of_entry(group, entry);
        if needed > known {
            let violation = format!(
                "machine {} knows feature level {known} and got an entry of level {needed}: index \
                 {} of group {group}",
                machine_id.0, entry.index
            );
            self.report_violation(violation);
        }
    }

    /// Checks that each partition has one owner: on this machine, and by the outcomes that all
    /// replicas have seen. Returns whether a replica of the machine has applied a step since the
    /// last call.
    pub(crate) fn check_ownership(
        &mut self,
        machine_id: MachineId,
        groups: BTreeMap<GroupId, Ownership>,
    ) -> bool {
        let before = self.ownership.entry(machine_id).or_default();
        if *before == groups {
            return false;
        }
        let has_stepped =
            groups.iter().any(|(group, now)| before.get(group).is_some_and(|it| it != now));
        before.clone_from(&groups);
        let mut served = BTreeSet::new();
        if let Some(twice) =
            groups.values().flat_map(|it| &it.partitions).find(|it| !served.insert(**it))
        {
            self.report_violation(format!(
                "two groups serve partition {twice} on machine {}",
                machine_id.0
            ));
        }
        let outcomes = groups.values().flat_map(|it| [it.resolved, it.decided]);
        for Outcome { id, is_taken } in outcomes.filter(|outcome| outcome.id.0 > 0) {
            match self.outcomes.insert(id, is_taken) {
                None if is_taken => self.counts.handovers += 1,
                None => self.counts.handovers_called_off += 1,
                Some(known) if known == is_taken => {}
                Some(_) => {
                    self.report_violation(format!("hand-over {id} is both taken and called off"))
                }
            }
        }
        has_stepped
    }

    /// Checks that one entry of one group has each section of a partition.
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
