//! The clients that wait at a key, in their order, and whose turn it is (ADR-0038).
//!
//! A push waits for the turns that it gives, except for those of *watchers*: the readers of a
//! stream, and the workers of a queue.
//!
//! A turn reserves nothing: its waiter takes with an ordinary write. So all of this may be lost at
//! any time.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering, fence};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use flin_data::operation::{WaitFor, WaiterId};
use flin_storage::ids::{NodeId, PartitionId, Timestamp};
use flin_storage::mutex::lock;
use tokio::sync::Notify;

/// How long the node of a waiter has to use a turn, or to ask again.
pub(super) const TURN_MS: u64 = 500;
/// How often the waiters of failed nodes are looked for.
const SWEEP_INTERVAL_MS: u64 = 1_000;

/// The wait queues of all keys.
#[derive(Debug, Default)]
pub(crate) struct WaitQueues {
    queues: Mutex<BTreeMap<(PartitionId, Bytes), WaitQueue>>,
    /// Whether there is any queue, so that writes need not take the lock otherwise.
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
    /// The most clients that may find something; `usize::MAX` if that is not known.
    pub(crate) count: usize,
}

/// The waiters of one key.
#[derive(Debug, Default)]
pub(crate) struct WaitQueue {
    waiters: BTreeMap<WaiterId, Waiter>,
    /// The number of the last push.
    pub(crate) last_push: Option<u64>,
    /// Notified whenever a turn ends.
    pub(crate) turn_ended: Arc<Notify>,
}

#[derive(Debug)]
struct Waiter {
    what: WaitFor,
    is_watcher: bool,
    /// When it is removed, unless its node asks again.
    expires_ms: u64,
    turn: Option<Turn>,
    wake: Arc<Notify>,
}

#[derive(Clone, Copy, Debug)]
struct Turn {
    /// The number of the push that it comes from.
    push: u64,
    /// The last push that has given no turn of its own, because this one will be passed on.
    last_push: u64,
    /// Whether it stands for one item. Otherwise it goes from waiter to waiter until one finds
    /// nothing.
    is_for_one: bool,
    /// Whether the waiter was told of it.
    is_accepted: bool,
}

impl WaitQueues {
    /// Whether any client waits.
    pub(crate) fn is_used(&self) -> bool {
        self.is_used.load(Ordering::Relaxed)
    }

    /// Whether a push to `key` has to wait for clients.
    pub(crate) fn has_waiters(&self, partition: PartitionId, key: &Bytes) -> bool {
        let queues = lock(&self.queues);
        let queue = queues.get(&(partition, key.clone()));

        // Watchers follow all other waiters, so the first one tells.
        let first = queue.and_then(|queue| queue.waiters.values().next());
        first.is_some_and(|waiter| !waiter.is_watcher)
    }

    /// The id of the next watcher. It follows all other waiters.
    pub(super) fn new_watcher(&self) -> WaiterId {
        let number = self.next_watcher.fetch_add(1, Ordering::Relaxed);
        WaiterId::new(Timestamp(u64::MAX), NodeId(0), number, false)
    }

    /// Pushes are numbered as they are applied; this is the number of the next one.
    pub(crate) fn next_push(&self) -> u64 {
        self.next_push.load(Ordering::SeqCst)
    }

    /// Works on the queue of a key, which is kept only while it has waiters.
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
        // Either the executor sees a new waiter, or the waiter sees what was applied.
        fence(Ordering::SeqCst);
        output
    }

    /// Gives turns for new items, which are in the engine already.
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

    /// Removes expired waiters, unless that was done recently.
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
    /// Adds a waiter or keeps it for longer. The result is notified when it gets a turn or is
    /// removed.
    pub(crate) fn join(
        &mut self,
        id: WaiterId,
        what: &WaitFor,
        is_watcher: bool,
        expires_ms: u64,
    ) -> Arc<Notify> {
        // An earlier request of the same waiter may still be here, and must not get its
        // notification.
        let wake = Arc::<Notify>::default();
        let turn = self.waiters.get(&id).and_then(|waiter| waiter.turn);
        let waiter =
            Waiter { what: what.clone(), is_watcher, expires_ms, turn, wake: wake.clone() };
        self.waiters.insert(id, waiter);
        wake
    }

    pub(crate) fn contains(&self, id: WaiterId) -> bool {
        self.waiters.contains_key(&id)
    }

    fn pushed(&mut self, push: u64, count: usize) {
        self.last_push = Some(push);
        let turn =
            Turn { push, last_push: push, is_for_one: count != usize::MAX, is_accepted: false };

        // Only those that wait for the same thing compete: each consumer group gets every entry.
        let mut awaited = Vec::new();
        for waiter in self.waiters.values_mut() {
            if !waiter.takes_items() || (waiter.is_watcher && !turn.is_for_one) {
                waiter.begin(Turn { is_for_one: true, ..turn });
            } else if !awaited.contains(&waiter.what) {
                awaited.push(waiter.what.clone());
            }
        }
        for what in &awaited {
            self.give(turn, what, if turn.is_for_one { count } else { 1 });
        }
    }

    /// Gives `turn` to the first `count` idle waiters for `what`.
    ///
    /// A waiter that takes several items could take those of the waiters before it. So it has its
    /// turn alone. The turns that cannot be given yet follow from those that are passed on.
    fn give(&mut self, turn: Turn, what: &WaitFor, mut count: usize) {
        let mut before: Option<&mut Waiter> = None;
        for (id, waiter) in self.waiters.iter_mut().filter(|(_, waiter)| waiter.what == *what) {
            if count == 0 {
                return;
            }
            if id.takes_several() {
                let is_first = before.is_none();
                let holder = before.unwrap_or(waiter);
                holder.begin(turn);
                let held = holder.turn.as_mut().expect("it has just begun");
                held.is_for_one = false;
                // A waiter in `BLMOVE` may be the one that pushes, and must not wait for itself.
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

    /// Notes that a waiter is told to take something.
    pub(crate) fn accept(&mut self, id: WaiterId) {
        if let Some(Waiter { turn: Some(turn), .. }) = self.waiters.get_mut(&id) {
            turn.is_accepted = true;
        }
    }

    /// Ends the turn of a waiter that found nothing after `last_push`. Returns false if it has to
    /// look again.
    pub(crate) fn decline(&mut self, id: WaiterId, last_push: Option<u64>) -> bool {
        let Some(waiter) = self.waiters.get_mut(&id).filter(|it| it.turn.is_some()) else {
            return true;
        };
        if self.last_push != last_push {
            return false;
        }
        waiter.turn = None;
        self.turn_ended.notify_waiters();
        true
    }

    /// Gives a waiter another id, and so another place.
    pub(super) fn rename(&mut self, id: WaiterId, to: WaiterId) {
        if let Some(waiter) = self.waiters.remove(&id) {
            self.waiters.insert(to, waiter);
        }
    }

    /// Removes a waiter. A turn that it has not used up goes to the next one.
    pub(crate) fn leave(&mut self, id: WaiterId, has_taken: bool) {
        let Some(waiter) = self.waiters.remove(&id) else { return };
        waiter.wake.notify_one();
        if let Some(turn) = waiter.turn {
            if waiter.takes_items() && !(has_taken && turn.is_accepted && turn.is_for_one) {
                self.give(turn, &waiter.what, 1);
            }
            self.turn_ended.notify_waiters();
        }
    }

    /// The waiters that one of `pushes` has to wait for.
    pub(crate) fn in_turn(&self, pushes: &Range<u64>) -> Vec<WaiterId> {
        let is_from_them = |turn: Turn| turn.push < pushes.end && turn.last_push >= pushes.start;
        let has_turn =
            |waiter: &Waiter| !waiter.is_watcher && waiter.turn.is_some_and(is_from_them);
        self.waiters.iter().filter(|(_, waiter)| has_turn(waiter)).map(|(id, _)| *id).collect()
    }

    /// Removes all waiters of the nodes that have not used turns from `pushes`. Those of a live
    /// node join again.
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
    /// Whether it competes with others. The readers of a stream do not: every push wakes all of
    /// them. One `XREAD` can add thousands with different ids, so none may cost a search.
    fn takes_items(&self) -> bool {
        !matches!(self.what, WaitFor::Entry { .. })
    }

    /// Gives it `turn`, unless it has one.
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
    fn longest_waiters_get_the_turns() {
        assert_eq!(queue_after_push(2).in_turn(&(0..1)), [id(11), id(12)]);
    }

    #[test]
    fn waiter_that_takes_several_has_its_turn_alone() {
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
    fn readers_of_a_stream_are_all_woken_and_pass_no_turn_on() {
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
    fn push_waits_only_at_a_key_with_more_than_watchers() {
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
    fn waiter_looks_again_after_a_push_that_it_may_have_missed() {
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
