//! A leader hands what is pushed to the clients that wait for it, before it replies to the push
//! (ADR-0038).

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use flin_storage::ids::PartitionId;

use crate::clock::within;
use crate::mailbox::Groups;
use crate::wait::queue::TURN_MS;

impl Groups {
    /// Waits for the turns from `pushes`. Earlier ones do not count: the writer may be a waiter
    /// that moves a value in its turn.
    pub(crate) async fn hand_off(
        &self,
        partition: PartitionId,
        keys: &BTreeSet<Bytes>,
        pushes: Range<u64>,
    ) {
        let (queues, Ok(clock)) = (&self.wait_queues, self.partitions.clock()) else { return };
        queues.sweep(clock.monotonic_ms());
        let until_ms = clock.monotonic_ms() + TURN_MS;
        for key in keys {
            let left = Duration::from_millis(until_ms.saturating_sub(clock.monotonic_ms()));
            if within(clock, left, self.turns_ended(partition, key, &pushes)).await.is_none() {
                queues.with(partition, key, |queue| queue.evict(&pushes));
            }
        }
    }

    async fn turns_ended(&self, partition: PartitionId, key: &Bytes, pushes: &Range<u64>) {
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
