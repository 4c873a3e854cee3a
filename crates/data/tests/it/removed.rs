//! Tests that removed data does not slow down later operations. A storage engine temporarily keeps
//! a tombstone in place of each removed key, and a scan for the next live key has to skip all
//! tombstones before it.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::ops::ControlFlow;

use bytes::Bytes;
use flin_data::apply::Apply;
use flin_data::command::{Command, Committed, Content};
use flin_data::keys::PartitionState;
use flin_data::keys::indexes;
use flin_data::operation::{
    Condition, ConsumerGroupWrite, End, EntryId, Expiry, ListWrite, Message, QueueWrite, Receipt,
    Reply, StartPosition, StreamWrite, Write,
};
use flin_storage::engine::{Reader, Result, RowEdit, Visit, WriteBatch};
use flin_storage::ids::{FeatureLevel, Term, Timestamp};

use crate::partition::{PARTITION, Store};

/// The number of rounds, each of which processes a message or entry.
const ROUNDS: u64 = 300;
/// The maximum number of tombstones and elements that one round may scan, regardless of earlier
/// rounds.
const SCANNED_MAX: usize = 20;

#[derive(Default)]
struct TombstoneStore {
    store: Store,
    removed: BTreeSet<Vec<u8>>,
    /// The number of tombstones that scans have skipped, plus the number of elements that they have
    /// visited.
    passed: Cell<usize>,
}

impl TombstoneStore {
    fn write(&mut self, batch: WriteBatch) {
        indexes::for_each_row(&batch.edits, &mut |edit| match edit {
            RowEdit::Put { key, .. } => drop(self.removed.remove(key)),
            RowEdit::Delete { key } => drop(self.removed.insert(key.to_vec())),
            RowEdit::DeleteRange { .. } => {}
        });
        self.store.write(batch);
    }
}

impl Reader for TombstoneStore {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.store.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        let mut end = to.to_vec();
        self.store.scan(from, to, &mut |key, value| {
            self.passed.set(self.passed.get() + 1);
            let flow = visit(key, value);
            if flow == ControlFlow::Break(()) {
                end = key.to_vec();
            }
            flow
        })?;
        self.passed.set(self.passed.get() + self.removed.range(from.to_vec()..end).count());
        Ok(())
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.store.scan_back(from, to, visit)
    }
}

/// Runs `round` repeatedly, applying each round's commands in a single run, as a follower does when
/// it catches up. `round` receives the log index of its first entry.
fn run_rounds(mut round: impl FnMut(u64) -> Vec<Write>) {
    let mut engine = TombstoneStore::default();
    let mut state = PartitionState::initial();
    for number in 1..=ROUNDS {
        engine.passed.set(0);
        let mut index = state.applied;
        let mut apply = Apply::begin(&engine, PARTITION, state.clone());
        for write in round(index.next().0) {
            index = index.next();
            let command = Command { stamp: Timestamp(1_000 + number), writes: vec![write] };
            let entry = Committed { index, term: Term(6), content: Content::Command(command) };
            let replies = apply
                .entry(PARTITION, FeatureLevel::FIRST, entry)
                .expect("the store does not fail");
            let is_done = !matches!(replies[0], Reply::Refused(_) | Reply::Int(0));
            assert!(is_done, "{replies:?} in round {number}");
        }

        let mut batch = WriteBatch::default();
        apply.finish(&mut batch, |_, after| state = after).expect("the store does not fail");
        let passed = engine.passed.get();
        engine.write(batch);
        assert!(passed <= SCANNED_MAX, "{passed} tombstones were skipped in round {number}");
    }
}

/// Simulates a worker that holds a message from one run to the next. If the worker finishes that
/// message before the next one arrives, the queue is empty in between.
fn work(is_empty_between: bool) {
    let queue = |write| Write::Queue { key: "jobs".into(), write };
    let mut held = None;
    run_rounds(|entry| {
        let messages = vec![Message { payload: "a".into(), ..Message::default() }];
        // The first entry pushes the message, or the second entry if an acknowledgement comes
        // first.
        let id = (entry + u64::from(is_empty_between && held.is_some())) << 20;
        let before = held.replace(Receipt { id, delivery: 1 });
        let done = before.map(|receipt| QueueWrite::Acknowledge { receipts: vec![receipt] });
        let next = [
            QueueWrite::Push { messages, priority: 5, delay_ms: 0, ttl_ms: None, to_shard: false },
            QueueWrite::Lease { count: 1, visible_ms: Some(30_000), taker: None },
        ];
        let round: Vec<_> = match is_empty_between {
            true => done.into_iter().chain(next).collect(),
            false => next.into_iter().chain(done).collect(),
        };
        round.into_iter().map(queue).collect()
    });
}

#[test]
fn queue_cost_does_not_grow_with_removed_messages() {
    work(false);
}

#[test]
fn queue_cost_does_not_grow_if_the_queue_is_sometimes_empty() {
    work(true);
}

#[test]
fn expired_keys_cost_nothing_however_many_there_were() {
    let mut last = None;
    run_rounds(|entry| {
        let key = Bytes::from(entry.to_string());
        let set = Write::Set {
            key,
            value: "a".into(),
            expiry: Expiry::In(1),
            condition: Condition::Always,
            return_old: false,
        };
        // The key that was set in the previous round is due by this point.
        let expire = last.replace(entry).map(|_| Write::ExpireDue { limit: 10 });
        expire.into_iter().chain([set]).collect()
    });
}

#[test]
fn group_cost_does_not_grow_with_consumed_entries() {
    let stream = |write| Write::Stream { key: "events".into(), write };
    let group = |write| stream(StreamWrite::Group { name: "g".into(), write });
    let mut number = 0;
    run_rounds(|_| {
        number += 1;
        let since = StartPosition::After(EntryId::default());
        let entries = vec![(Bytes::new(), vec!["n".into(), "1".into()])];
        let ids = vec![EntryId { ms: 1_000 + number, sequence: 0 }];
        let first =
            (number == 1).then(|| group(ConsumerGroupWrite::Create { since, create: true }));
        let round = [
            stream(StreamWrite::Append { entries, producer: None, if_present: false }),
            group(ConsumerGroupWrite::Deliver {
                consumer: "c".into(),
                count: 1,
                acknowledged: false,
            }),
            group(ConsumerGroupWrite::Acknowledge { ids: ids.clone() }),
            stream(StreamWrite::Delete { ids }),
        ];
        first.into_iter().chain(round).collect()
    });
}

#[test]
fn list_cost_does_not_grow_with_removed_values() {
    let list = |write| Write::List { key: "jobs".into(), write };
    let push = || ListWrite::Push { end: End::Back, values: vec!["a".into()], if_present: false };
    let pop = || ListWrite::Pop { end: End::Front, count: 1 };
    for leftovers in [0, 3] {
        let mut length = 0;
        run_rounds(|_| {
            let missing = leftovers + 1 - length;
            length = leftovers;
            (0..missing).map(|_| list(push())).chain([list(pop())]).collect()
        });
    }
}

#[test]
fn list_search_does_not_iterate_over_popped_values() {
    let list = |write| Write::List { key: "active".into(), write };
    let mut length = 0;
    run_rounds(|_| {
        let mut values = vec![Bytes::from("running"); 6 - length];
        values.push("done".into());
        length = 5;
        let round = [
            ListWrite::Push { end: End::Front, values, if_present: false },
            ListWrite::Remove { count: 0, value: "done".into() },
            ListWrite::Pop { end: End::Back, count: 1 },
        ];
        round.map(list).into()
    });
}

#[test]
fn value_at_an_end_is_removed_without_a_scan_of_the_list() {
    let list = |write| Write::List { key: "active".into(), write };
    for (end, count) in [(End::Back, -1), (End::Front, 1)] {
        let mut last = None;
        run_rounds(|entry| {
            let value = Bytes::from(entry.to_string());
            let remove =
                last.replace(value.clone()).map(|value| ListWrite::Remove { count, value });
            let values = vec!["stays".into(), value];
            remove
                .into_iter()
                .chain([ListWrite::Push { end, values, if_present: false }])
                .map(list)
                .collect()
        });
    }
}
