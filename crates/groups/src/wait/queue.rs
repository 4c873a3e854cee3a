//! Tracks the clients that are blocked on one key: their order, and whose turn it is
//! (docs/internals/execution.md).
//!
//! A push waits for the turns that it grants, except for the turns of *watchers*, which are stream
//! readers and queue workers.
//!
//! A watcher's client may be gone, or may have found an item in another key, without the leader
//! knowing. Whenever a watcher is told about an item, another one therefore becomes the *backup*,
//! and checks a little later whether the item is still there.
//!
//! A turn does not reserve anything, because the waiter takes its item with an ordinary write. All
//! of this state can therefore be lost at any time without harm.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use flin_data::operation::{Kind, WaitFor, WaiterId};
use tokio::sync::Notify;

use crate::wait::pop_order::Pop;

/// How long a waiter's node has to use a turn or to renew its request.
pub(super) const TURN_TIMEOUT_MS: u64 = 500;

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
    is_backup: bool,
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
            is_backup: false,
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

    pub(super) fn stream_deleted(&mut self) {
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

    /// Chooses a backup for the watcher `id`, which has been told about an item, unless there
    /// already is one. The newest watcher is the most likely to still have its client.
    pub(super) fn choose_backup(&mut self, id: WaiterId) {
        let Some(told) = self.waiters.get(&id).filter(|told| told.takes_items()) else { return };
        let what = told.what.clone();

        let mut newest = None;
        for (other, waiter) in &mut self.waiters {
            if *other == id || !waiter.is_watcher || waiter.what != what || waiter.turn.is_some() {
                continue;
            }
            if waiter.is_backup {
                return;
            }
            newest = Some(waiter);
        }

        if let Some(backup) = newest {
            backup.is_backup = true;
            backup.wake.notify_one();
        }
    }

    /// Returns whether a waiter has only been woken to act as the backup.
    pub(super) fn is_backup(&self, id: WaiterId) -> bool {
        self.waiters.get(&id).is_some_and(|waiter| waiter.is_backup && waiter.turn.is_none())
    }

    /// Lets another watcher become the backup, because this one is about to check its key.
    pub(super) fn end_backup(&mut self, id: WaiterId) {
        if let Some(waiter) = self.waiters.get_mut(&id) {
            waiter.is_backup = false;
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

    /// Returns whether a push has to wait for any of the waiters.
    pub(super) fn delays_pushes(&self) -> bool {
        // Watchers sort after all other waiters, so it is enough to check the first waiter.
        self.waiters.values().next().is_some_and(|waiter| !waiter.is_watcher)
    }

    /// Removes the waiters whose nodes have not renewed their requests by `now_ms`.
    pub(super) fn remove_expired(&mut self, now_ms: u64) {
        self.remove_if(|_, waiter| waiter.expires_ms <= now_ms);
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
    use flin_storage::ids::{NodeId, Timestamp};
    use futures::FutureExt as _;

    use super::*;
    use crate::wait::table::WaitQueues;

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
    fn only_the_newest_idle_watcher_becomes_the_backup() {
        let queues = WaitQueues::default();
        let mut queue = WaitQueue::default();
        let ids = [(); 4].map(|()| queues.new_watcher());
        for id in &ids[..3] {
            queue.join(*id, &WaitFor::Message, true, 100);
        }
        queue.pushed(0, 1);
        queue.choose_backup(ids[0]);

        queue.join(ids[3], &WaitFor::Message, true, 100);
        queue.choose_backup(ids[0]);
        assert_eq!(ids.map(|id| queue.is_backup(id)), [false, false, true, false]);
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
}
