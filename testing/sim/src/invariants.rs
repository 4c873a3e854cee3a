//! Invariants over all nodes, checked after every event.

use std::collections::BTreeMap;

use flin_replica::Message;
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{GroupId, LogIndex, ReplicaId, Term};
use flin_storage::log::Entry;

use crate::ids::MachineId;
use crate::network::{Packet, Payload};
use crate::older_version;

/// Checks what no single node can check: it knows the replicas, leaders and committed entries of all of them.
#[derive(Default)]
pub struct Invariants {
    leaders: BTreeMap<(GroupId, Term), ReplicaId>,
    committed: BTreeMap<(GroupId, LogIndex), (Term, u32)>,
    /// The disk of each replica: a replica never exists on two disks.
    replica_disks: BTreeMap<(GroupId, ReplicaId), u64>,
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
    /// Installed snapshots.
    pub snapshots: u64,
    /// Interrupted snapshot transfers.
    pub snapshots_interrupted: u64,
    /// Snapshots that the receiver refused.
    pub snapshots_refused: u64,
    /// Starts of nodes.
    pub starts: u64,
    /// Damaged disks that a node refused.
    pub refused_disks: u64,
    /// Sent raft messages.
    pub messages: u64,
    /// Acknowledged transactions of several operations.
    pub transactions: u64,
    /// Acknowledged Lua scripts.
    pub scripts: u64,
    /// Pipelines of transactions that a node has got from another one.
    pub forwarded: u64,
    /// Acknowledged flushes.
    pub flushes: u64,
    /// Objects whose history the checker could not decide within its steps.
    pub undecided: u64,
}

impl Counts {
    /// Every total with its name.
    pub fn named(&self) -> impl Iterator<Item = (&'static str, u64)> + use<> {
        [
            ("elections", self.elections),
            ("entries", self.entries),
            ("snapshots", self.snapshots),
            ("snapshots interrupted", self.snapshots_interrupted),
            ("snapshots refused", self.snapshots_refused),
            ("starts", self.starts),
            ("disks refused", self.refused_disks),
            ("raft messages", self.messages),
            ("transactions", self.transactions),
            ("scripts", self.scripts),
            ("forwarded pipelines", self.forwarded),
            ("flushes", self.flushes),
            ("undecided histories", self.undecided),
        ]
        .into_iter()
    }

    /// Adds the totals of another run.
    pub fn add(&mut self, other: &Counts) {
        self.elections += other.elections;
        self.entries += other.entries;
        self.snapshots += other.snapshots;
        self.snapshots_interrupted += other.snapshots_interrupted;
        self.snapshots_refused += other.snapshots_refused;
        self.starts += other.starts;
        self.refused_disks += other.refused_disks;
        self.messages += other.messages;
        self.transactions += other.transactions;
        self.scripts += other.scripts;
        self.forwarded += other.forwarded;
        self.flushes += other.flushes;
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
                "replica {replica} of group {group} is on machine {}, and was on another disk before",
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

    /// Checks that a node of an earlier version, which knows levels up to `known`, can read a committed entry.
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
                "machine {} knows feature level {known} and got an entry of level {needed}: index {} of \
                 group {group}",
                machine_id.0, entry.index
            );
            self.report_violation(violation);
        }
    }

    /// Checks that all replicas commit the same entry at an index.
    pub fn check_committed(&mut self, (group, entry): (GroupId, Entry)) {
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
