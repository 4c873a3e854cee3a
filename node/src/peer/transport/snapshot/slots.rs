//! Limits the number of snapshots that are sent concurrently, both in total and to each node.
//!
//! Snapshots for a slow node wait in that node's queue, so they do not hold slots that other nodes
//! could use.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use flin_storage::ids::NodeId;
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};

use super::Limits;

pub(super) struct Slots {
    all: Arc<Semaphore>,
    per_node_max: usize,
    nodes: Mutex<BTreeMap<NodeId, Arc<Semaphore>>>,
}

/// A permit to send one snapshot. Dropping it frees the slot.
pub(super) type Slot = [OwnedSemaphorePermit; 2];

impl Slots {
    pub(super) fn new(limits: &Limits) -> Self {
        Slots {
            all: Arc::new(Semaphore::new(limits.sending_max)),
            per_node_max: limits.sending_per_node_max,
            nodes: Mutex::default(),
        }
    }

    /// Waits for a slot for sending to `node`. Calls for the same node are served in order.
    pub(super) async fn take(&self, node: NodeId) -> Result<Slot, AcquireError> {
        let node_permit = self.queue(node).acquire_owned().await?;
        Ok([node_permit, self.all.clone().acquire_owned().await?])
    }

    /// Returns the queue for `node`, and removes queues that are no longer in use.
    fn queue(&self, node: NodeId) -> Arc<Semaphore> {
        let mut nodes = self.nodes.lock().expect(POISON);
        nodes.retain(|_, queue| Arc::strong_count(queue) > 1);
        let new = || Arc::new(Semaphore::new(self.per_node_max));
        nodes.entry(node).or_insert_with(new).clone()
    }
}

const POISON: &str = "no thread panics while it holds the queues";

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn slots(sending_max: usize, sending_per_node_max: usize) -> Slots {
        Slots::new(&Limits { sending_max, sending_per_node_max, ..Limits::default() })
    }

    /// Returns a slot if one is available immediately.
    fn try_acquire(slots: &Slots, node: u64) -> Option<Slot> {
        slots.take(NodeId(node)).now_or_never().map(|slot| slot.expect("the slots are open"))
    }

    #[tokio::test]
    async fn slow_node_leaves_slots_for_other_nodes() {
        let slots = slots(3, 2);
        let slow = [try_acquire(&slots, 1), try_acquire(&slots, 1)];
        assert!(slow.iter().all(Option::is_some));

        // A snapshot that is waiting for the slow node does not delay other nodes.
        let mut third = Box::pin(slots.take(NodeId(1)));
        assert!((&mut third).now_or_never().is_none());
        for _ in 0..3 {
            assert!(try_acquire(&slots, 2).is_some());
        }

        drop(slow);
        drop(third.await.expect("it is its turn"));
    }

    #[tokio::test]
    async fn total_transfers_do_not_exceed_the_slot_limit() {
        let slots = slots(2, 2);
        let held = [try_acquire(&slots, 1), try_acquire(&slots, 2)];
        assert!(held.iter().all(Option::is_some));
        assert!(try_acquire(&slots, 3).is_none());
        drop(held);
        assert!(try_acquire(&slots, 3).is_some());
    }

    #[tokio::test]
    async fn nodes_without_transfers_are_forgotten() {
        let slots = slots(2, 2);
        for node in 1..100 {
            drop(try_acquire(&slots, node));
        }
        assert_eq!(slots.nodes.lock().expect(POISON).len(), 1);
    }
}
