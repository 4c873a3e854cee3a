//! Wakes clients that are blocked on a key (`BLPOP`, `XREAD BLOCK`, receiving from a queue) when items are
//! added to it.
//!
//! Every replica does so when it applies the write, so a client may block at any node that has a replica, and
//! not only at the leader's. Each added item wakes one client, the one that has waited longest.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering, fence};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use flin_storage::ids::PartitionId;
use tokio::sync::Notify;

use crate::wait::queue::WaitQueues;

/// The keys that clients are blocked on.
#[derive(Debug, Default)]
pub(crate) struct KeyNotifier {
    keys: Mutex<HashMap<(PartitionId, Bytes), KeyWaiters>>,
    /// The number of waiters of all keys, so that the executor need not take the lock when there are none.
    waiters: AtomicUsize,
    /// The clients that take turns.
    pub(crate) queues: WaitQueues,
}

/// The clients that wait for one key.
#[derive(Debug, Default)]
struct KeyWaiters {
    notify: Arc<Notify>,
    count: usize,
}

/// A client that waits for a key, until this is dropped.
#[derive(Debug)]
pub(crate) struct KeyWaiter {
    key_notifier: Arc<KeyNotifier>,
    key: (PartitionId, Bytes),
    /// Notified when an item was added for this client.
    pub(crate) notify: Arc<Notify>,
}

/// Items that a write has added to a key.
#[derive(Debug)]
pub(crate) struct AddedItems {
    pub(crate) partition: PartitionId,
    pub(crate) key: Bytes,
    /// The most clients that may find something.
    pub(crate) count: usize,
}

impl KeyNotifier {
    fn keys(&self) -> MutexGuard<'_, HashMap<(PartitionId, Bytes), KeyWaiters>> {
        self.keys.lock().expect("no thread panics while it holds the waiters")
    }

    /// Begins to wait for a key. Items that are added after this call notify the waiter; whoever calls this
    /// looks for earlier ones afterwards.
    pub(crate) fn wait_for(self: &Arc<Self>, partition: PartitionId, key: &Bytes) -> KeyWaiter {
        let key = (partition, key.clone());
        let notify = {
            let mut keys = self.keys();
            let waiters = keys.entry(key.clone()).or_default();
            waiters.count += 1;
            waiters.notify.clone()
        };
        self.waiters.fetch_add(1, Ordering::Relaxed);
        // Pairs with the fence in `notify_added`: either the executor sees the waiter, or the waiter sees the item.
        fence(Ordering::SeqCst);
        KeyWaiter { key_notifier: self.clone(), key, notify }
    }

    /// Wakes clients that wait for these keys. The items are in the engine already.
    pub(crate) fn notify_added(&self, added: Vec<AddedItems>) {
        if added.is_empty() {
            return;
        }
        fence(Ordering::SeqCst);
        for AddedItems { partition, key, count } in &added {
            self.queues.pushed(*partition, key, *count);
        }
        if self.waiters.load(Ordering::Relaxed) == 0 {
            return;
        }
        let keys = self.keys();
        for AddedItems { partition, key, count } in added {
            let Some(waiters) = keys.get(&(partition, key)) else { continue };
            (0..count.min(waiters.count)).for_each(|_| waiters.notify.notify_one());
        }
    }
}

impl Drop for KeyWaiter {
    fn drop(&mut self) {
        self.key_notifier.waiters.fetch_sub(1, Ordering::Relaxed);
        let mut keys = self.key_notifier.keys();
        if let Some(waiters) = keys.get_mut(&self.key) {
            waiters.count -= 1;
            if waiters.count == 0 {
                keys.remove(&self.key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn each_added_item_wakes_one_client_that_waits_for_its_key() {
        let key_notifier = Arc::new(KeyNotifier::default());
        let (partition, key) = (PartitionId(1), Bytes::from("jobs"));
        let waiters: Vec<_> = (0..3).map(|_| key_notifier.wait_for(partition, &key)).collect();
        let mut waits: Vec<_> =
            waiters.iter().map(|waiter| Box::pin(waiter.notify.notified())).collect();
        let mut woken = || {
            let mut context = Context::from_waker(Waker::noop());
            waits.retain_mut(|wait| wait.as_mut().poll(&mut context).is_pending());
            3 - waits.len()
        };
        let added =
            |partition, key: &Bytes, count| AddedItems { partition, key: key.clone(), count };
        assert_eq!(woken(), 0);
        key_notifier.notify_added(vec![
            added(partition, &"others".into(), 5),
            added(PartitionId(2), &key, 5),
        ]);
        assert_eq!(woken(), 0);
        key_notifier.notify_added(vec![added(partition, &key, 2)]);
        assert_eq!(woken(), 2);
        drop(waits);
        drop(waiters);
        assert!(key_notifier.keys().is_empty());
        assert_eq!(key_notifier.waiters.load(Ordering::Relaxed), 0);
    }
}
