//! Serves blocked clients. A leader passes pushed values to the clients that are waiting for them
//! before it replies to the push (docs/internals/execution.md).

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use flin_storage::ids::PartitionId;

use crate::clock::with_timeout;
use crate::mailbox::Groups;
use crate::wait::queue::TURN_TIMEOUT_MS;

impl Groups {
    /// Returns whether a push to `key` has to wait for blocked clients.
    pub fn has_waiters(&self, partition: PartitionId, key: &Bytes) -> bool {
        self.wait_queues.has_waiters(partition, key)
    }

    /// Waits for the waiters' turns that `pushes` triggered. Earlier turns are ignored, because the
    /// writer may itself be a waiter that is moving a value during its turn.
    pub(crate) async fn serve_blocked_clients(
        &self,
        partition: PartitionId,
        keys: &BTreeSet<Bytes>,
        pushes: Range<u64>,
    ) {
        let (queues, Ok(clock)) = (&self.wait_queues, self.partitions.clock()) else { return };
        queues.sweep(clock.monotonic_ms());
        let until_ms = clock.monotonic_ms() + TURN_TIMEOUT_MS;
        for key in keys {
            let left = Duration::from_millis(until_ms.saturating_sub(clock.monotonic_ms()));
            if with_timeout(clock, left, self.wait_for_turns(partition, key, &pushes))
                .await
                .is_none()
            {
                queues.with(partition, key, |queue| queue.evict(&pushes));
            }
        }
    }

    async fn wait_for_turns(&self, partition: PartitionId, key: &Bytes, pushes: &Range<u64>) {
        let queues = &self.wait_queues;
        let turn_ended = queues.with(partition, key, |queue| queue.turn_ended.clone());
        loop {
            let notified = turn_ended.notified();
            if queues.with(partition, key, |queue| queue.in_turn(pushes).is_empty()) {
                return;
            }
            notified.await;
        }
    }
}
