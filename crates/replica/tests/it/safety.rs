//! Checks Raft's safety properties during a random run: there is at most one leader per term, and
//! the replicas' logs and states match.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use flin_replica::RoleChange;
use flin_storage::ids::{LogIndex, ReplicaId, Term};
use flin_storage::log::{Entry, EntryKind, INITIAL_INDEX, Log};
use flin_storage::membership::Configuration;

use crate::cluster::{Cluster, GROUP, State};
use crate::memory_log::MemoryLog;

/// A committed entry, as seen by the first replica to apply it.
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
    /// The highest index that any replica had applied when the write was proposed. The write must
    /// be assigned a higher index.
    floor: LogIndex,
}

pub struct SafetyChecker {
    pub leaders: BTreeMap<Term, ReplicaId>,
    pub committed: BTreeMap<LogIndex, Committed>,
    /// The highest index that any replica has applied. Entries up to this index may have been
    /// acknowledged to clients.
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
    pub fn check_new_leader(&mut self, id: ReplicaId, change: RoleChange) {
        let leader = *self.leaders.entry(change.term).or_insert(id);
        assert_eq!(leader, id, "two leaders in term {}", change.term);
    }

    pub fn record_proposal(&mut self, by: ReplicaId, index: LogIndex, term: Term, data: Bytes) {
        let write = Write { by, data, floor: self.floor };
        let known = self.writes.insert((index, term), write);
        assert!(known.is_none(), "{index} of term {term} is proposed twice");
    }

    /// Forgets the proposals that a crashed replica made after `term`, its last persisted term. A
    /// sole voter that crashes before persisting its own vote may lead twice in the same term, but
    /// no other replica has heard of its first leadership.
    pub fn crashed(&mut self, id: ReplicaId, term: Term) {
        self.writes.retain(|(_, write_term), write| write.by != id || *write_term <= term);
    }

    /// Records an applied entry, and returns whether it is one of the recorded proposals.
    pub fn applied(&mut self, id: ReplicaId, entry: Entry, configuration: Configuration) -> bool {
        let Entry { index, term, kind, data } = entry;
        let seen = Committed { term, kind, data: data.clone(), configuration };
        let first = self.committed.entry(index).or_insert_with(|| seen.clone());
        assert_eq!(*first, seen, "{id} applied a different entry at {index}");
        self.floor = self.floor.max(index);
        let Some(write) = self.writes.remove(&(index, term)) else { return false };
        assert_eq!(write.data, data, "{index} of term {term} is not what was proposed");
        assert!(write.floor < index, "{index} was proposed after {} was seen", write.floor);
        true
    }

    /// Returns the index at which the command `data` was committed, if any.
    pub fn index_of(&self, data: &Bytes) -> Option<LogIndex> {
        self.committed.iter().find(|(_, entry)| entry.data == *data).map(|(index, _)| *index)
    }

    /// Checks that `state` contains every committed command exactly once and in order, and that its
    /// configuration is the one in effect at its index.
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

/// Checks the log matching property: if two logs contain the same entry, then all earlier entries
/// are identical too. Also checks that a crash could make each replica forget at most one
/// configuration change's commit.
pub fn check_logs(cluster: &Cluster) {
    let logs: Vec<BTreeMap<LogIndex, Entry>> =
        cluster.members.values().map(|member| entries(&member.log)).collect();
    for (position, log) in logs.iter().enumerate() {
        for other_log in &logs[position + 1..] {
            let shared: BTreeSet<_> =
                log.keys().filter(|index| other_log.contains_key(index)).collect();
            let mut matched = false;
            for index in shared.into_iter().rev() {
                let mine = &log[index];
                let theirs = &other_log[index];
                matched |= mine.term == theirs.term;
                assert!(!matched || mine == theirs, "logs differ at {index} before a match");
            }
        }
    }

    // Each configuration change must be persisted together with a commit index that covers the
    // earlier changes.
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
