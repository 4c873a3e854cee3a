//! What waits for the executors of a node. Each has a queue, and each group belongs to one of them.
//!
//! A change of thread costs more than a write. So adding a task wakes no thread: the worker
//! [wakes](Executors::wake) an executor once for all tasks of a round, and lets those of followers
//! gather for a moment.

use std::collections::VecDeque;
use std::mem;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use flin_storage::ids::GroupId;
use flin_storage::log::Entry;
use flin_storage::mutex::lock;
use tokio::sync::Notify;

use crate::error::{Fatal, Result};
use crate::executor::task::{Request, Task};
use crate::executor::turn_budget::take_turn;
use crate::raft::flow_control::BACKLOG_ENTRIES_MAX;
use crate::routing::requests::RequestError;

/// The worker blocks while so many tasks wait. That is room for a full backlog, and for what is
/// committed or read meanwhile.
const TASKS_MAX: usize = 4 * BACKLOG_ENTRIES_MAX as usize;
/// Requests beyond this are refused.
const REQUESTS_MAX: usize = 16_384;
/// Entries that no request waits for gather this long before they are applied.
const GATHER_MS: u64 = 20;

/// The queues of all executors. Clones share them.
#[derive(Clone)]
pub(crate) struct Executors(Arc<[Arc<ExecutorQueue>]>);

/// The queue of one executor.
#[derive(Default)]
pub(crate) struct ExecutorQueue {
    content: Mutex<Content>,
    /// Notified when a full queue has room again.
    room: Condvar,
    wakes: Notify,
    turns: AtomicU64,
    is_executing: AtomicBool,
}

/// What an executor takes for one turn.
pub(crate) struct Work {
    pub(super) tasks: Vec<Task>,
    pub(super) requests: Vec<(GroupId, Request)>,
    pub(super) has_more_tasks: bool,
}

#[derive(Default)]
struct Content {
    tasks: VecDeque<Task>,
    requests: Vec<(GroupId, Request)>,
    /// When the executor has to be woken for its tasks, by the monotonic clock.
    wake_at_ms: Option<u64>,
    /// Whether the worker or the executor has ended.
    is_closed: bool,
    /// In a simulation: the entries that were pushed to be applied.
    committed: Option<Vec<(GroupId, Entry)>>,
}

impl Executors {
    /// The queues of `count` executors, at least one.
    pub(crate) fn new(count: usize) -> Self {
        Executors((0..count.max(1)).map(|_| Arc::default()).collect())
    }

    pub(crate) fn queues(&self) -> &[Arc<ExecutorQueue>] {
        &self.0
    }

    /// The number of the executor that has `group`.
    pub(crate) fn number_of(&self, group: GroupId) -> usize {
        usize::from(group.0) % self.0.len()
    }

    fn of(&self, group: GroupId) -> &ExecutorQueue {
        &self.0[self.number_of(group)]
    }

    /// Adds a task of `group`, and blocks while the queue is full. An executor never waits for the
    /// worker, so the two cannot deadlock.
    pub(crate) fn push(&self, group: GroupId, task: Task) -> Result<()> {
        self.of(group).push(task, 0)
    }

    /// As [`Executors::push`], for a task that may wait a moment after `now_ms`.
    pub(crate) fn push_lazily(&self, group: GroupId, task: Task, now_ms: u64) -> Result<()> {
        self.of(group).push(task, now_ms + GATHER_MS)
    }

    /// Adds a task that can be left out: it is dropped when the queue is full.
    pub(crate) fn try_push(&self, group: GroupId, task: Task) {
        if self.of(group).content().tasks.len() < TASKS_MAX {
            // Only the worker adds tasks, so there is still room.
            let _ = self.push(group, task);
        }
    }

    /// Wakes the executors whose tasks are due at `now_ms`.
    pub(crate) fn wake(&self, now_ms: u64) {
        for queue in self.queues() {
            let is_due = queue.content().wake_at_ms.take_if(|at_ms| *at_ms <= now_ms).is_some();
            if is_due {
                queue.wake();
            }
        }
    }

    /// Adds a request and wakes its executor. Without room it ends in [`RequestError::TryLater`].
    pub(crate) fn submit(&self, group: GroupId, request: Request) {
        self.of(group).submit(group, request);
        self.of(group).wake();
    }

    /// The worker has ended. The executors run their last tasks, and end too.
    pub(crate) fn close(&self) {
        for queue in self.queues() {
            queue.content().is_closed = true;
            queue.wake();
        }
    }
}

impl ExecutorQueue {
    fn content(&self) -> MutexGuard<'_, Content> {
        lock(&self.content)
    }

    fn wake(&self) {
        self.wakes.notify_one();
    }

    fn push(&self, task: Task, wake_at_ms: u64) -> Result<()> {
        let mut content = self.content();
        while content.tasks.len() >= TASKS_MAX && content.committed.is_none() && !content.is_closed
        {
            self.wake();
            content = self.room.wait(content).unwrap_or_else(PoisonError::into_inner);
        }
        if content.is_closed {
            return Err(Fatal::ExecutorGone);
        }
        if let (Some(committed), Task::Commit { group, entries, .. }) =
            (&mut content.committed, &task)
        {
            committed.extend(entries.iter().map(|entry| (*group, entry.clone())));
        }
        content.tasks.push_back(task);
        content.wake_at_ms =
            Some(content.wake_at_ms.map_or(wake_at_ms, |at_ms| at_ms.min(wake_at_ms)));
        Ok(())
    }

    fn submit(&self, group: GroupId, request: Request) {
        let mut content = self.content();
        let words = if content.is_closed {
            "the node is stopping".to_owned()
        } else if content.requests.len() >= REQUESTS_MAX {
            format!("this node is overloaded: {REQUESTS_MAX} requests are waiting")
        } else {
            return content.requests.push((group, request));
        };
        drop(content);
        request.fail(&RequestError::TryLater(words));
    }

    /// Resolves once the executor was woken since the last call.
    pub(super) async fn woken(&self) {
        self.wakes.notified().await;
    }

    /// Takes up to `tasks_max` tasks, and all requests.
    pub(crate) fn take(&self, tasks_max: usize) -> Work {
        let mut content = self.content();
        if content.tasks.len() >= TASKS_MAX {
            self.room.notify_one();
        }
        content.wake_at_ms = None;
        let tasks = take_turn(&mut content.tasks, tasks_max);
        let has_more_tasks = !content.tasks.is_empty();
        Work { tasks, requests: mem::take(&mut content.requests), has_more_tasks }
    }

    pub(super) fn end_turn(&self) {
        self.turns.fetch_add(1, Relaxed);
    }

    /// Lets the worker know that the executor computes during `work`, and does not wait for its
    /// engine.
    pub(super) fn while_executing<T>(&self, work: impl FnOnce() -> T) -> T {
        self.is_executing.store(true, Relaxed);
        let result = work();
        // The time of a long request must not count as a wait for the engine afterwards.
        self.end_turn();
        self.is_executing.store(false, Relaxed);
        result
    }

    /// Whether the worker has ended, and all its tasks are taken.
    pub(super) fn is_finished(&self) -> bool {
        let content = self.content();
        content.is_closed && content.tasks.is_empty()
    }

    /// The executor has ended.
    pub(super) fn abandon(&self) {
        self.content().is_closed = true;
        self.room.notify_one();
        self.refuse_requests(&RequestError::TryLater("the node stopped".into()));
        self.content().tasks.clear();
    }

    /// Grows whenever the executor has finished a turn or an entry.
    pub(crate) fn turns(&self) -> u64 {
        self.turns.load(Relaxed)
    }

    pub(crate) fn is_executing(&self) -> bool {
        self.is_executing.load(Relaxed)
    }

    pub(crate) fn has_requests(&self) -> bool {
        !self.content().requests.is_empty()
    }

    /// Ends the requests that the executor has not taken.
    pub(crate) fn refuse_requests(&self, error: &RequestError) {
        let requests = mem::take(&mut self.content().requests);
        requests.into_iter().for_each(|(_, request)| request.fail(error));
    }

    /// The number of tasks and requests.
    pub(crate) fn len(&self) -> usize {
        let content = self.content();
        content.tasks.len() + content.requests.len()
    }

    /// For a simulation: returns the entries that were pushed to be applied since the last call.
    /// From the first call on, the queue never blocks.
    pub(crate) fn take_committed(&self) -> Vec<(GroupId, Entry)> {
        self.content().committed.replace(Vec::new()).unwrap_or_default()
    }
}
