//! Tracks the clients that are blocked on each key: their order, and whose turn it is
//! (docs/internals/execution.md).
//!
//! A push waits for the turns that it grants, except for the turns of *watchers*, which are stream
//! readers and queue workers.
//!
//! A turn does not reserve anything, because the waiter takes its item with an ordinary write. All
//! of this state can therefore be lost at any time without harm.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering, fence};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use flin_data::apply::DeletedStreams;
use flin_data::operation::{Kind, WaitFor, WaiterId};
use flin_storage::ids::{NodeId, PartitionId, Timestamp};
use flin_storage::mutex::lock;
use tokio::sync::Notify;

use crate::wait::pop_order::Pop;

/// How long a waiter's node has to use a turn or to renew its request.
pub(super) const TURN_TIMEOUT_MS: u64 = 500;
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

/// The clients that are waiting on one key.
#[derive(Debug, Default)]
pub(crate) struct WaitQueue {
    pub(super) waiters: BTreeMap<WaiterId, Waiter>,
    /// The sequence number of the last push.
    pub(crate) last_push: Option<u64>,
    /// Notified whenever a turn ends.
    pub(crate) turn_ended: Arc<Notify>,
}

#[derive(Debug)]
pub(super) struct Waiter {
    what: WaitFor,
    is_watcher: bool,
    /// The time at which the waiter is removed unless its node renews the request.
    expires_ms: u64,
    pub(super) turn: Option<Turn>,
    pub(super) pop: Pop,
    /// Whether the awaited stream has been deleted since the waiter's last request arrived.
    is_deleted: bool,
    pub(super) wake: Arc<Notify>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Turn {
    /// The sequence number of the push that granted the turn.
    push: u64,
    /// The latest push that relies on this turn being passed on, instead of granting a turn of its
    /// own.
    last_push: u64,
    /// Whether the turn represents a single item. If not, it passes from waiter to waiter until one
    /// of them finds nothing.
    is_for_one: bool,
    /// Whether the waiter has been told about the turn.
    is_accepted: bool,
}

impl WaitQueues {
    /// Returns whether any client is waiting.
    pub(crate) fn is_used(&self) -> bool {
        self.is_used.load(Ordering::Relaxed)
    }

    /// Returns whether a push to `key` has to wait for blocked clients.
    pub(crate) fn has_waiters(&self, partition: PartitionId, key: &Bytes) -> bool {
        let queues = lock(&self.queues);
        let queue = queues.get(&(partition, key.clone()));

        // Watchers sort after all other waiters, so it is enough to check the first waiter.
        let first = queue.and_then(|queue| queue.waiters.values().next());
        first.is_some_and(|waiter| !waiter.is_watcher)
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
            queue.remove_if(|_, waiter| waiter.expires_ms <= now_ms);
            !queue.waiters.is_empty()
        });
        self.is_used.store(!queues.is_empty(), Ordering::Relaxed);
    }
}

impl WaitQueue {
    /// Adds a waiter or extends its expiry. The returned handle is notified when the waiter gets a
    /// turn or is removed.
    pub(crate) fn join(
        &mut self,
        id: WaiterId,
        what: &WaitFor,
        is_watcher: bool,
        expires_ms: u64,
    ) -> Arc<Notify> {
        // Use a new handle, because an earlier request from the same waiter may still be pending
        // and must not consume this request's notification.
        let wake = Arc::<Notify>::default();
        let turn = self.waiters.get(&id).and_then(|waiter| waiter.turn);
        let waiter = Waiter {
            what: what.clone(),
            is_watcher,
            expires_ms,
            turn,
            pop: Pop::Outstanding,
            is_deleted: false,
            wake: wake.clone(),
        };
        self.waiters.insert(id, waiter);
        wake
    }

    pub(crate) fn contains(&self, id: WaiterId) -> bool {
        self.waiters.contains_key(&id)
    }

    /// Returns whether the stream that a waiter awaits has been deleted during its request.
    pub(super) fn is_deleted(&self, id: WaiterId) -> bool {
        self.waiters.get(&id).is_some_and(|waiter| waiter.is_deleted)
    }

    fn stream_deleted(&mut self) {
        for waiter in self.waiters.values_mut() {
            if waiter.what.kind() == Kind::Stream {
                waiter.is_deleted = true;
                waiter.wake.notify_one();
            }
        }
    }

    pub(super) fn pushed(&mut self, push: u64, count: usize) {
        self.last_push = Some(push);
        let turn =
            Turn { push, last_push: push, is_for_one: count != usize::MAX, is_accepted: false };

        // Waiters compete only if they wait for the same thing. For example, each consumer group
        // receives every entry.
        let mut awaited = Vec::new();
        for waiter in self.waiters.values_mut() {
            if !waiter.takes_items() || (waiter.is_watcher && !turn.is_for_one) {
                waiter.begin(Turn { is_for_one: true, ..turn });
            } else if !awaited.contains(&waiter.what) {
                awaited.push(waiter.what.clone());
            }
        }

        for what in &awaited {
            self.grant_turns(turn, what, if turn.is_for_one { count } else { 1 });
        }
    }

    /// Grants `turn` to the first `count` idle waiters that are waiting for `what`.
    ///
    /// An [exclusive](WaiterId::is_exclusive) waiter could take the items meant for other waiters,
    /// so it always has its turn alone. Turns that cannot be granted yet are granted later, as the
    /// current ones are passed on.
    fn grant_turns(&mut self, turn: Turn, what: &WaitFor, mut count: usize) {
        let mut before: Option<&mut Waiter> = None;
        for (id, waiter) in self.waiters.iter_mut().filter(|(_, waiter)| waiter.what == *what) {
            if count == 0 {
                return;
            }
            if id.is_exclusive() {
                let is_first = before.is_none();
                let holder = before.unwrap_or(waiter);
                holder.begin(turn);
                let held = holder.turn.as_mut().expect("the turn has just begun");
                held.is_for_one = false;
                // A waiter in `BLMOVE` may itself be the pusher, and must not wait for its own
                // turn.
                if is_first || !held.is_accepted {
                    held.last_push = held.last_push.max(turn.last_push);
                }
                return;
            }

            count -= usize::from(waiter.turn.is_none());
            waiter.begin(turn);
            before = Some(waiter);
        }
    }

    /// Records that a waiter has been told to take an item.
    pub(crate) fn accept(&mut self, id: WaiterId) {
        if let Some(Waiter { turn: Some(turn), .. }) = self.waiters.get_mut(&id) {
            turn.is_accepted = true;
        }
    }

    /// Ends the turn of a waiter that found nothing after `last_push`. Returns false if there has
    /// been another push, in which case the waiter has to check again.
    pub(crate) fn decline(&mut self, id: WaiterId, last_push: Option<u64>) -> bool {
        let Some(waiter) = self.waiters.get_mut(&id).filter(|entry| entry.turn.is_some()) else {
            return true;
        };
        if self.last_push != last_push {
            return false;
        }
        waiter.turn = None;
        self.turn_ended.notify_waiters();
        self.release_next_pop();
        true
    }

    /// Changes a waiter's id, which also changes its place in the queue.
    pub(super) fn rename(&mut self, id: WaiterId, to: WaiterId) {
        if let Some(waiter) = self.waiters.remove(&id) {
            self.waiters.insert(to, waiter);
        }
    }

    /// Removes a waiter. If it has not used up its turn, the turn passes to the next waiter.
    pub(crate) fn leave(&mut self, id: WaiterId, has_taken: bool) {
        let Some(waiter) = self.waiters.remove(&id) else { return };
        waiter.wake.notify_one();
        if let Some(turn) = waiter.turn {
            if waiter.takes_items() && !(has_taken && turn.is_accepted && turn.is_for_one) {
                self.grant_turns(turn, &waiter.what, 1);
            }
            self.turn_ended.notify_waiters();
        }
        if !waiter.is_watcher {
            self.release_next_pop();
        }
    }

    /// Returns the waiters that any of `pushes` has to wait for.
    pub(crate) fn in_turn(&self, pushes: &Range<u64>) -> Vec<WaiterId> {
        let is_from_them = |turn: Turn| turn.push < pushes.end && turn.last_push >= pushes.start;
        let has_turn =
            |waiter: &Waiter| !waiter.is_watcher && waiter.turn.is_some_and(is_from_them);
        self.waiters.iter().filter(|(_, waiter)| has_turn(waiter)).map(|(id, _)| *id).collect()
    }

    /// Removes all waiters of every node that has left a turn granted by `pushes` unused. If the
    /// node is still alive, its waiters rejoin.
    pub(crate) fn evict(&mut self, pushes: &Range<u64>) {
        let late = self.in_turn(pushes);
        self.remove_if(|id, _| late.iter().any(|late| late.node == id.node));
    }

    fn remove_if(&mut self, is_gone: impl Fn(&WaiterId, &Waiter) -> bool) {
        let gone = self.waiters.iter().filter(|(id, waiter)| is_gone(id, waiter));
        let gone: Vec<WaiterId> = gone.map(|(id, _)| *id).collect();
        for id in gone {
            self.leave(id, false);
        }
    }
}

impl Waiter {
    /// Returns whether the waiter competes with others for items. Stream readers do not, because
    /// every push wakes all of them. A single `XREAD` can add thousands of readers with different
    /// ids, so handling one must not require a search.
    fn takes_items(&self) -> bool {
        !matches!(self.what, WaitFor::Entry { .. })
    }

    /// Grants `turn` to the waiter, unless it already has one.
    fn begin(&mut self, turn: Turn) {
        if self.turn.is_none() {
            self.turn = Some(Turn { is_accepted: false, ..turn });
            self.wake.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use flin_data::operation::EntryId;
    use futures::FutureExt as _;

    use super::*;

    fn id(since: u64) -> WaiterId {
        WaiterId { since: Timestamp(since), node: NodeId(since / 10), sequence: 0 }
    }

    fn queue_after_push(count: usize) -> WaitQueue {
        let mut queue = WaitQueue::default();
        for since in [21, 12, 11] {
            queue.join(id(since), &WaitFor::Value, false, 100);
        }
        queue.pushed(0, count);
        queue
    }

    #[test]
    fn longest_waiting_clients_are_served_first() {
        assert_eq!(queue_after_push(2).in_turn(&(0..1)), [id(11), id(12)]);
    }

    #[test]
    fn waiter_that_pops_several_values_gets_an_exclusive_turn() {
        let several = WaiterId::new(Timestamp(13), NodeId(1), 0, true);
        let mut queue = WaitQueue::default();
        for id in [id(11), id(12), several, id(14)] {
            queue.join(id, &WaitFor::Value, false, 100);
        }
        queue.pushed(0, 5);

        for turns in [&[id(11), id(12)][..], &[id(11)], &[several], &[id(14)]] {
            assert_eq!(queue.in_turn(&(0..1)), turns);
            let last = turns[turns.len() - 1];
            queue.accept(last);
            queue.leave(last, true);
        }
    }

    #[test]
    fn exclusive_waiter_keeps_its_place_within_a_millisecond() {
        let first = WaiterId::new(Timestamp(11), NodeId(1), 0, true);
        let second = WaiterId::new(Timestamp(11), NodeId(1), 1, false);
        let mut queue = WaitQueue::default();
        for id in [second, first] {
            queue.join(id, &WaitFor::Value, false, 100);
        }
        queue.pushed(0, 1);
        assert_eq!(queue.in_turn(&(0..1)), [first]);
    }

    #[test]
    fn second_push_waits_for_the_turn_that_is_passed_on() {
        let ids = [11, 12].map(|since| WaiterId::new(Timestamp(since), NodeId(1), 0, true));
        let mut queue = WaitQueue::default();
        ids.iter().for_each(|id| drop(queue.join(*id, &WaitFor::Value, false, 100)));
        queue.pushed(0, 1);
        queue.accept(ids[0]);
        queue.pushed(1, 1);

        assert_eq!(queue.in_turn(&(1..2)), [ids[0]]);
        queue.leave(ids[0], true);
        assert_eq!(queue.in_turn(&(1..2)), [ids[1]]);
    }

    #[test]
    fn each_item_wakes_one_watcher_and_no_push_waits_for_it() {
        for (count, woken) in [(2, [true, true, false]), (usize::MAX, [true; 3])] {
            let queues = WaitQueues::default();
            let mut queue = WaitQueue::default();
            let join = |()| queue.join(queues.new_watcher(), &WaitFor::Message, true, 100);
            let wakes = [(); 3].map(join);
            queue.pushed(0, count);

            assert_eq!(wakes.map(|wake| wake.notified().now_or_never().is_some()), woken);
            assert!(queue.in_turn(&(0..1)).is_empty());
        }
    }

    #[test]
    fn all_stream_readers_are_woken_and_do_not_pass_on_a_turn() {
        let queues = WaitQueues::default();
        let mut queue = WaitQueue::default();
        let what = WaitFor::Entry { after: EntryId::default() };
        let ids = [(); 3].map(|()| queues.new_watcher());
        let first = queue.join(ids[0], &what, true, 100);
        let second = queue.join(ids[1], &what, true, 100);
        queue.pushed(0, 1);

        let late = queue.join(ids[2], &what, true, 100);
        queue.leave(ids[0], false);
        let woken = [first, second, late].map(|wake| wake.notified().now_or_never().is_some());
        assert_eq!(woken, [true, true, false]);
    }

    #[test]
    fn push_waits_only_if_the_key_has_waiters_other_than_watchers() {
        let queues = WaitQueues::default();
        let partition = PartitionId(1);
        let key = Bytes::from("jobs");
        let watcher = queues.new_watcher();
        queues.with(partition, &key, |queue| queue.join(watcher, &WaitFor::Message, true, 100));
        assert!(!queues.has_waiters(partition, &key));

        queues.with(partition, &key, |queue| queue.join(id(11), &WaitFor::Value, false, 100));
        assert!(queues.has_waiters(partition, &key));
    }

    #[test]
    fn turn_is_passed_on_unless_it_was_used_up() {
        for (count, has_taken, next) in
            [(1, true, None), (1, false, Some(id(12))), (usize::MAX, true, Some(id(12)))]
        {
            let mut queue = queue_after_push(count);
            queue.accept(id(11));
            queue.leave(id(11), has_taken);
            assert_eq!(queue.in_turn(&(0..1)), next.as_slice());
        }
    }

    #[test]
    fn waiter_rechecks_after_a_push_that_it_may_have_missed() {
        let mut queue = queue_after_push(1);
        assert!(!queue.decline(id(11), None));
        assert!(queue.decline(id(11), Some(0)));
        assert!(queue.in_turn(&(0..1)).is_empty());
    }

    #[test]
    fn turn_skips_all_waiters_of_a_silent_node() {
        let mut queue = queue_after_push(1);
        queue.evict(&(0..1));
        assert_eq!(queue.in_turn(&(0..1)), [id(21)]);
    }

    #[test]
    fn expired_waiters_leave_nothing_behind() {
        let queues = WaitQueues::default();
        queues.with(PartitionId(1), &"jobs".into(), |queue| {
            queue.join(id(11), &WaitFor::Value, false, 100)
        });
        queues.sweep(0);
        assert!(queues.is_used());
        queues.sweep(SWEEP_INTERVAL_MS);
        assert!(!queues.is_used());
    }
}
