//! Tests of transactions from the point of view of a single partition.

use bytes::Bytes;
use flin_data::command::Command;
use flin_data::operation::{
    End, ExpireCondition, ExpireTime, ListRead, ListWrite, Read, Refusal, Reply, Write,
};
use flin_data::partitioner::Partitioner;
use flin_data::read::ReadOutcome;
use flin_data::transaction::{
    ALL_KEYS, Abort, Fetch, OptimisticTxn, Rows, Source, Status, TransactionId, TransactionRead,
    TransactionWrite, Vote, is_locked,
};
use flin_storage::ids::{LogIndex, PartitionId, Timestamp};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::partition::Partition;
use crate::strategies;

pub const NOW: u64 = 1_000;
pub const COMMIT: TransactionWrite = TransactionWrite::Finish { commit: true };
pub const LOCKED: Reply = Reply::Refused(Refusal::Locked);

impl Source for Partition {
    fn fetch(&self, key: &Bytes, fetch: Fetch) -> Result<Rows, Abort> {
        let read = Read::Transaction(TransactionRead::Rows { key: key.clone(), fetch });
        Rows::from_reply(Source::read(self, PartitionId(0), read)?).ok_or(Abort::Unavailable)
    }

    fn read(&self, _: PartitionId, read: Read) -> Result<Reply, Abort> {
        let ReadOutcome::Reply(reply) = self.try_read(NOW, &read) else {
            panic!("{read:?} has no reply")
        };
        Ok(reply)
    }
}

/// Runs `writes` in a transaction that has a second participant. Returns the replies and the
/// transaction's `Prepare`.
pub fn run(partition: &Partition, writes: Vec<Write>) -> (Vec<Reply>, TransactionWrite) {
    let mut txn =
        OptimisticTxn::new(Partitioner::new(1), Timestamp(NOW)).with_feature_level(partition.level);
    let mut transaction = txn.transaction(partition);
    let replies =
        writes.into_iter().map(|write| transaction.write(write).expect("a valid reply")).collect();
    transaction.read(get("read")).expect("a valid reply");
    let (_, mut prepare) =
        txn.into_commit().expect("it is small").prepares.pop_first().expect("it has a key");
    prepare.participants.push(PartitionId(1));
    (replies, TransactionWrite::Prepare(prepare.into()))
}

pub fn step(partition: &mut Partition, nonce: u64, write: TransactionWrite) -> Status {
    let write = Write::Transaction { id: TransactionId { started: Timestamp(NOW), nonce }, write };
    let received = Write::decode_all(Write::encode_all(&[write])).expect("a valid reply").remove(0);
    Vote::from_reply(partition.write(NOW, received)).expect("a valid reply").status
}

fn get(key: &'static str) -> Read {
    Read::Get { key: key.into() }
}

fn reply(partition: &Partition, read: Read) -> Reply {
    Source::read(partition, PartitionId(0), read).expect("a valid reply")
}

fn push(value: &'static str) -> Write {
    Write::List {
        key: "list".into(),
        write: ListWrite::Push { values: vec![value.into()], end: End::Back, if_present: false },
    }
}

proptest! {
    #[test]
    fn writes_behave_the_same_inside_and_outside_a_transaction(
        before in vec(strategies::single_write(), 0..40),
        mut writes in vec(strategies::single_write(), 0..20),
        reads in vec(strategies::read(), 30),
    ) {
        let [mut plain, mut transactional] = [Partition::default(), Partition::default()];
        for partition in [&mut plain, &mut transactional] {
            partition.run([Command { stamp: Timestamp(NOW), writes: before.clone() }]);
        }

        writes.retain(|write| !write.keys().is_empty());
        let expected: Vec<Reply> =
            writes.iter().map(|write| plain.write(NOW, write.clone())).collect();
        let (replies, prepare) = run(&transactional, writes);

        prop_assert_eq!(replies, expected);
        prop_assert_eq!(step(&mut transactional, 1, prepare), Status::Prepared);
        prop_assert_eq!(step(&mut transactional, 1, COMMIT), Status::Committed);
        prop_assert!(transactional.store.0.keys().eq(plain.store.0.keys()));
        let is_version =
            |read: &_| matches!(read, Read::Version { .. } | Read::VersionSince { .. });
        for read in reads.into_iter().filter(|read| !is_version(read)) {
            prop_assert_eq!(reply(&transactional, read.clone()), reply(&plain, read));
        }
    }
}

#[test]
fn prepare_fails_after_a_change_of_a_key_that_was_only_read() {
    let mut partition = Partition::default();
    let (_, prepare) = run(&partition, vec![Write::set("a", "1")]);
    partition.write(NOW, Write::set("read", "changed"));
    assert_eq!(step(&mut partition, 1, prepare), Status::Aborted);
}

#[test]
fn lock_blocks_conflicting_and_subsequent_writes_and_reads_of_changed_keys() {
    let mut partition = Partition::default();
    let (_, prepare) = run(&partition, vec![Write::set("a", "1")]);
    step(&mut partition, 1, prepare);
    let writes = ["free", "read", "behind"].map(|key| Write::set(key, "2")).into();
    assert_eq!(
        partition.run([Command { stamp: Timestamp(NOW), writes }]),
        [[Reply::Ok, LOCKED, LOCKED]]
    );
    assert_eq!(partition.write(NOW, Write::Flush), LOCKED);
    let waits = |read| is_locked(&partition.state.transactions, &[read], partition.state.applied);
    assert_eq!([get("a"), Read::Count, get("read")].map(waits), [true, true, false]);
    step(&mut partition, 1, TransactionWrite::Finish { commit: false });
    assert_eq!(reply(&partition, get("a")), Reply::Nil);
    assert_eq!(partition.write(NOW, Write::set("a", "2")), Reply::Ok);
}

#[test]
fn prepare_that_comes_after_an_inquiry_fails() {
    let mut partition = Partition::default();
    step(&mut partition, 9, COMMIT);
    let (_, prepare) = run(&partition, vec![Write::set("a", "1")]);
    assert_eq!(
        step(&mut partition, 1, TransactionWrite::Inquire { after: LogIndex(0) }),
        Status::Aborted
    );
    assert_eq!(step(&mut partition, 1, prepare), Status::Aborted);
}

#[test]
fn dropped_outcome_is_not_mistaken_for_an_abort() {
    let mut partition = Partition::default();
    let inquire = TransactionWrite::Inquire { after: partition.state.applied };
    let (_, prepare) = run(&partition, vec![Write::set("a", "1")]);
    step(&mut partition, 1, prepare);
    step(&mut partition, 1, COMMIT);
    assert_eq!(step(&mut partition, 1, inquire.clone()), Status::Committed);
    step(&mut partition, 1, TransactionWrite::Forget { by_coordinator: false });
    assert_eq!(step(&mut partition, 1, inquire), Status::Forgotten);
}

#[test]
fn locked_key_keeps_its_elements_even_if_it_expires() {
    let mut partition = Partition::default();
    let key = Bytes::from("list");
    partition.write(NOW, push("a"));
    partition.write(
        NOW,
        Write::Expire {
            key: key.clone(),
            at: ExpireTime::In(5),
            condition: ExpireCondition::Always,
        },
    );

    let (_, prepare) = run(&partition, vec![push("b"), Write::Persist { key: key.clone() }]);
    step(&mut partition, 1, prepare);

    assert_eq!(partition.write(NOW + 10, Write::ExpireDue { limit: 10 }), Reply::Int(0));
    step(&mut partition, 1, COMMIT);
    let values =
        reply(&partition, Read::List { key, read: ListRead::Range { start: 0, stop: -1 } });
    assert_eq!(values, Reply::Array(vec![Reply::Bytes("a".into()), Reply::Bytes("b".into())]));
}

#[test]
fn older_transaction_waits_for_a_lock_and_younger_one_gives_up() {
    let mut partition = Partition::default();
    let lock =
        |nonce| step(&mut partition, nonce, TransactionWrite::Lock { keys: vec!["a".into()] });
    assert_eq!([2, 1, 3].map(lock), [Status::Locked, Status::Busy, Status::Aborted]);
}

fn lock_all_keys() -> TransactionWrite {
    TransactionWrite::Lock { keys: vec![ALL_KEYS.clone()] }
}

/// Runs a transaction that has locked all keys, counts them and adds one. Returns its `Prepare`.
fn count_and_add(partition: &Partition) -> TransactionWrite {
    let mut txn =
        OptimisticTxn::new(Partitioner::new(1), Timestamp(NOW)).with_feature_level(partition.level);
    let mut transaction = txn.transaction(partition);
    transaction.read_committed(PartitionId(0), Read::Count).expect("a valid reply");
    transaction.write(Write::set("seat", "1")).expect("a valid reply");
    assert!(txn.needs_all_keys_locked());

    let mut commit = txn.into_commit().expect("it is small");
    commit.require_all_keys_locked(&[0, 1].map(|id| (PartitionId(id), partition.state.applied)));
    let (_, prepare) = commit.prepares.pop_first().expect("it has a key");
    TransactionWrite::Prepare(prepare.into())
}

#[test]
fn lock_on_all_keys_stops_new_keys_until_its_transaction_finishes() {
    let mut partition = Partition::at_level_6();
    assert_eq!(step(&mut partition, 1, lock_all_keys()), Status::Locked);
    assert_eq!(step(&mut partition, 2, lock_all_keys()), Status::Aborted);
    assert_eq!(partition.write(NOW, Write::set("new", "1")), LOCKED);
    let (_, other) = run(&partition, vec![Write::set("new", "1")]);
    assert_eq!(step(&mut partition, 3, other), Status::Aborted);

    let prepare = count_and_add(&partition);
    assert_eq!(step(&mut partition, 1, prepare), Status::Prepared);
    assert_eq!(partition.write(NOW, Write::set("new", "1")), LOCKED);

    assert_eq!(step(&mut partition, 1, COMMIT), Status::Committed);
    assert_eq!(partition.write(NOW, Write::set("new", "1")), Reply::Ok);
}

#[test]
fn prepare_fails_if_the_lock_on_all_keys_was_interrupted() {
    for locks_again in [false, true] {
        let mut partition = Partition::at_level_6();
        step(&mut partition, 1, lock_all_keys());
        let prepare = count_and_add(&partition);

        step(&mut partition, 1, TransactionWrite::Unlock);
        if locks_again {
            assert_eq!(step(&mut partition, 1, lock_all_keys()), Status::Locked);
        }
        assert_eq!(step(&mut partition, 1, prepare), Status::Aborted);
    }
}
