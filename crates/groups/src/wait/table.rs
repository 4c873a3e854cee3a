//! Keeps the [wait queues](WaitQueue) of all keys, and tells them about pushes and deletions.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering, fence};

use bytes::Bytes;
use flin_data::apply::DeletedStreams;
use flin_data::operation::WaiterId;
use flin_storage::ids::{NodeId, PartitionId, Timestamp};
use flin_storage::mutex::lock;

use crate::wait::queue::WaitQueue;

/// The interval between sweeps for waiters whose nodes have failed.
const SWEEP_INTERVAL_MS: u64 = 1_000;

/// The wait queues of all keys.
#[derive(Debug, Default)]
pub(crate) struct WaitQueues {
    queues: Mutex<BTreeMap<(PartitionId, Bytes), WaitQueue>>,
    /// Whether any queue exists. Writes skip the lock if none does.
    is_used: AtomicBool,
    next_push: AtomicU64,
    next_watcher: AtomicU64,
    next_sweep_ms: AtomicU64,
}

/// Items that a write has added to a key.
#[derive(Debug)]
pub(crate) struct AddedItems {
    pub(crate) partition: PartitionId,
    pub(crate) key: Bytes,
    /// The maximum number of clients that can find an item, or `usize::MAX` if it is unknown.
    pub(crate) count: usize,
}

impl WaitQueues {
    /// Returns whether any client is waiting.
    pub(crate) fn is_used(&self) -> bool {
        self.is_used.load(Ordering::Relaxed)
    }

    /// Returns whether a push to `key` has to wait for blocked clients.
    pub(crate) fn has_waiters(&self, partition: PartitionId, key: &Bytes) -> bool {
        let queues = lock(&self.queues);
        queues.get(&(partition, key.clone())).is_some_and(WaitQueue::delays_pushes)
    }

    /// Returns an id for a new watcher, which sorts after all other waiters.
    pub(super) fn new_watcher(&self) -> WaiterId {
        let number = self.next_watcher.fetch_add(1, Ordering::Relaxed);
        WaiterId::new(Timestamp(u64::MAX), NodeId(0), number, false)
    }

    /// Returns the sequence number of the next push. Pushes are numbered in the order in which they
    /// are applied.
    pub(crate) fn next_push(&self) -> u64 {
        self.next_push.load(Ordering::SeqCst)
    }

    /// Calls `work` with the queue of a key. The queue is kept only while it has waiters.
    pub(crate) fn with<T>(
        &self,
        partition: PartitionId,
        key: &Bytes,
        work: impl FnOnce(&mut WaitQueue) -> T,
    ) -> T {
        let mut queues = lock(&self.queues);
        let key = (partition, key.clone());
        let queue = queues.entry(key.clone()).or_default();
        let output = work(queue);

        if queue.waiters.is_empty() {
            queues.remove(&key);
        }
        self.is_used.store(!queues.is_empty(), Ordering::Relaxed);

        // The fence guarantees that either the executor sees a new waiter, or the waiter sees what
        // the executor applied.
        fence(Ordering::SeqCst);
        output
    }

    /// Grants turns for new items, which must already be in the engine.
    pub(crate) fn notify_added(&self, added: Vec<AddedItems>) {
        if added.is_empty() {
            return;
        }
        // Pairs with the fence in `with`.
        fence(Ordering::SeqCst);
        if !self.is_used() {
            return;
        }

        let mut queues = lock(&self.queues);
        for AddedItems { partition, key, count } in added {
            if let Some(queue) = queues.get_mut(&(partition, key)) {
                queue.pushed(self.next_push.fetch_add(1, Ordering::SeqCst), count);
            }
        }
    }

    /// Wakes the clients that are waiting on streams that have been deleted from the engine.
    pub(crate) fn notify_deleted(&self, deleted: Vec<(PartitionId, DeletedStreams)>) {
        if deleted.is_empty() {
            return;
        }

        let mut queues = lock(&self.queues);
        for (partition, streams) in deleted {
            if streams.all {
                let from_partition = queues.range_mut((partition, Bytes::new())..);
                for (_, queue) in from_partition.take_while(|((of, _), _)| *of == partition) {
                    queue.stream_deleted();
                }
            }
            for key in streams.keys {
                if let Some(queue) = queues.get_mut(&(partition, key)) {
                    queue.stream_deleted();
                }
            }
        }
    }

    /// Removes expired waiters, unless the last sweep was recent.
    pub(crate) fn sweep(&self, now_ms: u64) {
        if now_ms < self.next_sweep_ms.load(Ordering::Relaxed) {
            return;
        }
        self.next_sweep_ms.store(now_ms + SWEEP_INTERVAL_MS, Ordering::Relaxed);

        let mut queues = lock(&self.queues);
        queues.retain(|_, queue| {
            queue.remove_expired(now_ms);
            !queue.waiters.is_empty()
        });
        self.is_used.store(!queues.is_empty(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use flin_data::operation::WaitFor;

    use super::*;

    const WAITER: WaiterId = WaiterId { since: Timestamp(11), node: NodeId(1), sequence: 0 };

    #[test]
    fn push_waits_only_if_the_key_has_waiters_other_than_watchers() {
        let queues = WaitQueues::default();
        let partition = PartitionId(1);
        let key = Bytes::from("jobs");
        let watcher = queues.new_watcher();
        queues.with(partition, &key, |queue| queue.join(watcher, &WaitFor::Message, true, 100));
        assert!(!queues.has_waiters(partition, &key));

        queues.with(partition, &key, |queue| queue.join(WAITER, &WaitFor::Value, false, 100));
        assert!(queues.has_waiters(partition, &key));
    }

    #[test]
    fn expired_waiters_leave_nothing_behind() {
        let queues = WaitQueues::default();
        queues.with(PartitionId(1), &"jobs".into(), |queue| {
            queue.join(WAITER, &WaitFor::Value, false, 100)
        });
        queues.sweep(0);
        assert!(queues.is_used());
        queues.sweep(SWEEP_INTERVAL_MS);
        assert!(!queues.is_used());
    }
}
