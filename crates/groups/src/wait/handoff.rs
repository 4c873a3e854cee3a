//! A leader hands what is pushed to the clients that wait for it, before it replies to the push (ADR-0038).

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use flin_data::operation::{Refusal, Write};
use flin_storage::ids::PartitionId;

use crate::clock::within;
use crate::mailbox::Groups;
use crate::routing::requests::{BatchResult, Operations, RequestError};
use crate::wait::queue::TURN_MS;

/// How often a batch is cut. Each cut costs two rounds of replication.
const CUTS_MAX: usize = 4;

impl Groups {
    /// Whether one of `writes` pushes to a key that has waiters.
    pub(crate) fn needs_handoff(&self, partition: PartitionId, writes: &[Write]) -> bool {
        self.wait_queues.is_used()
            && writes.iter().any(|write| !self.awaited_keys(partition, write).is_empty())
    }

    /// Applies the batch of a node of 0.3.0 in parts, and lets waiters take what each part has pushed.
    pub(crate) async fn write_with_handoff(
        &self,
        partition: PartitionId,
        writes: &[Write],
    ) -> BatchResult {
        let (queues, mut replies) = (&self.wait_queues, Vec::new());
        for cuts in 0..=CUTS_MAX {
            let (part, keys) =
                self.first_part(partition, &writes[replies.len()..], cuts < CUTS_MAX);
            let first_push = queues.next_push();
            match self.run(partition, Operations::Writes(part.to_vec())).await {
                Ok(done) => replies.extend(done),
                Err(error) if cuts == 0 || matches!(error, RequestError::Unknown(_)) => {
                    return Err(error);
                }
                // The error would say that nothing was done.
                Err(_) => break,
            }
            self.hand_off(partition, &keys, first_push..queues.next_push()).await;
            if replies.len() >= writes.len() {
                break;
            }
        }
        replies.resize(writes.len(), Refusal::Locked.into());
        Ok(replies)
    }

    /// The writes before the first that would overtake a waiter, and the keys with waiters that they push to.
    fn first_part<'a>(
        &self,
        partition: PartitionId,
        writes: &'a [Write],
        may_cut: bool,
    ) -> (&'a [Write], BTreeSet<Bytes>) {
        let mut pushed = BTreeSet::new();
        for (position, write) in writes.iter().enumerate() {
            let awaited = self.awaited_keys(partition, write);
            if may_cut
                && write.keys().iter().any(|key| pushed.contains(key) && !awaited.contains(key))
            {
                return (&writes[..position], pushed);
            }
            pushed.extend(awaited);
        }
        (writes, pushed)
    }

    /// The keys with waiters that `write` pushes to.
    fn awaited_keys(&self, partition: PartitionId, write: &Write) -> Vec<Bytes> {
        let mut keys = Vec::new();
        write.each_filled(&mut |key, _| {
            if self.wait_queues.has_waiters(partition, key) {
                keys.push(key.clone());
            }
        });
        keys
    }

    /// Waits for the turns from `pushes`. Earlier ones do not count: the writer may be a waiter that moves a value in its turn.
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
