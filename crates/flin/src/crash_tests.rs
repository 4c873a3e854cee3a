//! Tests of power failures, full disks and failed syncs, with a disk and an engine in memory that
//! lose what was not flushed.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use flin_data::operation::{Condition, Read, Reply, Write};
use flin_engine::log::{LogOptions, SharedLog};
use flin_engine::table::{Table, TableOptions};
use flin_fakes::{Crash, MemoryDisk, MemoryEngine};
use flin_storage::engine::Reader as _;
use flin_storage::ids::Timestamp;
use proptest::prelude::*;

use crate::batch::{bytes, set};
use crate::clock::Clock;
use crate::database::{self, Database, Dependencies};
use crate::error::{Error, Result};
use crate::options::Durability::{self, Fsync, Relaxed};

/// A machine with one database on it.
#[derive(Default)]
struct Machine {
    disk: MemoryDisk,
    engine: MemoryEngine,
    /// The size at which the engine gets the dirty rows; with 0 it gets each write at once.
    dirty_bytes_max: usize,
    clock_ms: Arc<AtomicU64>,
}

impl Machine {
    fn open(&self, durability: Durability) -> Result<Database> {
        // Short segments, so that a test fills several.
        let options = LogOptions {
            segment_bytes: 4 << 10,
            budget_bytes: 16 << 10,
            cache_bytes: 0,
            prefill: false,
        };
        let log = SharedLog::open(self.disk.clone(), Path::new("/log"), options);
        let log = log.map_err(Error::of_opened_log)?;
        if !database::exists(&log) {
            database::create(&log).map_err(Error::of_opened_log)?;
        }
        let clock_ms = self.clock_ms.clone();
        let dependencies = Dependencies {
            engine: Box::new(Table::new(
                self.engine.clone(),
                TableOptions { dirty_bytes: self.dirty_bytes_max, cache_bytes: 1 << 16 },
            )),
            log: Box::new(log),
            clock: Clock::from(move || Timestamp(clock_ms.load(Ordering::Relaxed))),
            directory: None,
        };
        Database::open(dependencies, durability)
    }

    /// The engine flushes independently of the log, so any number of its last batches is lost.
    fn lose_power(&self, seed: u64) {
        self.engine.crash(self.engine.unflushed_batches() * (seed % 4) as usize / 4);
        self.disk.crash(Crash::Torn { seed });
    }
}

fn get(database: &Database, key: impl AsRef<[u8]>) -> Reply {
    database.read(&Read::Get { key: bytes(key) }).unwrap()
}

fn number(index: u64) -> Write {
    set(format!("{index}"), [7; 100], None, Condition::Always)
}

/// The number of writes that are there, all without a gap from the first one.
fn numbers(database: &Database) -> u64 {
    let there = (0..).take_while(|index| get(database, index.to_string()) != Reply::Nil).count();
    let Reply::Int(keys) = database.read_snapshot(&Read::Count).unwrap() else { panic!("a count") };
    assert_eq!(there as i64, keys, "nothing is there without what was written before it");
    there as u64
}

#[derive(Clone, Debug)]
struct Run {
    /// Changes of the disk until the power fails.
    operations: u64,
    dirty_bytes_max: usize,
    /// After how many writes the log is truncated, and after how many it is synced.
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

/// Writes numbers in order until the power fails, several times, and checks each time what is left.
fn crash_repeatedly(durability: Durability, runs: Vec<Run>) {
    let mut machine = Machine::default();
    let mut there = 0;
    for run in runs {
        machine.dirty_bytes_max = run.dirty_bytes_max;
        let (mut durable, mut next) = (there, there);
        machine.disk.power_off_after(run.operations);
        // The power may fail before the database is open.
        if let Ok(database) = machine.open(durability) {
            assert_eq!(numbers(&database), there);
            while database.write(number(next)).is_ok() {
                next += 1;
                if durability == Fsync {
                    durable = next;
                }
                if next % run.truncate_every == 0 && database.truncate_log(0).is_err() {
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
        // The last write returned no result, and may be there all the same.
        assert!((durable..=next + 1).contains(&there), "{there} of {durable} to {next}");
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
fn full_disk_refuses_writes_until_there_is_room() {
    let machine = Machine::default();
    let database = machine.open(Fsync).unwrap();
    machine.disk.set_full(true);
    let written = (0..1_000).take_while(|index| database.write(number(*index)).is_ok()).count();
    let refused = database.write(number(written as u64));
    assert!(matches!(refused, Err(Error::TryLater(_))), "{refused:?}");
    assert_eq!(numbers(&database), written as u64);
    machine.disk.set_full(false);
    database.write(number(written as u64)).unwrap();
    assert_eq!(numbers(&machine.open(Fsync).unwrap()), written as u64 + 1);
}

#[test]
fn failed_sync_stops_all_writes_and_loses_nothing() {
    let machine = Machine::default();
    let database = machine.open(Fsync).unwrap();
    database.write(number(0)).unwrap();
    machine.disk.fail_next_sync();
    for _ in 0..2 {
        let stopped = database.write(number(1));
        assert!(matches!(stopped, Err(Error::Stopped(_))), "{stopped:?}");
    }
    assert_eq!(numbers(&database), 1, "reads go on");
    drop(database);
    machine.lose_power(0);
    assert_eq!(numbers(&machine.open(Fsync).unwrap()), 1);
}

#[test]
fn failed_engine_stops_all_writes_until_the_database_is_opened_again() {
    let machine = Machine::default();
    let database = machine.open(Fsync).unwrap();
    machine.engine.set_failing(true);
    assert!(matches!(database.write(number(0)), Err(Error::Stopped(_))));
    machine.engine.set_failing(false);
    assert!(matches!(database.write(number(1)), Err(Error::Stopped(_))));
    drop(database);
    assert_eq!(numbers(&machine.open(Fsync).unwrap()), 1, "the log had the first one");
}

#[test]
fn lost_state_is_rebuilt_from_a_complete_log_and_refused_without_one() {
    let mut machine = Machine::default();
    let database = machine.open(Fsync).unwrap();
    (0..50).for_each(|index| drop(database.write(number(index)).unwrap()));
    drop(database);
    machine.engine = MemoryEngine::new();
    let database = machine.open(Fsync).unwrap();
    assert_eq!(numbers(&database), 50);
    database.truncate_log(0).unwrap();
    drop(database);
    machine.engine = MemoryEngine::new();
    assert!(matches!(machine.open(Fsync), Err(Error::Unusable(_))));
}

#[test]
fn expired_key_is_absent_at_once_and_leaves_nothing_behind() {
    let machine = Machine::default();
    let database = machine.open(Fsync).unwrap();
    let now = |ms| machine.clock_ms.store(ms, Ordering::Relaxed);
    now(1_000);
    let ttl = Some(Duration::from_millis(50));
    database.write(set("session", "ada", ttl, Condition::Always)).unwrap();
    now(1_049);
    assert_eq!(get(&database, "session"), Reply::Bytes("ada".into()));
    now(1_050);
    assert_eq!(get(&database, "session"), Reply::Nil);
    assert_eq!(database.read_snapshot(&Read::Count).unwrap(), Reply::Int(0));
    now(1_000);
    assert_eq!(get(&database, "session"), Reply::Nil, "a clock that is set back revives nothing");

    let pairs = || {
        let mut pairs = 0;
        let count = &mut |_: &[u8], _: &[u8]| {
            pairs += 1;
            std::ops::ControlFlow::Continue(())
        };
        machine.engine.scan(&[], &[0xFF], count).unwrap();
        pairs
    };
    assert!(pairs() > 1);
    database.remove_expired().unwrap();
    assert_eq!(pairs(), 1, "only the record of the group is left");
}
