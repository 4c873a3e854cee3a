//! A map-based model of the log to compare the real log against, and a generator of random valid
//! edits.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use flin_engine::log::{LogOptions, SharedLog};
use flin_fakes::MemoryDisk;
use flin_storage::ids::{GroupId, LogIndex, ReplicaId, Term};
use flin_storage::log::{Entry, EntryKind, GroupRecord, HardState, Log, LogEdit, LogError};
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{RngCore as _, SeedableRng as _};

/// Returns options with small segments and a tiny cache, so that almost everything is read from
/// disk.
pub fn small_options() -> LogOptions {
    LogOptions { segment_bytes: 4_096, budget_bytes: 6 * 4_096, cache_bytes: 600, prefill: false }
}

pub fn log_dir() -> PathBuf {
    PathBuf::from("/data/log")
}

pub fn open(disk: &MemoryDisk) -> Result<SharedLog<MemoryDisk>, LogError> {
    SharedLog::open(disk.clone(), Path::new("/data/log"), small_options())
}

pub fn create(group: u16) -> LogEdit {
    LogEdit::Create {
        group: GroupId(group),
        replica: ReplicaId(1),
        index: LogIndex(5),
        term: Term(5),
    }
}

pub fn entry(index: u64, term: u64, data: Vec<u8>) -> Entry {
    Entry {
        index: LogIndex(index),
        term: Term(term),
        kind: EntryKind::Command,
        data: Bytes::from(data),
    }
}

pub fn append(group: u16, entries: Vec<Entry>) -> LogEdit {
    LogEdit::Append { group: GroupId(group), entries }
}

pub fn compact(group: u16, index: u64) -> LogEdit {
    LogEdit::Compact { group: GroupId(group), index: LogIndex(index) }
}

pub fn all_entries(log: &dyn Log, group: u16) -> Result<Vec<Entry>, LogError> {
    let group = GroupId(group);
    log.entries(group, log.first_index(group), log.last_index(group).next(), u64::MAX)
}

/// The expected content of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Model(pub BTreeMap<GroupId, GroupLog>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupLog {
    record: GroupRecord,
    base: LogIndex,
    base_term: Term,
    entries: Vec<Entry>,
    hard_state: HardState,
}

impl GroupLog {
    fn last(&self) -> LogIndex {
        LogIndex(self.base.0 + self.entries.len() as u64)
    }

    fn term(&self, index: LogIndex) -> Term {
        match index.0 - self.base.0 {
            0 => self.base_term,
            after => self.entries[after as usize - 1].term,
        }
    }
}

impl Model {
    /// Builds a model from the content of `log` by reading every entry.
    pub fn of(log: &dyn Log) -> Result<Model, LogError> {
        let mut model = Model::default();
        for (id, record) in log.groups() {
            let base = LogIndex(log.first_index(id).0 - 1);
            let entries = all_entries(log, id.0)?;
            for entry in &entries {
                assert_eq!(log.term(id, entry.index)?, entry.term);
            }
            let base_term = log.term(id, base)?;
            let hard_state = log.hard_state(id);
            model.0.insert(id, GroupLog { record, base, base_term, entries, hard_state });
        }
        Ok(model)
    }

    pub fn apply(&mut self, edits: &[LogEdit]) {
        edits.iter().for_each(|edit| self.apply_one(edit));
    }

    fn apply_one(&mut self, edit: &LogEdit) {
        match edit {
            LogEdit::Create { group, replica, index, term } => {
                let hard_state = HardState { term: *term, vote: ReplicaId(0), commit: *index };
                let created = GroupLog {
                    record: GroupRecord::Hosted(*replica),
                    base: *index,
                    base_term: *term,
                    entries: Vec::new(),
                    hard_state,
                };
                self.0.insert(*group, created);
            }
            LogEdit::Append { group, entries } => {
                let group = self.group(group);
                group.entries.truncate((entries[0].index.0 - group.base.0 - 1) as usize);
                group.entries.extend(entries.iter().cloned());
            }
            LogEdit::HardState { group, state } => self.group(group).hard_state = *state,
            LogEdit::Compact { group, index } => {
                let group = self.group(group);
                if *index > group.base {
                    group.base_term = group.term(*index);
                    group.entries.drain(..(index.0 - group.base.0) as usize);
                    group.base = *index;
                }
            }
            LogEdit::Reset { group, index, term } => {
                let group = self.group(group);
                group.entries.clear();
                group.base = *index;
                group.base_term = *term;
            }
            LogEdit::Remove { group, replica } => {
                let group = self.group(group);
                group.record = GroupRecord::Removed(*replica);
                group.entries.clear();
                group.base = LogIndex(0);
                group.base_term = Term(0);
                group.hard_state = HardState::default();
            }
        }
    }

    fn group(&mut self, id: &GroupId) -> &mut GroupLog {
        self.0.get_mut(id).expect("edits are for groups that exist")
    }
}

/// A generator of random edits, seeded by proptest.
#[derive(Clone, Debug)]
pub struct Random(SplitMix64);

impl Random {
    pub fn new(seed: u64) -> Self {
        Random(SplitMix64::seed_from_u64(seed))
    }

    pub fn next(&mut self) -> u64 {
        self.0.next_u64()
    }

    pub fn below(&mut self, bound: u64) -> u64 {
        self.next() % bound
    }

    /// Generates valid edits for one write and applies them to `model`.
    pub fn edits(&mut self, model: &mut Model) -> Vec<LogEdit> {
        let mut edits = Vec::new();
        for _ in 0..=self.below(3) {
            let id = GroupId(self.below(4) as u16);
            let edit = self.edit(id, model.0.get(&id));
            model.apply(std::slice::from_ref(&edit));
            edits.push(edit);
        }
        edits
    }

    fn edit(&mut self, group: GroupId, present: Option<&GroupLog>) -> LogEdit {
        let replica = match present.map(|present| present.record) {
            None => 0,
            Some(GroupRecord::Removed(replica)) => replica.0,
            Some(GroupRecord::Hosted(_)) => {
                return self.change(group, present.expect("it is hosted"));
            }
        };
        let (index, term) = if self.below(2) == 0 { (5, 5) } else { (0, 0) };
        let replica = ReplicaId(replica + 1);
        LogEdit::Create { group, replica, index: LogIndex(index), term: Term(term) }
    }

    fn change(&mut self, group: GroupId, present: &GroupLog) -> LogEdit {
        let base = present.base;
        let last = present.last();
        let within = |random: &mut Self| LogIndex(base.0 + random.below(last.0 - base.0 + 1));
        match self.below(20) {
            0..12 => {
                // Usually append at the end, but sometimes overwrite the last entries.
                let before = if self.below(4) == 0 { within(self) } else { last };
                let mut term = present.term(before).0.max(1);
                let entries = (1..=1 + self.below(4)).map(|n| {
                    term += u64::from(self.below(4) == 0);
                    let length = [0, 10, 100, 700][self.below(4) as usize];
                    let byte = self.next() as u8;
                    entry(before.0 + n, term, vec![byte; length])
                });
                LogEdit::Append { group, entries: entries.collect() }
            }
            12..15 => {
                let old = present.hard_state;
                let term = Term(old.term.0 + 1 + self.below(2));
                let vote = ReplicaId(self.below(3));
                let commit = within(self);
                LogEdit::HardState { group, state: HardState { term, vote, commit } }
            }
            15..18 => LogEdit::Compact { group, index: within(self) },
            18 => {
                let index = LogIndex(last.0 + self.below(10));
                LogEdit::Reset { group, index, term: present.term(last) }
            }
            _ => {
                let GroupRecord::Hosted(replica) = present.record else { unreachable!() };
                LogEdit::Remove { group, replica }
            }
        }
    }
}
