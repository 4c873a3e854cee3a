//! Tests a flush from the perspective of a single partition.

use bytes::Bytes;
use flin_data::command::Command;
use flin_data::database::Database;
use flin_data::operation::{Read, Reply, Write};
use flin_data::restore::RestoreWrite;
use flin_data::transaction::{
    PrepareFlush, Status, TransactionId, TransactionRead, TransactionWrite, is_locked,
};
use flin_storage::ids::{LogIndex, PartitionId, Timestamp};

use crate::partition::Partition;
use crate::transactions::{COMMIT, LOCKED, NOW, run, step};

const ABORT: TransactionWrite = TransactionWrite::Finish { commit: false };
const APPLIED: Read = Read::Transaction(TransactionRead::Applied);
const FLUSH: u64 = 9;

fn key(database: i64, name: impl ToString) -> Bytes {
    Database::new(database).expect("a client database").key(&name.to_string().into())
}

fn script_key() -> Bytes {
    Database::SYSTEM.key(&"script".into())
}

fn fill(database: i64, keys: usize) -> Write {
    Write::SetMany { pairs: (0..keys).map(|name| (key(database, name), "v".into())).collect() }
}

fn prepare(database: Option<i64>) -> TransactionWrite {
    prepare_after(LogIndex(1_000), database)
}

fn prepare_after(read_index: LogIndex, database: Option<i64>) -> TransactionWrite {
    TransactionWrite::PrepareFlush(Box::new(PrepareFlush {
        participants: vec![PartitionId(0), PartitionId(1)],
        read_index,
        database: database.and_then(Database::new),
    }))
}

fn flush_step(write: TransactionWrite) -> Write {
    Write::Transaction { id: TransactionId { started: Timestamp(NOW), nonce: FLUSH }, write }
}

fn keys(partition: &Partition) -> Vec<Bytes> {
    partition.records().into_keys().map(Bytes::from).collect()
}

#[test]
fn prepared_flush_locks_its_databases_and_no_others() {
    for (database, locked) in [(Some(1), [false, true, false]), (None, [true, true, false])] {
        let mut partition = Partition::default();
        assert_eq!(step(&mut partition, FLUSH, prepare(database)), Status::Prepared);
        for (key, locked) in [key(0, "a"), key(1, "a"), script_key()].into_iter().zip(locked) {
            let read = [Read::Get { key: key.clone() }];
            assert_eq!(is_locked(&partition.state.transactions, &read, LogIndex(0)), locked);
            assert_eq!(partition.write(NOW, Write::set(key.clone(), "v")) == LOCKED, locked);
            let lock = step(&mut partition, 1, TransactionWrite::Lock { keys: vec![key] });
            assert_eq!(lock == Status::Busy, locked);
            step(&mut partition, 1, ABORT);
        }
        let (_, transaction) = run(&partition, vec![Write::set(key(1, "b"), "v")]);
        assert_eq!(step(&mut partition, 2, transaction), Status::Aborted);
    }
}

#[test]
fn aborted_flush_removes_nothing() {
    let mut partition = Partition::default();
    partition.write(NOW, fill(0, 3));
    step(&mut partition, FLUSH, prepare(None));
    assert_eq!(step(&mut partition, FLUSH, ABORT), Status::Aborted);
    assert_eq!(partition.write(NOW, Write::set("more", "v")), Reply::Ok);
    assert_eq!(keys(&partition).len(), 4);
}

#[test]
fn flush_waits_for_the_transaction_that_prepared_before_it_and_removes_its_keys() {
    let mut partition = Partition::default();
    let (_, transaction) = run(&partition, vec![Write::set("a", "1")]);
    step(&mut partition, 1, transaction);
    assert_eq!(step(&mut partition, FLUSH, prepare(None)), Status::Prepared);
    assert_eq!(step(&mut partition, FLUSH, COMMIT), Status::Busy);
    assert_eq!(step(&mut partition, 1, COMMIT), Status::Committed);
    assert_eq!(step(&mut partition, FLUSH, COMMIT), Status::Committed);
    assert_eq!(keys(&partition), [""; 0]);
}

#[test]
fn transaction_that_read_before_a_flush_cannot_prepare_after_it() {
    let mut partition = Partition::default();
    step(&mut partition, FLUSH, TransactionWrite::Unlock);
    let (_, transaction) = run(&partition, vec![Write::set("absent", "1")]);
    step(&mut partition, FLUSH, prepare(None));
    step(&mut partition, FLUSH, COMMIT);
    assert_eq!(step(&mut partition, 1, transaction), Status::Aborted);
}

#[test]
fn flush_prepare_succeeds_at_its_read_index_unless_it_was_fenced_out() {
    let inquire = TransactionWrite::Inquire { after: LogIndex(0) };
    for (is_fenced_out, status) in [(false, Status::Prepared), (true, Status::Aborted)] {
        let mut partition = Partition::default();
        step(&mut partition, 1, inquire.clone());
        let index = partition.read(NOW, &APPLIED).to_integer().expect("an index").unsigned_abs();
        if is_fenced_out {
            step(&mut partition, FLUSH, inquire.clone());
        }
        assert_eq!(step(&mut partition, FLUSH, prepare_after(LogIndex(index), None)), status);
        assert!(!is_locked(&partition.state.transactions, &[APPLIED], LogIndex(u64::MAX)));
    }
}

#[test]
fn flush_alongside_other_keys_takes_the_same_steps_regardless_of_run_boundaries() {
    for sizes in [[0, 0], [999, 0], [1_000, 0], [1_000, 1], [700, 700], [2_500, 600]] {
        let mut writes = vec![Write::set(script_key(), "v"), fill(0, sizes[0]), fill(3, sizes[1])];
        writes.push(flush_step(prepare(None)));
        writes.extend(vec![flush_step(COMMIT); (sizes[0] + sizes[1]) / 1_000 + 1]);
        let commands =
            writes.into_iter().map(|write| Command { stamp: Timestamp(NOW), writes: vec![write] });
        let commands: Vec<_> = commands.collect();

        let outcomes = [1, 2, 3, 100].map(|run_length| {
            let mut partition = Partition::default();
            let runs = commands.chunks(run_length);
            let replies: Vec<_> = runs.flat_map(|run| partition.run(run.to_vec())).collect();
            assert_eq!(keys(&partition), [script_key()], "{sizes:?}");
            assert!(!partition.state.transactions.has_locks(), "{sizes:?}");
            (replies, partition.store)
        });
        assert!(outcomes.iter().all(|outcome| *outcome == outcomes[0]), "{sizes:?}");
    }
}

#[test]
fn first_step_of_a_flush_is_short_from_level_6() {
    for (mut partition, expected) in
        [(Partition::at_level_5(), [1_001, 1, 1]), (Partition::at_level_6(), [1_937, 937, 1])]
    {
        partition.write(NOW, fill(0, 1));
        partition.write(NOW, fill(3, 2_000));
        partition.write(NOW, flush_step(prepare(Some(3))));

        let remaining = [(); 3].map(|()| {
            partition.write(NOW, flush_step(COMMIT));
            keys(&partition).len()
        });
        assert_eq!(remaining, expected);
        assert!(!partition.state.transactions.has_locks());
    }
}

#[test]
fn only_a_flush_of_all_databases_abandons_a_restore() {
    let mut partition = Partition::default();
    partition.write(NOW, Write::Restore { id: 1, write: RestoreWrite::Begin { index_offset: 0 } });
    assert_eq!(step(&mut partition, 1, prepare(Some(0))), Status::Restoring);
    assert_eq!(step(&mut partition, FLUSH, prepare(None)), Status::Prepared);
    assert_eq!(step(&mut partition, FLUSH, COMMIT), Status::Committed);
    assert_eq!(partition.write(NOW, Write::set("a", "v")), Reply::Ok);
}
