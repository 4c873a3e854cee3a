//! Holds a blocked client's request on the leader until its key has an item.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use flin_data::operation::{Read, Refusal, Reply, WaitFor, WaiterId, WaiterRequest, WaiterStep};
use flin_storage::ids::PartitionId;

use crate::clock::with_timeout;
use crate::mailbox::Groups;
use crate::routing::requests::{BatchResult, Operations, read_barrier};
use crate::wait::queue::{TURN_TIMEOUT_MS, WaitQueue};
use crate::wait::table::WaitQueues;

/// How long a [backup](crate::wait::queue) gives another watcher's client to take an item.
const BACKUP_DELAY: Duration = Duration::from_millis(5);

/// A client's place in the wait queue of a key.
struct Place<'a> {
    queues: &'a WaitQueues,
    partition: PartitionId,
    key: &'a Bytes,
    id: WaiterId,
    /// Whether the client is a watcher. A watcher keeps its place for only one request, and pushes
    /// do not wait for it.
    is_watcher: bool,
}

impl Groups {
    /// Executes a request from a client that takes turns with other clients.
    pub(crate) async fn serve_waiter(
        &self,
        partition: PartitionId,
        request: &WaiterRequest,
    ) -> BatchResult {
        let queues = &*self.wait_queues;
        let WaiterRequest { key, id, what, step } = request;
        let mut place = Place { queues, partition, key, id: *id, is_watcher: false };

        match *step {
            WaiterStep::Wait { ms } => {
                return self.wait(&mut place, what, ms).await.inspect_err(|_| place.leave(false));
            }
            WaiterStep::Leave { has_taken } => place.leave(has_taken),
            WaiterStep::Yield if queues.has_waiters(partition, key) => {
                // The executor answers this read only after earlier pushes have granted their
                // turns.
                self.run(partition, Operations::Reads(vec![read_barrier()])).await?;
                let keys = BTreeSet::from([key.clone()]);
                self.serve_blocked_clients(partition, &keys, 0..queues.next_push()).await;
            }
            WaiterStep::Yield => {}
        }
        Ok(vec![Reply::Ok])
    }

    /// Executes a request from a client that does not take turns, such as one blocked in `XREAD` or
    /// `Q.TAKE`.
    pub(crate) async fn watch(
        &self,
        partition: PartitionId,
        key: &Bytes,
        what: &WaitFor,
        ms: u32,
    ) -> BatchResult {
        let queues = &*self.wait_queues;
        let mut place =
            Place { queues, partition, key, id: queues.new_watcher(), is_watcher: true };
        self.wait(&mut place, what, ms).await
    }

    /// Replies with 0 once the key has `what`, or with nil after `ms` milliseconds. Replies
    /// with [`Reply::DELETED`] if the key's stream is deleted first.
    async fn wait(&self, place: &mut Place<'_>, what: &WaitFor, ms: u32) -> BatchResult {
        let clock = self.partitions.clock()?;
        place.queues.sweep(clock.monotonic_ms());
        let mut id = place.id;
        let until_ms = clock.monotonic_ms() + u64::from(ms);
        let wake =
            place.with(|queue| queue.join(id, what, place.is_watcher, until_ms + TURN_TIMEOUT_MS));

        while let Some(last_push) =
            place.with(|queue| queue.contains(id).then_some(queue.last_push))
        {
            let peek = Read::Await { key: place.key.clone(), what: what.clone(), ms: 0 };
            let found = self.read_as_leader(place.partition, vec![peek], None).await?;
            // Whatever the read has found after a deletion belongs to another stream.
            if place.with(|queue| queue.is_deleted(id)) {
                return Ok(vec![Reply::DELETED]);
            }

            let due_in_ms = match found[..] {
                [Reply::Nil] => u64::MAX,
                [Reply::Refused(Refusal::WrongType)] if what.keeps_waiting_on_wrong_type() => {
                    u64::MAX
                }
                [Reply::Int(ms @ 1..)] => ms.unsigned_abs(),
                _ => {
                    place.with(|queue| queue.accept(id));
                    if place.is_watcher {
                        place.with(|queue| queue.choose_backup(id));
                    }
                    return Ok(found);
                }
            };

            let is_idle = place.with(|queue| queue.decline(id, last_push));
            if place.is_watcher && due_in_ms < u64::MAX {
                // This watcher will sleep until a delayed message is due. Move it to the end of the
                // queue, so that the next push wakes a different watcher.
                place.id = place.queues.new_watcher();
                place.with(|queue| queue.rename(id, place.id));
                id = place.id;
            }

            let left_ms = until_ms.saturating_sub(clock.monotonic_ms());
            let pause = Duration::from_millis(due_in_ms.min(left_ms));
            if left_ms == 0
                || (is_idle && with_timeout(clock, pause, wake.notified()).await.is_none())
            {
                // A message can become due without any write marking it as ready.
                return Ok(vec![if due_in_ms <= left_ms { Reply::AVAILABLE } else { Reply::Nil }]);
            }

            if place.is_watcher {
                if place.with(|queue| queue.is_backup(id)) {
                    with_timeout(clock, BACKUP_DELAY, wake.notified()).await;
                }
                place.with(|queue| queue.end_backup(id));
            }
        }
        Ok(vec![Reply::Nil])
    }
}

impl Place<'_> {
    fn with<T>(&self, work: impl FnOnce(&mut WaitQueue) -> T) -> T {
        self.queues.with(self.partition, self.key, work)
    }

    fn leave(&self, has_taken: bool) {
        self.with(|queue| queue.leave(self.id, has_taken));
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        if self.is_watcher {
            self.leave(true);
        }
    }
}
