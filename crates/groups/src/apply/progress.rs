//! How far the applier has got, published to the worker without either of them waiting for the other.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Mutex;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Acquire, Release};

use flin_storage::ids::{GroupId, LogIndex};
use flin_storage::membership::Configuration;

use crate::raft::flow_control::ApplyBacklog;

/// The progress of every group that applied something since the worker last took it.
pub(crate) struct ApplyProgress {
    /// What is left to apply.
    pub(crate) backlog: ApplyBacklog,
    groups: Mutex<BTreeMap<GroupId, GroupProgress>>,
    /// Whether `groups` may hold something, so that the worker need not take the lock each time it looks.
    is_changed: AtomicBool,
}

/// What one group has applied since the worker last looked.
#[derive(Default)]
pub(crate) struct GroupProgress {
    /// The last index applied.
    pub(crate) applied: LogIndex,
    /// The configuration changes among the applied entries, in order, each with the configuration it led to.
    pub(crate) configurations: Vec<(LogIndex, Configuration)>,
}

impl ApplyProgress {
    pub(crate) fn new(backlog_bytes_max: u64) -> Self {
        let backlog = ApplyBacklog::new(backlog_bytes_max);
        ApplyProgress { backlog, groups: Mutex::default(), is_changed: AtomicBool::new(false) }
    }

    /// Takes what was recorded since the last call.
    pub(crate) fn take(&self) -> BTreeMap<GroupId, GroupProgress> {
        if !self.is_changed.swap(false, Acquire) {
            return BTreeMap::new();
        }
        mem::take(&mut *self.groups.lock().expect(POISON))
    }

    /// Adds the progress of some groups.
    pub(crate) fn record(&self, progress: impl IntoIterator<Item = (GroupId, GroupProgress)>) {
        let mut groups = self.groups.lock().expect(POISON);
        for (group, GroupProgress { applied, configurations }) in progress {
            let recorded = groups.entry(group).or_default();
            recorded.applied = applied;
            recorded.configurations.extend(configurations);
        }
        drop(groups);
        self.is_changed.store(true, Release);
    }

    /// Discards the progress of a group whose state is about to be replaced or deleted.
    pub(crate) fn clear(&self, group: GroupId) {
        self.groups.lock().expect(POISON).remove(&group);
    }
}

const POISON: &str = "no thread panics while it holds the apply progress";
