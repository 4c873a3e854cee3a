//! Checks the safety properties of raft while a random schedule runs: one leader per term, and
//! equal logs and states.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use flin_replica::RoleChange;
use flin_storage::ids::{LogIndex, ReplicaId, Term};
use flin_storage::log::{Entry, EntryKind, INITIAL_INDEX, Log};
use flin_storage::membership::Configuration;

use crate::cluster::{Cluster, GROUP, State};
use crate::memory_log::MemoryLog;

/// A committed entry, as the first replica that applied it saw it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    pub term: Term,
    pub kind: EntryKind,
    pub data: Bytes,
    /// The configuration after this entry.
    pub configuration: Configuration,
}

struct Write {
    by: ReplicaId,
    data: Bytes,
    /// The greatest index that was applied anywhere when it was proposed. It must get a greater
    /// one.
    floor: LogIndex,
}

pub struct SafetyChecker {
    pub leaders: BTreeMap<Term, ReplicaId>,
    pub committed: BTreeMap<LogIndex, Committed>,
    /// The greatest index that was applied anywhere, and so may have been acknowledged to a client.
    pub floor: LogIndex,
    writes: BTreeMap<(LogIndex, Term), Write>,
}

impl Default for SafetyChecker {
    fn default() -> Self {
        SafetyChecker {
            leaders: BTreeMap::new(),
            committed: BTreeMap::new(),
            floor: INITIAL_INDEX,
            writes: BTreeMap::new(),
        }
    }
}

impl SafetyChecker {
    pub fn led(&mut self, id: ReplicaId, change: RoleChange) {
        let leader = *self.leaders.entry(change.term).or_insert(id);
        assert_eq!(leader, id, "two leaders in term {}", change.term);
    }

    pub fn proposed(&mut self, by: ReplicaId, index: LogIndex, term: Term, data: Bytes) {
        let write = Write { by, data, floor: self.floor };
        let known = self.writes.insert((index, term), write);
        assert!(known.is_none(), "{index} of term {term} is proposed twice");
    }

    /// A crashed replica has persisted no term after `term`. A single voter that had not persisted
    /// its own vote may so lead twice in one term; no other replica has heard of the first time.
    pub fn crashed(&mut self, id: ReplicaId, term: Term) {
        self.writes.retain(|(_, of), write| write.by != id || *of <= term);
    }

    /// Records an applied entry; returns whether it is one of the recorded proposals.
    pub fn applied(&mut self, id: ReplicaId, entry: Entry, configuration: Configuration) -> bool {
        let Entry { index, term, kind, data } = entry;
        let seen = Committed { term, kind, data: data.clone(), configuration };
        let first = self.committed.entry(index).or_insert_with(|| seen.clone());
        assert_eq!(*first, seen, "{id} applied another entry at {index}");
        self.floor = self.floor.max(index);
        let Some(write) = self.writes.remove(&(index, term)) else { return false };
        assert_eq!(write.data, data, "{index} of term {term} is not what was proposed");
        assert!(write.floor < index, "{index} was proposed after {} was seen", write.floor);
        true
    }

    /// The index at which a command is committed.
    pub fn index_of(&self, data: &Bytes) -> Option<LogIndex> {
        self.committed.iter().find(|(_, entry)| entry.data == *data).map(|(index, _)| *index)
    }

    /// Checks that the state has every committed command once and in order, and the configuration
    /// of its index.
    pub fn check_state(&self, id: ReplicaId, state: &State) {
        let so_far = || self.committed.range(..=state.index);
        let is_write =
            |entry: &Committed| entry.kind == EntryKind::Command && !entry.data.is_empty();
        let expected: Vec<_> = so_far()
            .filter(|(_, entry)| is_write(entry))
            .map(|(index, entry)| (*index, entry.data.clone()))
            .collect();
        assert_eq!(state.commands, expected, "the state of {id}");
        if let Some((_, last)) = so_far().next_back() {
            assert_eq!(state.configuration, last.configuration, "the configuration of {id}");
        }
    }
}

/// Checks that logs with the same entry have the same entries before it (log matching), and that no
/// log could forget two committed configuration changes.
pub fn check_logs(cluster: &Cluster) {
    let logs: Vec<BTreeMap<LogIndex, Entry>> =
        cluster.members.values().map(|member| entries(&member.log)).collect();
    for (position, one) in logs.iter().enumerate() {
        for other in &logs[position + 1..] {
            let shared: BTreeSet<_> =
                one.keys().filter(|index| other.contains_key(index)).collect();
            let mut matched = false;
            for index in shared.into_iter().rev() {
                let mine = &one[index];
                let theirs = &other[index];
                matched |= mine.term == theirs.term;
                assert!(!matched || mine == theirs, "logs differ at {index} before a match");
            }
        }
    }
    // A change is written together with the commit index of those before it.
    for member in cluster.members.values() {
        let known = member.log.durable_commit(GROUP).max(member.durable.index);
        let open = member.log.durable_changes(GROUP).into_iter().filter(|index| *index > known);
        assert!(open.count() <= 1, "{} could forget that a change is committed", member.id);
    }
}

fn entries(log: &MemoryLog) -> BTreeMap<LogIndex, Entry> {
    let first = log.first_index(GROUP);
    let last = log.last_index(GROUP);
    if last < first {
        return BTreeMap::new();
    }
    let entries = log.entries(GROUP, first, last.next(), u64::MAX).unwrap();
    entries.into_iter().map(|entry| (entry.index, entry)).collect()
}
