//! Tests for power failures, full disks and failed syncs. They use an in-memory disk and engine
//! that lose any data that has not been flushed.

mod machine;
mod processes;
mod queues;
mod replay;
mod steps;
mod time;
mod values;

use std::sync::atomic::Ordering;
use std::time::Duration;

use flin_data::operation::Reply;
use flin_fakes::MemoryEngine;
use flin_storage::engine::Reader as _;
use proptest::prelude::*;

use self::machine::{Database, Machine};
use crate::batch::{Batch, record_key};
use crate::database::Condition;
use crate::error::{Error, Result};
use crate::options::Durability::{self, Fsync, Relaxed};
use crate::value_log::ValueDisk;

fn get(database: &Database, key: impl AsRef<[u8]>) -> Reply {
    database.get(&record_key(key.as_ref())).unwrap().map_or(Reply::Nil, Reply::Bytes)
}

impl<D: ValueDisk> crate::database::Database<D> {
    fn put(&self, batch: Batch) -> Result<Reply> {
        self.write_batch(batch, Condition::Always)
    }
}

fn set(key: &str, value: impl AsRef<[u8]>) -> Batch {
    Batch::of(key.as_bytes(), Some(value.as_ref()), None)
}

/// Returns the write with the given index. Every second value is long enough to stay in the log.
fn number(index: u64) -> Batch {
    set(&index.to_string(), vec![7; [100, 300][index as usize % 2]])
}

/// Returns the number of writes that survived, and checks that they form a prefix without gaps.
fn numbers(database: &Database) -> u64 {
    let present = (0..).take_while(|index| get(database, index.to_string()) != Reply::Nil).count();
    let Reply::Int(keys) = database.count().unwrap() else { panic!("a count") };
    assert_eq!(present as i64, keys, "no write survives without the writes before it");
    present as u64
}

#[derive(Clone, Debug)]
struct Run {
    /// The number of disk operations before the power fails.
    operations: u64,
    dirty_bytes_max: usize,
    /// The number of writes between log truncations, and the number of writes between syncs.
    truncate_every: u64,
    sync_every: u64,
    seed: u64,
}

fn runs() -> impl Strategy<Value = Vec<Run>> {
    let run = (0..120_u64, 0..5_000_usize, 1..40_u64, 1..40_u64, any::<u64>());
    let run = run.prop_map(|(operations, dirty_bytes_max, truncate_every, sync_every, seed)| Run {
        operations,
        dirty_bytes_max,
        truncate_every,
        sync_every,
        seed,
    });
    prop::collection::vec(run, 1..5)
}

/// Writes numbers in order until the power fails, and checks which writes survived. Repeats this
/// for each run.
fn crash_repeatedly(durability: Durability, runs: Vec<Run>) {
    let mut machine = Machine::default();
    let mut there = 0;
    for run in runs {
        machine.dirty_bytes_max = run.dirty_bytes_max;
        let mut durable = there;
        let mut next = there;
        machine.disk.power_off_after(run.operations);

        // The power may fail before the database is open.
        if let Ok(database) = machine.open(durability) {
            assert_eq!(numbers(&database), there);
            while database.put(number(next)).is_ok() {
                next += 1;
                if durability == Fsync {
                    durable = next;
                }
                if next % run.truncate_every == 0 && database.checkpoint().is_err() {
                    break;
                }
                if next % run.sync_every == 0 && database.sync().is_ok() {
                    durable = next;
                }
            }
        }

        assert!(machine.disk.is_powered_off());
        machine.lose_power(run.seed);
        there = numbers(&machine.open(durability).unwrap());
        // The last write was not acknowledged, but it may still have survived.
        assert!(
            (durable..=next + 1).contains(&there),
            "{there} writes survived, expected {durable} to {next} + 1"
        );
    }
}

proptest! {
    #[test]
    fn acknowledged_writes_survive_a_power_failure(runs in runs()) {
        crash_repeatedly(Fsync, runs);
    }

    #[test]
    fn relaxed_writes_survive_a_power_failure_up_to_some_point(runs in runs()) {
        crash_repeatedly(Relaxed, runs);
    }
}

#[test]
fn full_disk_rejects_writes_until_space_is_freed() {
    let machine = Machine::default();
    let database = machine.open(Fsync).unwrap();
    machine.disk.set_full(true);

    let written = (0..1_000).take_while(|index| database.put(number(*index)).is_ok()).count();
    let refused = database.put(number(written as u64));
    assert!(matches!(refused, Err(Error::TryLater(_))), "{refused:?}");
    assert_eq!(numbers(&database), written as u64);

    machine.disk.set_full(false);
    database.put(number(written as u64)).unwrap();
    assert_eq!(numbers(&machine.open(Fsync).unwrap()), written as u64 + 1);
}

#[test]
fn failed_sync_stops_all_writes_and_loses_nothing() {
    let machine = Machine::default();
    let database = machine.open(Fsync).unwrap();
    database.put(number(0)).unwrap();

    machine.disk.fail_next_sync();
    for _ in 0..2 {
        let stopped = database.put(number(1));
        assert!(matches!(stopped, Err(Error::Stopped(_))), "{stopped:?}");
    }
    assert_eq!(numbers(&database), 1, "reads continue");

    drop(database);
    machine.lose_power(0);
    assert_eq!(numbers(&machine.open(Fsync).unwrap()), 1);
}

#[test]
fn failed_engine_stops_all_writes_until_the_database_is_opened_again() {
    let machine = Machine::default();
    let database = machine.open(Fsync).unwrap();
    machine.engine.set_failing(true);
    assert!(matches!(database.put(number(0)), Err(Error::Stopped(_))));
    machine.engine.set_failing(false);
    assert!(matches!(database.put(number(1)), Err(Error::Stopped(_))));
    drop(database);
    assert_eq!(numbers(&machine.open(Fsync).unwrap()), 1, "the log had the first one");
}

#[test]
fn lost_state_is_rebuilt_from_a_complete_log_and_rejected_without_one() {
    let mut machine = Machine::default();
    let database = machine.open(Fsync).unwrap();
    (0..50).for_each(|index| drop(database.put(number(index)).unwrap()));
    drop(database);

    machine.engine = MemoryEngine::new();
    let database = machine.open(Fsync).unwrap();
    assert_eq!(numbers(&database), 50);
    database.checkpoint().unwrap();
    drop(database);

    machine.engine = MemoryEngine::new();
    assert!(matches!(machine.open(Fsync), Err(Error::Unusable(_))));
}

#[test]
fn expired_key_is_absent_immediately_and_leaves_nothing_behind() {
    let machine = Machine::default();
    let database = machine.open(Fsync).unwrap();
    let now = |ms| machine.clock_ms.store(ms, Ordering::Relaxed);

    now(1_000);
    let ttl = Some(Duration::from_millis(50));
    database.put(Batch::of(b"session", Some(b"ada"), ttl)).unwrap();

    now(1_049);
    assert_eq!(get(&database, "session"), Reply::Bytes("ada".into()));
    now(1_050);
    assert_eq!(get(&database, "session"), Reply::Nil);
    assert_eq!(database.count().unwrap(), Reply::Int(0));
    now(1_000);
    assert_eq!(get(&database, "session"), Reply::Nil, "setting the clock back revives no key");

    let pairs = || {
        let mut pairs = 0;
        let count = &mut |_: &[u8], _: &[u8]| {
            pairs += 1;
            std::ops::ControlFlow::Continue(())
        };
        machine.engine.scan(&[], &[0xFF], count).unwrap();
        pairs
    };
    assert_eq!(pairs(), 3, "the key has a record and an expiry, and no hash");
    database.remove_expired().unwrap();
    assert_eq!(pairs(), 1, "only the record of the group is left");
}
