//! Tests for values that stay in the log, and for their garbage collection.

use std::cell::Cell;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use flin_data::keys::ValuePointer;
use flin_data::operation::{ExpireCondition, ExpireTime, Read, Reply, Write};
use flin_fakes::Crash;
use flin_storage::engine::Reader;

use super::machine::{Database, Machine, SEGMENT_BYTES};
use super::steps::{batch, collect, last_step, value};
use super::{get, set};
use crate::batch::{Batch, record_key};
use crate::collector::{Collector, Trigger};
use crate::database::Condition;
use crate::error::{Error, Result};
use crate::options::Durability::{Fsync, Relaxed};

fn started() -> (Machine, Database) {
    let machine = Machine::default();
    let database = machine.open(Relaxed).unwrap();
    (machine, database)
}

fn pointer(machine: &Machine, key: &str) -> Option<ValuePointer> {
    ValuePointer::of(&machine.engine.get(&record_key(key.as_bytes())).unwrap().unwrap())
}

/// Fills a few segments with overwritten values.
fn make_garbage(database: &Database) {
    (0..30).for_each(|_| drop(database.put(set("garbage", value(0))).unwrap()));
}

#[test]
fn power_failure_after_any_operation_of_flushes_and_collections_leaves_whole_batches() {
    for (durability, seed) in [(Fsync, 3), (Relaxed, 0), (Relaxed, 2), (Relaxed, 3)] {
        for operations in 0.. {
            let machine = Machine { dirty_bytes_max: 1_200, ..Machine::default() };
            let mut durable = 0;
            let mut begun = 0;
            machine.disk.power_off_after(operations);

            let mut work = || -> Result<u64> {
                let database = machine.open(durability)?;
                for step in 1..=45 {
                    begun = step;
                    database.put(batch(step))?;
                    durable = if durability == Fsync { step } else { durable };
                    if step % 20 == 0 {
                        collect(&database)?;
                        durable = step;
                    }
                }
                database.empty_log().map(|()| database.values.files().released)
            };
            let released = work();

            println!("{durability:?}, seed {seed}, {operations} operations");
            machine.lose_power(4 * operations + seed);
            let database = machine.open(durability).unwrap();
            let last = last_step(&database);
            assert!(
                (durable..=begun).contains(&last),
                "step {last} survived, expected {durable} to {begun}"
            );

            collect(&database).unwrap();
            assert_eq!(last_step(&database), last);
            let keys = last.min(3) + last.min(1) + last / 5;
            assert_eq!(database.count().unwrap(), Reply::Int(keys as i64));
            if let Ok(released) = released {
                assert!(released >= 4, "{released} files were collected");
                break;
            }
        }
    }
}

#[test]
fn every_way_to_set_a_long_value_stores_a_pointer() {
    let (machine, database) = started();
    let writes = [
        (set("key", value(0)), Condition::Absent),
        (Batch::of(b"key", Some(&value(1)), Some(Duration::from_secs(1))), Condition::Always),
        (set("key", value(2)), Condition::Equal(Some(value(1)))),
        (set("key", value(9)).set("key", value(3)).clone(), Condition::Always),
    ];
    for (number, (batch, condition)) in writes.into_iter().enumerate() {
        database.write_batch(batch, condition).unwrap();
        assert!(pointer(&machine, "key").is_some(), "write {number}");
        assert_eq!(get(&database, "key"), Reply::Bytes(value(number)));
    }
}

#[test]
fn new_expiry_keeps_the_pointer_and_a_collection_keeps_the_expiry() {
    let (machine, database) = started();
    database.put(set("key", value(1))).unwrap();
    let first = pointer(&machine, "key");
    let condition = ExpireCondition::Always;
    database.write(Write::Expire { key: "key".into(), at: ExpireTime::In(50), condition }).unwrap();
    assert_eq!(pointer(&machine, "key"), first);

    make_garbage(&database);
    collect(&database).unwrap();
    assert!(pointer(&machine, "key") > first);
    machine.clock_ms.store(49, Ordering::Relaxed);
    assert_eq!(get(&database, "key"), Reply::Bytes(value(1)));
    machine.clock_ms.store(50, Ordering::Relaxed);
    assert!(database.remove_expired().unwrap());
    assert_eq!(machine.engine.get(&record_key(b"key")).unwrap(), None);
}

#[test]
fn collection_does_not_revert_writes_made_after_its_snapshot() {
    let (_machine, database) = started();
    for key in ["set", "deleted"] {
        database.put(set(key, value(1))).unwrap();
    }
    make_garbage(&database);

    let has_written = Cell::new(false);
    let write_meanwhile = || {
        if !has_written.replace(true) {
            database.put(set("set", value(2))).unwrap();
            database.put(Batch::of(b"deleted", None, None)).unwrap();
        }
        false
    };
    Collector::new().collect(&database, Trigger::Background, &write_meanwhile).unwrap();

    assert_eq!(
        [get(&database, "set"), get(&database, "deleted")],
        [Reply::Bytes(value(2)), Reply::Nil]
    );
    assert_eq!(database.values.files().bytes, SEGMENT_BYTES);
}

#[test]
fn collection_that_moves_nothing_still_syncs_the_writes_that_emptied_its_files() {
    for seed in 0..4 {
        let (machine, database) = started();
        database.put(set("key", value(1))).unwrap();
        database.checkpoint().unwrap();
        make_garbage(&database);
        for key in ["garbage", "key"] {
            database.put(set(key, "short")).unwrap();
        }

        let last_index = database.last_index();
        collect(&database).unwrap();
        assert!(database.values.files().released > 0 && database.last_index() == last_index);

        // These writes may overwrite the released files.
        make_garbage(&database);
        machine.lose_power(seed);
        assert_eq!(get(&machine.open(Relaxed).unwrap(), "key"), Reply::Bytes("short".into()));
    }
}

#[test]
fn snapshot_can_read_a_file_removed_after_it_was_taken() {
    let (machine, database) = started();
    database.put(set("key", value(1))).unwrap();
    let record = database.with_lasting_snapshot(|view| {
        database.put(set("key", value(2)))?;
        make_garbage(&database);
        collect(&database)?;
        assert_eq!(machine.find(&value(1)), []);
        make_garbage(&database);
        Ok(view.get(&record_key(b"key"))?)
    });
    assert!(record.unwrap().unwrap().ends_with(&value(1)));
}

#[test]
fn emptied_files_are_reused_as_segments_and_the_rest_are_removed_on_close() {
    let (machine, database) = started();
    (0..3).for_each(|_| make_garbage(&database));
    collect(&database).unwrap();
    let files = machine.log_files();
    let segment = database.active_segment().unwrap();

    (1..=15).for_each(|step| drop(database.put(batch(step)).unwrap()));
    assert_eq!((machine.log_files(), database.active_segment().unwrap()), (files, segment + 3));
    Collector::new().run(&database, &|| true).unwrap();
    assert!(machine.log_files() < files && database.values.log.released_bytes() == 0);

    database.sync().unwrap();
    machine.lose_power(3);
    assert_eq!(get(&machine.open(Relaxed).unwrap(), "step"), Reply::Bytes(value(15)));
}

#[test]
fn readers_see_whole_batches_while_a_writer_and_the_collector_run() {
    let database = Machine { dirty_bytes_max: 2_000, cache_bytes: 1 << 15, ..Machine::default() }
        .open(Relaxed)
        .unwrap();
    database.put(batch(1)).unwrap();

    thread::scope(|scope| {
        let writer =
            scope.spawn(|| (2..=1_500).for_each(|step| drop(database.put(batch(step)).unwrap())));
        let database = &database;
        let collector = scope.spawn(move || {
            while !writer.is_finished() {
                collect(database).unwrap();
            }
        });
        while !collector.is_finished() {
            let last = last_step(database);
            assert!(get(database, "step").parse::<Bytes>().unwrap() >= value(last));
        }
    });

    collect(&database).unwrap();
    assert_eq!(last_step(&database), 1_500);
    assert!(database.values.files().bytes < 3 * 300 * value(0).len() as u64);
}

#[test]
fn collection_on_a_full_disk_loses_nothing_and_is_retried() {
    let (machine, database) = started();
    (1..=200).for_each(|step| drop(database.put(batch(step)).unwrap()));
    machine.disk.set_full(true);
    assert!(matches!(collect(&database), Err(Error::TryLater(_))));
    assert_eq!(last_step(&database), 200);
    machine.disk.set_full(false);
    collect(&database).unwrap();
    assert_eq!(last_step(&database), 200);
    assert!(database.values.files().released > 30);
}

#[test]
fn flipped_byte_affects_only_one_value_until_it_is_set_again() {
    let (machine, database) = started();
    database.put(set("bad", value(1)).set("good", value(2)).clone()).unwrap();
    database.empty_log().unwrap();
    drop(database);
    let (path, offset) = machine.find(&value(1)).remove(0);
    machine.disk.damage(&path, |bytes| bytes[offset + 100] ^= 1);

    let database = machine.open(Relaxed).unwrap();
    collect(&database).unwrap();

    let results = [
        database.get(&record_key(b"bad")).map(|_| Reply::Ok),
        database.read(&Read::ScanRange { from: Bytes::new(), to: None, limit: 9 }),
        database.write_batch(Batch::of(b"bad", None, None), Condition::String),
    ];
    for result in results {
        let Err(Error::Unusable(why)) = result else { panic!("{result:?}") };
        assert!(why.to_string().contains("`bad`") && why.to_string().contains("checksum"), "{why}");
    }

    database.put(set("bad", value(3))).unwrap();
    collect(&database).unwrap();
    Collector::new().run(&database, &|| true).unwrap();
    assert_eq!(machine.disk.contents(&path), None);
    assert_eq!(["good", "bad"].map(|key| get(&database, key)), [2, 3].map(value).map(Reply::Bytes));
}

#[test]
fn corruption_in_the_last_flushed_write_does_not_pass_for_a_torn_end() {
    let (machine, database) = started();
    database.put(set("key", value(1))).unwrap();
    machine.disk.crash(Crash::Kill);
    let (path, offset) = machine.find(&value(1)).remove(0);
    machine.disk.damage(&path, |bytes| bytes[offset] ^= 1);
    assert!(matches!(machine.open(Relaxed), Err(Error::Unusable(_))));
}

#[test]
fn collector_waits_for_a_running_compaction_when_the_disk_is_nearly_full() {
    let machine = Machine::default();
    let database = machine.open(Relaxed).unwrap();
    for number in 0..1_200_u32 {
        database.put(set(&format!("{number:01000}"), "")).unwrap();
    }

    machine.disk.set_free_bytes(3 << 20);
    machine.engine.begin_compaction(3);
    collect(&database).unwrap();
    assert_eq!(machine.engine.reclaims(), [false]);
}
