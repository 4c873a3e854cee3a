//! Tests that a follower applies many entries in one run, and writes only whole entries to its
//! engine.

use std::sync::Arc;

use bytes::Bytes;
use flin_data::apply::RUN_BYTES_MAX;
use flin_data::digest::Digest;
use flin_data::envelope::{Envelope, Section};
use flin_data::keys::{EngineKey, GroupState, PartitionState, Record};
use flin_data::operation::{ExpireCondition, ExpireTime, Write};
use flin_data::restore::{RestoreWrite, Row};
use flin_fakes::MemoryEngine;
use flin_groups::executor::replay::replay;
use flin_storage::engine::{Engine, Reader};
use flin_storage::ids::{FeatureLevel, LogIndex, PartitionId, Timestamp};
use flin_storage::log::{Entry, EntryKind, Log, LogEdit};

use crate::test_cluster::regrouping::{HandoverTest, OTHER};
use crate::test_cluster::{GROUP, PARTITION};

/// A replica of two partitions with a backlog of unapplied entries. Each entry increments the key
/// `n` in both partitions.
struct Backlog {
    engine: Arc<MemoryEngine>,
    log: Arc<dyn Log>,
    /// The index of the last entry before the backlog, at which `n` is 1.
    before: LogIndex,
}

impl Backlog {
    fn new() -> Self {
        let test = HandoverTest::merged();
        let leader = test.leader(GROUP).expect("a leader");
        let engine = test.engines[leader].clone();
        let log = test.cluster.nodes[leader].log.clone();
        Backlog { before: group(&engine).applied, engine, log }
    }

    /// Appends one entry for each of `writes`, directing the write to the second partition. All
    /// earlier entries must have been applied.
    fn append(&self, writes: impl IntoIterator<Item = Write>) {
        let GroupState { applied, applied_term: term, .. } = group(&self.engine);
        let entry = |(write, number): (Write, u64)| {
            let increment = Write::Increment { key: "n".into(), by: 1 };
            let section = |partition, writes: &[Write]| {
                let state = PartitionState::load(&*self.engine, partition).expect("it is readable");
                let index = LogIndex(state.expect("it exists").applied.0 + number);
                Section::new(partition, index, Digest(0), writes)
            };
            let writes = [increment, write];
            let sections = vec![section(PARTITION, &writes[..1]), section(OTHER, &writes)];
            let level = FeatureLevel::THIRD;
            let stamp = Timestamp(1);
            let data = Envelope { level, stamp, sections, step: None }.encode();
            Entry { index: LogIndex(applied.0 + number), term, kind: EntryKind::Command, data }
        };

        let entries = writes.into_iter().zip(1..).map(entry).collect();
        self.log
            .write(&[LogEdit::Append { group: GROUP, entries }])
            .expect("they follow the last one");
    }

    /// Applies the entries and returns the number of engine batches that were written.
    fn apply(&self) -> usize {
        self.engine.flush().expect("it does not fail");
        let engine: Arc<dyn Engine> = self.engine.clone();
        replay(&engine, &*self.log, GROUP, group(&self.engine)).expect("the entries are valid");
        self.engine.unflushed_batches()
    }

    /// Returns the number of entries that the engine has applied, and checks that each was applied
    /// exactly once in both partitions.
    fn applied(&self) -> u64 {
        let count = group(&self.engine).applied.0 - self.before.0;
        let expected = Bytes::from((1 + count).to_string());
        assert_eq!(
            [PARTITION, OTHER].map(|partition| self.value(partition, "n")),
            [&expected; 2].map(Bytes::clone)
        );
        count
    }

    fn value(&self, partition: PartitionId, key: &str) -> Bytes {
        let row = self.engine.get(&EngineKey::Data(key.as_bytes()).to_bytes(partition));
        Record::parse(&row.expect("it is readable").expect("it exists")).expect("a record").value
    }

    /// Applies the entries and then simulates a power failure that preserves only the first engine
    /// batch. Returns the number of batches that were written.
    fn apply_and_crash(&self) -> usize {
        let batches = self.apply();
        self.engine.crash(1);
        batches
    }
}

fn group(engine: &MemoryEngine) -> GroupState {
    GroupState::load(engine, GROUP).expect("it is readable").expect("it exists")
}

#[test]
fn small_entries_form_one_batch_and_keep_their_order_in_each_partition() {
    let backlog = Backlog::new();
    let digits = (0..100).map(|number| (number % 10).to_string());
    let append = |digit: String| Write::Append { key: "text".into(), value: digit.into() };
    backlog.append(digits.clone().map(append));
    assert_eq!((backlog.apply(), backlog.applied()), (1, 100));
    assert_eq!(backlog.value(OTHER, "text"), digits.collect::<String>());
}

#[test]
fn long_entries_are_split_into_batches_at_entry_boundaries() {
    let backlog = Backlog::new();
    backlog.append((0..3).map(|_| Write::set("long", vec![0; 1_200 << 10])));
    assert_eq!((backlog.apply_and_crash(), backlog.applied()), (2, 2));
    assert_eq!((backlog.apply(), backlog.applied()), (1, 3));
}

#[test]
fn short_entries_that_rewrite_too_much_for_one_batch_are_applied_once() {
    let backlog = Backlog::new();
    let keys = (0..6).map(|number| format!("large-{number}"));
    backlog.append(keys.clone().map(|key| Write::set(key, vec![0; RUN_BYTES_MAX / 5])));
    backlog.apply();

    let at = ExpireTime::In(60_000);
    let condition = ExpireCondition::Always;
    backlog.append(keys.map(|key| Write::Expire { key: key.into(), at, condition }));
    assert_eq!((backlog.apply_and_crash(), backlog.applied()), (2, 6 + 5));
    assert_eq!((backlog.apply(), backlog.applied()), (1, 6 + 6));
}

#[test]
fn restored_rows_are_in_the_engine_before_the_next_entry_of_their_partition() {
    let key = EngineKey::Data(b"text").to_bytes(OTHER);
    let mut value = Vec::new();
    Record::string(None, "restored").write(&mut value);
    let restore = |write| Write::Restore { id: 1, write };
    let backlog = Backlog::new();
    backlog.append([
        Write::Atomic(vec![Write::Flush, restore(RestoreWrite::Begin { index_offset: 0 })]),
        restore(RestoreWrite::Rows(vec![Row { key, value: value.into() }])),
        restore(RestoreWrite::Finish),
        Write::Append { key: "text".into(), value: " and changed".into() },
    ]);

    assert_eq!(backlog.apply_and_crash(), 2);
    assert_eq!([backlog.value(PARTITION, "n"), backlog.value(OTHER, "text")], ["3", "restored"]);
    backlog.apply();
    assert_eq!(backlog.value(OTHER, "text"), "restored and changed");
}
