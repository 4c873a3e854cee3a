//! Tests that WATCH detects every write to the watched key, at feature level 3 and above.

use flin_data::operation::{Condition, Expiry, Message, QueueWrite, Read, Reply, Write};
use flin_data::partitioner::Partitioner;
use flin_data::transaction::{OptimisticTxn, Status, TransactionWrite};
use flin_storage::ids::{FeatureLevel, Timestamp};

use crate::partition::Partition;
use crate::transactions::{COMMIT, NOW, run, step};

fn set() -> Write {
    Write::set("k", "free")
}

fn set_expiring() -> Write {
    Write::Set {
        key: "k".into(),
        value: "free".into(),
        expiry: Expiry::In(1),
        condition: Condition::Always,
        return_old: false,
    }
}

fn delete(key: &str) -> Write {
    Write::Delete { keys: vec![key.to_owned().into()] }
}

fn watch(partition: &mut Partition, now: u64) -> u64 {
    partition
        .read(now, &Read::Version { key: "k".into() })
        .to_integer()
        .expect("a mark")
        .cast_unsigned()
}

/// Returns whether EXEC runs if the writes in `during` happen after WATCH. The writes are 10 ms
/// apart.
fn exec_succeeds(before: &[Write], during: &[Write]) -> bool {
    let mut partition = Partition::at_level_3();
    let mut times = (NOW..).step_by(10);
    let mut now = || times.next().expect("endless");
    // A final no-op write advances the clock without removing expired records.
    let idle = [delete("absent")];

    before.iter().chain(&idle).for_each(|write| drop(partition.write(now(), write.clone())));
    let mark = watch(&mut partition, now());
    during.iter().chain(&idle).for_each(|write| drop(partition.write(now(), write.clone())));

    let is_same = watch(&mut partition, now()) == mark;
    let exec = Write::IfUnchanged { marks: vec![("k".into(), mark)], writes: Vec::new() };
    assert_eq!(partition.write(now(), exec) != Reply::Nil, is_same, "reads and writes agree");
    is_same
}

#[test]
fn value_changed_and_changed_back_aborts_the_transaction() {
    for change in [Write::set("k", "taken"), delete("k"), Write::Flush, delete("absent")] {
        assert!(!exec_succeeds(&[set()], &[change, set()]));
    }
}

#[test]
fn key_created_and_deleted_aborts_the_transaction() {
    let histories = [
        vec![set(), delete("k")],
        vec![Write::Atomic(vec![set(), delete("k")])],
        vec![set(), Write::Flush],
        vec![set(), Write::Rename { key: "k".into(), to: "other".into() }],
        vec![set_expiring()],
        vec![set_expiring(), Write::ExpireDue { limit: 9 }],
    ];
    for before in histories.iter().chain([&Vec::new()]) {
        for during in &histories {
            assert!(!exec_succeeds(before, during), "{before:?}, then {during:?}");
        }
    }
}

#[test]
fn other_keys_and_removal_of_already_expired_keys_do_not_abort() {
    let others = (0..50)
        .map(|number| number.to_string())
        .flat_map(|key| [Write::set(key.clone(), "1"), delete(&key)]);
    let during: Vec<_> = others.chain([Write::ExpireDue { limit: 9 }]).collect();
    for before in [&[][..], &[set()], &[set(), delete("k")], &[set_expiring()]] {
        assert!(exec_succeeds(before, &during), "{before:?}");
    }
}

#[test]
fn key_created_and_deleted_in_a_transaction_fails_only_prepares_that_watch_it() {
    let mut partition = Partition::at_level_3();
    step(&mut partition, 0, COMMIT);
    let mark = Read::Version { key: "k".into() };
    let get = Read::Get { key: "k".into() };
    for (nonce, read, status) in
        [(1, &mark, Status::Aborted), (2, &mark, Status::Aborted), (3, &get, Status::Committed)]
    {
        let mut txn = OptimisticTxn::new(Partitioner::new(1), Timestamp(NOW));
        let reply = txn.transaction(&partition).read(read.clone());
        assert_eq!(reply, Ok(partition.read(NOW, read)));
        let (_, prepare) = txn.into_commit().unwrap().prepares.pop_first().unwrap();
        let (reads, expected) = prepare.checks(partition.level);
        assert_eq!(partition.read(NOW, &reads[0]), expected[0]);

        let (_, other) = run(&partition, vec![set(), delete("k")]);
        step(&mut partition, 10 + nonce, other);
        step(&mut partition, 10 + nonce, COMMIT);

        assert_eq!(partition.read(NOW, &reads[0]) == expected[0], status == Status::Committed);
        assert_eq!(step(&mut partition, nonce, TransactionWrite::Prepare(prepare.into())), status);
    }
}

#[test]
fn transactional_push_aborts_if_its_queue_was_created_and_deleted_with_the_same_ids() {
    let queue = |write| Write::Queue { key: "k".into(), write };
    let push = || {
        let messages = vec![Message::default()];
        queue(QueueWrite::Push {
            messages,
            priority: 0,
            delay_ms: 0,
            ttl_ms: None,
            to_shard: false,
        })
    };
    for (has_come, status) in [(false, Status::Prepared), (true, Status::Aborted)] {
        let mut partition = Partition::at_level_3();
        step(&mut partition, 0, COMMIT);
        let (ids, prepare) = run(&partition, vec![push()]);

        if has_come {
            assert_eq!(partition.write(NOW, push()), ids[0]);
            partition.write(NOW, queue(QueueWrite::Delete));
        }
        assert_eq!(step(&mut partition, 1, prepare), status);
    }
}

#[test]
fn transactional_push_does_not_watch_other_absent_keys() {
    let messages = vec![Message::default()];
    let to_shard = false;
    let write = QueueWrite::Push { messages, priority: 0, delay_ms: 0, ttl_ms: None, to_shard };
    let mut partition = Partition::at_level_3();
    step(&mut partition, 0, COMMIT);
    let (_, prepare) = run(&partition, vec![set(), Write::Queue { key: "queue".into(), write }]);

    partition.write(NOW, set());
    partition.write(NOW, delete("k"));
    assert_eq!(step(&mut partition, 1, prepare), Status::Prepared);
}

/// A transaction can copy a key with blocks into a partition whose leader has not learnt of level 3
/// yet.
#[test]
fn lower_level_entry_changes_the_version_of_a_key_with_blocks() {
    let mut partition = Partition::at_level_3();
    let marks = [(3, "a"), (2, "b"), (2, "c")].map(|(level, value)| {
        partition.level = FeatureLevel(level);
        partition
            .write(NOW, Write::SetRange { key: "k".into(), offset: 50_000, value: value.into() });
        watch(&mut partition, NOW)
    });
    assert_ne!(marks[1], marks[2]);
}
