//! The work queues of a node's executors. Each executor has one queue, and each group belongs to
//! one executor.
//!
//! Switching threads costs more than a write, so adding a task does not wake a thread. Instead, the
//! worker [wakes](Executors::wake) an executor once for all tasks in a round, and lets followers'
//! tasks accumulate briefly.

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

/// The number of queued tasks at which the worker blocks. It leaves space for a full backlog, plus
/// the commits and reads that arrive in the meantime.
const TASKS_MAX: usize = 4 * BACKLOG_ENTRIES_MAX as usize;
/// The maximum number of queued requests. Further requests are rejected.
const REQUESTS_MAX: usize = 16_384;
/// How long entries may accumulate before they are applied, if no request is waiting for them.
const APPLY_DELAY_MS: u64 = 20;

/// The queues of all executors. Clones share the same queues.
#[derive(Clone)]
pub(crate) struct Executors(Arc<[Arc<ExecutorQueue>]>);

/// The queue of one executor.
#[derive(Default)]
pub(crate) struct ExecutorQueue {
    content: Mutex<Content>,
    /// The condition variable that is notified when a full queue has free capacity again.
    room: Condvar,
    wakes: Notify,
    turns: AtomicU64,
    is_executing: AtomicBool,
}

/// The work that an executor takes for one turn.
pub(crate) struct Work {
    pub(super) tasks: Vec<Task>,
    pub(super) requests: Vec<(GroupId, Request)>,
    pub(super) has_more_tasks: bool,
}

#[derive(Default)]
struct Content {
    tasks: VecDeque<Task>,
    requests: Vec<(GroupId, Request)>,
    /// The monotonic time at which the executor must be woken to run its tasks.
    wake_at_ms: Option<u64>,
    /// Whether the worker or the executor has stopped.
    is_closed: bool,
    /// The entries that have been queued to be applied. They are recorded only in simulations.
    committed: Option<Vec<(GroupId, Entry)>>,
}

impl Executors {
    /// Creates the queues for `count` executors, or for one executor if `count` is 0.
    pub(crate) fn new(count: usize) -> Self {
        Executors((0..count.max(1)).map(|_| Arc::default()).collect())
    }

    pub(crate) fn queues(&self) -> &[Arc<ExecutorQueue>] {
        &self.0
    }

    /// Returns the index of the executor that owns `group`.
    pub(crate) fn index_of(&self, group: GroupId) -> usize {
        usize::from(group.0) % self.0.len()
    }

    fn queue_for(&self, group: GroupId) -> &ExecutorQueue {
        &self.0[self.index_of(group)]
    }

    /// Adds a task for `group`, blocking while the queue is full. An executor never waits for the
    /// worker, so the two cannot deadlock.
    pub(crate) fn push(&self, group: GroupId, task: Task) -> Result<()> {
        self.queue_for(group).push(task, 0)
    }

    /// Adds a task like [`Executors::push`], but allows it to wait briefly after `now_ms`.
    pub(crate) fn push_lazily(&self, group: GroupId, task: Task, now_ms: u64) -> Result<()> {
        self.queue_for(group).push(task, now_ms + APPLY_DELAY_MS)
    }

    /// Adds an optional task, which is dropped if the queue is full.
    pub(crate) fn try_push(&self, group: GroupId, task: Task) {
        if self.queue_for(group).content().tasks.len() < TASKS_MAX {
            // Only the worker adds tasks, so the queue cannot have filled up since the check.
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

    /// Adds a request and wakes its executor. If the queue is full, the request fails with
    /// [`RequestError::TryLater`].
    pub(crate) fn submit(&self, group: GroupId, request: Request) {
        self.queue_for(group).submit(group, request);
        self.queue_for(group).wake();
    }

    /// Closes the queues after the worker has stopped. The executors run their remaining tasks and
    /// then stop too.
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

        // A simulation runs on a single thread, so its queue must not block.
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
        let message = if content.is_closed {
            "the node is stopping".to_owned()
        } else if content.requests.len() >= REQUESTS_MAX {
            format!("this node is overloaded: {REQUESTS_MAX} requests are waiting")
        } else {
            return content.requests.push((group, request));
        };
        drop(content);
        request.fail(&RequestError::TryLater(message));
    }

    /// Waits until the executor is woken. Completes immediately if it has been woken since the last
    /// call.
    pub(super) async fn woken(&self) {
        self.wakes.notified().await;
    }

    /// Takes up to `tasks_max` tasks and all requests.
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

    /// Runs `work` while signaling to the worker that the executor is computing rather than waiting
    /// for its engine.
    pub(super) fn while_executing<T>(&self, work: impl FnOnce() -> T) -> T {
        self.is_executing.store(true, Relaxed);
        let result = work();
        // Count this as a turn, so that the time spent on a long request is not later mistaken for
        // waiting on the engine.
        self.end_turn();
        self.is_executing.store(false, Relaxed);
        result
    }

    /// Returns whether the worker has stopped and all its tasks have been taken.
    pub(super) fn is_finished(&self) -> bool {
        let content = self.content();
        content.is_closed && content.tasks.is_empty()
    }

    /// Closes the queue after the executor has stopped, rejecting its requests and dropping its
    /// tasks.
    pub(super) fn abandon(&self) {
        self.content().is_closed = true;
        self.room.notify_one();
        self.refuse_requests(&RequestError::TryLater("the node stopped".into()));
        self.content().tasks.clear();
    }

    /// Returns a counter that increases whenever the executor finishes a turn or an entry.
    pub(crate) fn turns(&self) -> u64 {
        self.turns.load(Relaxed)
    }

    pub(crate) fn is_executing(&self) -> bool {
        self.is_executing.load(Relaxed)
    }

    pub(crate) fn has_requests(&self) -> bool {
        !self.content().requests.is_empty()
    }

    /// Fails the requests that the executor has not taken yet.
    pub(crate) fn refuse_requests(&self, error: &RequestError) {
        let requests = mem::take(&mut self.content().requests);
        requests.into_iter().for_each(|(_, request)| request.fail(error));
    }

    /// Returns the number of queued tasks and requests.
    pub(crate) fn len(&self) -> usize {
        let content = self.content();
        content.tasks.len() + content.requests.len()
    }

    /// Returns the entries that have been queued to be applied since the last call. Only
    /// simulations use this. After the first call, the queue never blocks.
    pub(crate) fn take_committed(&self) -> Vec<(GroupId, Entry)> {
        self.content().committed.replace(Vec::new()).unwrap_or_default()
    }
}
