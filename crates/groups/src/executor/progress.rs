//! Passes applied indexes and new entries from the executors to the worker, without either side
//! waiting for the other.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Mutex;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Acquire, Release};

use bytes::Bytes;
use flin_data::handover::Ownership;
use flin_data::operation::Write;
use flin_storage::ids::{GroupId, LogIndex};
use flin_storage::membership::Configuration;

use crate::raft::flow_control::ApplyBacklog;

/// The progress of every group that has applied entries since the worker last collected it.
pub(crate) struct ExecutorProgress {
    /// The entries that have yet to be applied.
    pub(crate) backlog: ApplyBacklog,
    groups: Mutex<BTreeMap<GroupId, GroupProgress>>,
    /// Whether `groups` may be non-empty. It lets the worker skip the lock when nothing has
    /// changed.
    is_changed: AtomicBool,
    /// The entries that are waiting to be proposed. The list is bounded because each group's
    /// [uncommitted entries](crate::executor) are bounded.
    proposals: Mutex<Vec<Proposal>>,
}

/// An entry that an executor has created.
pub(crate) struct Proposal {
    pub(crate) group: GroupId,
    /// The id of the [`Permit`](crate::executor::task::Permit) under which the entry was created.
    pub(crate) permit: u64,
    pub(crate) index: LogIndex,
    pub(crate) data: Bytes,
    pub(crate) step: TransactionStep,
}

/// The last step of an optimistic transaction in a sequence of writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TransactionStep {
    None,
    /// The prepare step of a transaction with several partitions. It is immediately followed by
    /// `Finish`.
    Prepare,
    Other,
}

impl TransactionStep {
    pub(crate) fn of(writes: &[Write]) -> Self {
        let last = writes.iter().rev().find_map(|write| match write {
            Write::Transaction { write, .. } => Some(write),
            _ => None,
        });
        match last.map(|write| write.participants().is_some_and(|all| all.len() > 1)) {
            None => TransactionStep::None,
            Some(true) => TransactionStep::Prepare,
            Some(false) => TransactionStep::Other,
        }
    }
}

/// The progress that one group has made since the worker last collected it.
#[derive(Default)]
pub(crate) struct GroupProgress {
    /// The last index applied.
    pub(crate) applied: LogIndex,
    /// The configuration changes among the applied entries, in order, each with the resulting
    /// configuration.
    pub(crate) configurations: Vec<(LogIndex, Configuration)>,
    /// The index of the last handover step among the applied entries, and the resulting ownership.
    pub(crate) ownership: Option<(LogIndex, Ownership)>,
}

impl ExecutorProgress {
    pub(crate) fn new(backlog_bytes_max: u64) -> Self {
        let backlog = ApplyBacklog::new(backlog_bytes_max);
        let (groups, is_changed, proposals) = Default::default();
        ExecutorProgress { backlog, groups, is_changed, proposals }
    }

    pub(crate) fn propose(&self, proposal: Proposal) {
        self.proposals.lock().expect(POISON).push(proposal);
    }

    pub(crate) fn has_proposals(&self) -> bool {
        !self.proposals.lock().expect(POISON).is_empty()
    }

    pub(crate) fn take_proposals(&self) -> Vec<Proposal> {
        mem::take(&mut *self.proposals.lock().expect(POISON))
    }

    /// Takes the progress recorded since the last call.
    pub(crate) fn take(&self) -> BTreeMap<GroupId, GroupProgress> {
        if !self.is_changed.swap(false, Acquire) {
            return BTreeMap::new();
        }
        mem::take(&mut *self.groups.lock().expect(POISON))
    }

    /// Records the progress of some groups.
    pub(crate) fn record(&self, progress: impl IntoIterator<Item = (GroupId, GroupProgress)>) {
        let mut groups = self.groups.lock().expect(POISON);
        for (group, GroupProgress { applied, configurations, ownership }) in progress {
            let recorded = groups.entry(group).or_default();
            recorded.applied = applied;
            recorded.configurations.extend(configurations);
            recorded.ownership = ownership.or(recorded.ownership.take());
        }
        drop(groups);
        self.is_changed.store(true, Release);
    }

    /// Discards the progress of a group whose state is about to be replaced or deleted.
    pub(crate) fn clear(&self, group: GroupId) {
        self.groups.lock().expect(POISON).remove(&group);
    }
}

const POISON: &str = "no thread panics while it holds the progress";
