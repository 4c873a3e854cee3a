//! Submits the pops of blocked clients to the executor in the order of their wait queue.
//!
//! `RPUSH k a b` gives turns to two waiters together, and their pops can reach the leader in either
//! order. The first waiter must get `a`, so the leader holds each pop until the waiters ahead of it
//! have submitted theirs. It does not wait for those pops to commit, so they can all share one log
//! entry.
//!
//! A pop only waits for waiters with smaller ids. The ids are the same in all wait queues, so
//! clients that are blocked on several keys cannot wait for each other.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flin_data::operation::WaiterId;
use flin_storage::ids::PartitionId;
use tokio::sync::Notify;

use crate::clock::{Clock, with_timeout};
use crate::wait::queue::{TURN_TIMEOUT_MS, WaitQueue, Waiter};
use crate::wait::table::WaitQueues;

/// How long a pop waits for an earlier one. It leaves the pop time to run before the push gives up.
const HOLD_TIMEOUT: Duration = Duration::from_millis(TURN_TIMEOUT_MS / 2);

/// The progress of the pop that follows a waiter's latest wait request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pop {
    /// The pop has not reached the leader.
    Outstanding,
    /// The pop has reached the leader, but not the executor.
    Held,
    /// Later pops need not wait, because this one has been submitted or has taken too long.
    Passed,
}

/// A pop that may be submitted now. Dropping the permit releases the next pop.
pub(crate) struct PopPermit<'a> {
    queues: &'a WaitQueues,
    partition: PartitionId,
    key: Bytes,
    id: WaiterId,
}

impl WaitQueues {
    /// Waits until the waiters ahead of `id` have submitted their pops from `key`.
    pub(crate) async fn wait_for_earlier_pops(
        &self,
        clock: &dyn Clock,
        partition: PartitionId,
        key: Bytes,
        id: WaiterId,
    ) -> PopPermit<'_> {
        // The permit exists from the start, so that a cancelled pop releases the next one too.
        let permit = PopPermit { queues: self, partition, key, id };
        while let Some(wake) = permit.with(|queue| queue.hold_pop(id)) {
            if with_timeout(clock, HOLD_TIMEOUT, wake.notified()).await.is_none() {
                permit.with(|queue| queue.skip_outstanding_pops(id));
            }
        }
        permit
    }
}

impl PopPermit<'_> {
    fn with<T>(&self, work: impl FnOnce(&mut WaitQueue) -> T) -> T {
        self.queues.with(self.partition, &self.key, work)
    }
}

impl Drop for PopPermit<'_> {
    fn drop(&mut self) {
        self.with(|queue| queue.pass_pop(self.id));
    }
}

impl WaitQueue {
    /// Records that a waiter's pop has arrived. Returns the handle to wait on if the pop has to be
    /// held. A waiter that has been removed has no place to keep.
    fn hold_pop(&mut self, id: WaiterId) -> Option<Arc<Notify>> {
        // Use a new handle, because an abandoned wait request may still use the old one.
        let wake = Arc::<Notify>::default();
        let waiter = self.waiters.get_mut(&id)?;
        waiter.pop = Pop::Held;
        waiter.wake = wake.clone();

        let is_behind = self.waiters.range(..id).any(|(_, earlier)| earlier.delays_later_pops());
        is_behind.then_some(wake)
    }

    fn pass_pop(&mut self, id: WaiterId) {
        if let Some(waiter) = self.waiters.get_mut(&id) {
            waiter.pop = Pop::Passed;
        }
        self.release_next_pop();
    }

    /// Stops waiting for the waiters ahead of `id` that have not used their turns.
    fn skip_outstanding_pops(&mut self, id: WaiterId) {
        for (_, earlier) in self.waiters.range_mut(..id) {
            if earlier.turn.is_some() && earlier.pop == Pop::Outstanding {
                earlier.pop = Pop::Passed;
            }
        }
        self.release_next_pop();
    }

    /// Wakes the first held pop, unless it still has to wait.
    pub(super) fn release_next_pop(&self) {
        if let Some(next) = self.waiters.values().find(|waiter| waiter.delays_later_pops())
            && next.pop == Pop::Held
        {
            next.wake.notify_one();
        }
    }
}

impl Waiter {
    fn delays_later_pops(&self) -> bool {
        match self.pop {
            Pop::Outstanding => self.turn.is_some(),
            Pop::Held => true,
            Pop::Passed => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use flin_data::operation::WaitFor;
    use flin_storage::ids::{NodeId, Timestamp};
    use futures::FutureExt as _;

    use super::*;

    fn id(since: u64) -> WaiterId {
        WaiterId::new(Timestamp(since), NodeId(1), 0, false)
    }

    /// Returns a queue with the waiters 1, 2 and 3, after a push of `count` values.
    fn queue_after_push(count: usize) -> WaitQueue {
        let mut queue = WaitQueue::default();
        for since in 1..=3 {
            queue.join(id(since), &WaitFor::Value, false, 100);
        }
        queue.pushed(0, count);
        queue
    }

    fn is_woken(wake: &Notify) -> bool {
        wake.notified().now_or_never().is_some()
    }

    #[test]
    fn pops_that_arrive_in_reverse_are_released_one_by_one() {
        let mut queue = queue_after_push(3);
        let third = queue.hold_pop(id(3)).unwrap();
        let second = queue.hold_pop(id(2)).unwrap();
        assert!(queue.hold_pop(id(1)).is_none());

        queue.pass_pop(id(1));
        assert!(is_woken(&second) && !is_woken(&third));
        assert!(queue.hold_pop(id(2)).is_none());

        queue.pass_pop(id(2));
        assert!(is_woken(&third));
        assert!(queue.hold_pop(id(3)).is_none());
    }

    #[test]
    fn pop_is_released_when_the_earlier_waiter_leaves_or_finds_nothing() {
        for leaves in [true, false] {
            let mut queue = queue_after_push(2);
            let second = queue.hold_pop(id(2)).unwrap();
            if leaves {
                queue.leave(id(1), false);
            } else {
                queue.decline(id(1), Some(0));
            }

            assert!(is_woken(&second));
            assert!(queue.hold_pop(id(2)).is_none());
        }
    }

    #[test]
    fn held_pops_keep_their_order_when_a_silent_waiter_is_skipped() {
        let mut queue = queue_after_push(3);
        queue.hold_pop(id(3)).unwrap();
        let second = queue.hold_pop(id(2)).unwrap();

        queue.skip_outstanding_pops(id(3));
        assert!(is_woken(&second));
        assert!(queue.hold_pop(id(3)).is_some());
        assert!(queue.hold_pop(id(2)).is_none());
    }

    #[test]
    fn waiter_without_a_turn_cannot_overtake_one_that_has_a_turn() {
        assert!(queue_after_push(1).hold_pop(id(3)).is_some());
    }
}
