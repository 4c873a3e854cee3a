//! Checks that applying a batch directly has the same effect as running its log entry through the
//! state machine, because recovery replays entries through the state machine.

use std::ops::ControlFlow;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use bytes::{Buf, Bytes};
use flin_data::keys::Space;
use flin_data::operation::{
    ExpireCondition, ExpireTime, Message, QueueSetting, QueueWrite, Read, Refusal, Reply,
    StreamWrite, Write,
};
use flin_data::restore::RestoreWrite;
use flin_fakes::{Crash, MemoryEngine};
use flin_storage::engine::Reader;
use proptest::prelude::*;
use proptest::sample::select;

use super::machine::{Database, Machine};
use super::{get, set};
use crate::batch::Batch;
use crate::database::Condition;
use crate::error::Error;
use crate::options::Durability::{Fsync, Relaxed};

#[derive(Clone, Debug)]
enum Step {
    Batch(Batch),
    Operation(Write),
    Wait(u64),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let other_database = flin_data::database::Database::SYSTEM.key(&"a".into());
    let key =
        move || select(vec![Bytes::from("a"), "b".into(), "c".into(), other_database.clone()]);

    let batch = prop::collection::vec((key(), select(vec![0, 1, 300]), 0..5_u64), 0..4).prop_map(
        |writes| {
            let mut batch = Batch::new();
            for (key, length, choice) in writes {
                match choice {
                    0 => batch.delete(key),
                    1 | 2 => batch.set(key, "7".repeat(length)),
                    ms => batch.set_with_ttl(key, "8".repeat(length), Duration::from_millis(ms)),
                };
            }
            batch
        },
    );

    let operation = (key(), 0..9_u8).prop_map(|(key, choice)| match choice {
        0 => Write::Expire { key, at: ExpireTime::In(3), condition: ExpireCondition::Always },
        1 => Write::Persist { key },
        2 => Write::Increment { key, by: 1 },
        3 => Write::ExpireDue { limit: 1 },
        4 => Write::Flush,
        5 => Write::Queue {
            key,
            write: QueueWrite::Configure {
                settings: vec![(QueueSetting::Shards, 2)],
                schedule: None,
            },
        },
        8 => {
            // The message's time to live gives the queue a row in the timer index.
            let messages = vec![Message::default()];
            let ttl_ms = Some(2);
            let write =
                QueueWrite::Push { messages, priority: 0, delay_ms: 0, ttl_ms, to_shard: false };
            Write::Queue { key, write }
        }
        _ => {
            let entries =
                vec![(Bytes::new(), vec![Bytes::new(); 2]); if choice == 6 { 1 } else { 70 }];
            Write::Stream {
                key,
                write: StreamWrite::Append { entries, producer: None, if_present: false },
            }
        }
    });

    let step = prop_oneof![
        batch.prop_map(Step::Batch),
        operation.prop_map(Step::Operation),
        (0..3_u64).prop_map(Step::Wait)
    ];
    prop::collection::vec(step, 1..30)
}

/// Returns all rows except the counters, together with the key count derived from those counters.
fn rows(database: &Database) -> (Vec<[Vec<u8>; 2]>, Reply) {
    let mut rows = Vec::new();
    let add = &mut |key: &[u8], value: &[u8]| {
        rows.extend((!Space::Meta.has(key)).then(|| [key.to_vec(), value.to_vec()]));
        ControlFlow::Continue(())
    };
    database.with_lasting_snapshot(|view| Ok(view.scan(&[0, 1], &[0xFF], add)?)).unwrap();
    (rows, database.count().unwrap())
}

proptest! {
    #[test]
    fn replay_gives_the_same_rows(steps in steps(), dirty_bytes_max in 0..1_000_usize) {
        let mut machine = Machine { dirty_bytes_max, ..Machine::default() };
        let database = machine.open(Relaxed).unwrap();
        for step in steps {
            match step {
                Step::Batch(batch) => drop(database.put(batch).unwrap()),
                Step::Operation(write) => {
                    assert!(matches!(database.write(write), Ok(_) | Err(Error::Refused(_))))
                }
                Step::Wait(ms) => drop(machine.clock_ms.fetch_add(ms, Ordering::Relaxed)),
            }
        }

        let before = rows(&database);
        machine.disk.crash(Crash::Kill);
        machine.engine = MemoryEngine::new();
        prop_assert_eq!(rows(&machine.open(Relaxed).unwrap()), before);
    }
}

#[test]
fn conditions_see_the_earlier_writes_of_their_group() {
    let database = Machine { dirty_bytes_max: 1 << 20, ..Machine::default() }.open(Fsync).unwrap();
    let swap = || {
        let old: Bytes = get(&database, "n").parse().unwrap();
        let new = str::from_utf8(&old).unwrap().parse::<u32>().unwrap() + 1;
        database.write_batch(set("n", new.to_string()), Condition::Equal(Some(old))).unwrap()
            == Reply::Ok
    };
    let count = || {
        for _ in 0..200 {
            database.write(Write::Increment { key: "n".into(), by: 1 }).unwrap();
            while !swap() {}
        }
    };

    thread::scope(|scope| (0..6).for_each(|_| drop(scope.spawn(count))));
    assert_eq!(get(&database, "n"), Reply::Bytes("2400".into()));
}

#[test]
fn database_emptied_after_blind_writes_accepts_a_restore() {
    let machine = Machine::default();
    let database = machine.open(Relaxed).unwrap();
    (0..3).for_each(|_| drop(database.put(set("key", "")).unwrap()));
    let counted = database.read(&Read::Count).unwrap();
    assert_eq!([counted, database.count().unwrap()], [3, 1].map(Reply::Int));
    database.reset_count_if_empty().unwrap();
    assert_eq!(database.put(Batch::of(b"key", None, None)).unwrap(), Reply::Int(1));

    database.reset_count_if_empty().unwrap();
    database
        .write(Write::Restore { id: 1, write: RestoreWrite::Begin { index_offset: 0 } })
        .unwrap();
    assert!(matches!(database.put(set("key", "")), Err(Error::Refused(Refusal::Restoring))));
    database.write(Write::Restore { id: 1, write: RestoreWrite::Finish }).unwrap();
    assert_eq!(database.count().unwrap(), Reply::Int(0));
}

#[test]
fn unfinished_restore_rejects_every_read_even_after_reopening() {
    let machine = Machine::default();
    let step = |write| Write::Restore { id: 1, write };
    let database = machine.open(Relaxed).unwrap();
    database.write(step(RestoreWrite::Begin { index_offset: 0 })).unwrap();
    database.sync().unwrap();
    drop(database);

    let database = machine.open(Relaxed).unwrap();
    let key = crate::batch::record_key(b"key");
    let exists = Read::Exists { keys: vec!["key".into()] };
    for result in [
        database.get(&key).map(drop),
        database.get_many(&[key.to_vec().into()]).map(drop),
        database.read_header(&exists).map(drop),
        database.count().map(drop),
    ] {
        assert!(matches!(result, Err(Error::Refused(Refusal::Restoring))), "{result:?}");
    }

    database.write(step(RestoreWrite::Finish)).unwrap();
    assert_eq!(database.get(&key).unwrap(), None);
}

#[test]
fn count_is_exact_whether_blind_writes_are_resolved_by_lookup_or_by_scan() {
    let machine = Machine::default();
    let database = machine.open(Relaxed).unwrap();
    let set_all = |numbers: std::ops::Range<u32>| {
        let mut batch = Batch::new();
        numbers.for_each(|number| _ = batch.set(number.to_string(), ""));
        database.put(batch).unwrap();
        database.checkpoint().unwrap();
    };
    let stored = || machine.engine.get(b"\0\0O").unwrap().map(|mut row| row.get_u64());

    set_all(0..100);
    set_all(98..101);
    assert_eq!((stored(), database.count().unwrap()), (Some(2), Reply::Int(101)));
    set_all(50..110);
    set_all(109..111);
    assert_eq!((stored(), database.count().unwrap()), (Some(u64::MAX), Reply::Int(111)));
    set_all(0..1);
    assert_eq!((stored(), database.count().unwrap()), (Some(55), Reply::Int(111)));
}
