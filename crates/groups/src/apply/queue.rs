//! The queue of tasks from the raft worker to the applier.
//!
//! On a node it is a bounded channel to another thread. In a simulation the applier runs on the worker's thread,
//! and only when it is told to.

use std::collections::VecDeque;
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Mutex};

use flin_storage::ids::GroupId;
use flin_storage::log::Entry;

use crate::apply::applier::{Applier, ApplyTask};
use crate::error::Fatal;

/// The worker's end of the queue. Tasks are run in the order in which they were pushed.
pub(crate) trait ApplyQueue: Send {
    /// Adds a task, and blocks while the queue is full.
    fn push(&self, task: ApplyTask) -> Result<(), Fatal>;

    /// Adds a task that can be left out: it is dropped when the queue is full.
    fn try_push(&self, task: ApplyTask);
}

/// To an applier on another thread. That one never waits for the worker, so the two cannot deadlock.
impl ApplyQueue for SyncSender<ApplyTask> {
    fn push(&self, task: ApplyTask) -> Result<(), Fatal> {
        self.send(task).map_err(|_| Fatal::ApplierGone)
    }

    fn try_push(&self, task: ApplyTask) {
        let _ = self.try_send(task);
    }
}

/// To an applier on the same thread, which runs tasks only when it is told to. Clones share one queue.
#[derive(Clone)]
pub(crate) struct LocalApplyQueue(Arc<Mutex<Local>>);

struct Local {
    applier: Applier,
    tasks: VecDeque<ApplyTask>,
    committed: Vec<(GroupId, Entry)>,
}

impl LocalApplyQueue {
    pub(crate) fn new(applier: Applier) -> Self {
        let (tasks, committed) = (VecDeque::new(), Vec::new());
        LocalApplyQueue(Arc::new(Mutex::new(Local { applier, tasks, committed })))
    }

    /// Runs the first `count` tasks of the queue, or all if there are fewer.
    pub(crate) fn run(&self, count: usize) -> Result<(), Fatal> {
        let mut local = self.0.lock().expect(POISON);
        let count = count.min(local.tasks.len());
        let Local { applier, tasks, .. } = &mut *local;
        applier.run_tasks(tasks.drain(..count))
    }

    /// Returns the entries that were pushed to be applied since the last call.
    pub(crate) fn take_committed(&self) -> Vec<(GroupId, Entry)> {
        std::mem::take(&mut self.0.lock().expect(POISON).committed)
    }

    /// The number of tasks in the queue.
    pub(crate) fn len(&self) -> usize {
        self.0.lock().expect(POISON).tasks.len()
    }
}

impl ApplyQueue for LocalApplyQueue {
    fn push(&self, task: ApplyTask) -> Result<(), Fatal> {
        let mut local = self.0.lock().expect(POISON);
        if let ApplyTask::Commit { group, entries, .. } = &task {
            local.committed.extend(entries.iter().map(|entry| (*group, entry.clone())));
        }
        local.tasks.push_back(task);
        Ok(())
    }

    fn try_push(&self, task: ApplyTask) {
        self.0.lock().expect(POISON).tasks.push_back(task);
    }
}

const POISON: &str = "nobody goes on after a panic of the applier";
