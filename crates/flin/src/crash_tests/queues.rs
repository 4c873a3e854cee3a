//! Tests the queue rules in which the library differs from a cluster, and the replay of entries
//! that earlier versions logged.

use std::sync::atomic::Ordering;

use flin_data::command::Command;
use flin_data::keys::Record;
use flin_data::operation::{
    Message, QueueLengths, QueueMessage, QueueRead, QueueSetting, QueueWrite, Read, Receipt, Reply,
    Write,
};
use flin_fakes::{Crash, MemoryEngine};
use flin_storage::engine::Reader as _;
use flin_storage::ids::{GroupId, Timestamp};
use flin_storage::log::{Entry, EntryKind, INITIAL_TERM, Log as _, LogEdit};

use super::machine::{Database, Machine};
use super::set;
use crate::batch::record_key;
use crate::handle::parse;
use crate::options::Durability::Fsync;

const LEASE_MS: u64 = 1_000;

fn write(database: &Database, write: QueueWrite) -> Reply {
    database.write(Write::Queue { key: "jobs".into(), write }).unwrap()
}

fn push(ttl_ms: Option<u64>) -> QueueWrite {
    let messages = vec![Message::default()];
    QueueWrite::Push { messages, priority: 0, delay_ms: 0, ttl_ms, to_shard: false }
}

fn take(database: &Database) -> Receipt {
    let lease = QueueWrite::Lease { count: 1, visible_ms: Some(LEASE_MS), taker: None };
    let messages: Vec<QueueMessage> = parse(write(database, lease));
    let message = messages.first().expect("a message is ready");
    Receipt { id: message.id, delivery: message.deliveries }
}

fn nack(database: &Database, receipt: Receipt, delay_ms: u64) -> Reply {
    write(database, QueueWrite::Return { receipts: vec![receipt], delay_ms, reason: "".into() })
}

fn lengths(database: &Database) -> QueueLengths {
    parse(database.read(&Read::Queue { key: "jobs".into(), read: QueueRead::Lengths }).unwrap())
}

/// Kills the process and discards the engine, so that the whole log is replayed.
fn replay(machine: &mut Machine) -> Database {
    machine.disk.crash(Crash::Kill);
    machine.engine = MemoryEngine::new();
    machine.open(Fsync).unwrap()
}

#[test]
fn failed_message_is_redelivered_at_once_and_the_emptied_queue_is_no_key() {
    let mut machine = Machine::default();
    let database = machine.open(Fsync).unwrap();
    write(&database, push(None));

    nack(&database, take(&database), 0);
    take(&database);
    machine.clock_ms.fetch_add(LEASE_MS, Ordering::Relaxed);
    let receipt = take(&database);

    // The receipt is only valid if the replay has redelivered the message twice too.
    let database = replay(&mut machine);
    let ack = QueueWrite::Acknowledge { receipts: vec![receipt] };
    assert_eq!(write(&database, ack), Reply::Int(1));
    assert_eq!(database.count().unwrap(), Reply::Int(0));
}

#[test]
fn nack_accepts_a_delay_that_outlasts_the_message() {
    let database = Machine::default().open(Fsync).unwrap();
    write(&database, push(Some(5_000)));
    assert_eq!(nack(&database, take(&database), 60_000), Reply::Int(1));
}

#[test]
fn timers_fire_in_the_background_and_an_expired_dead_letter_is_not_redriven() {
    let machine = Machine::default();
    let database = machine.open(Fsync).unwrap();
    let settings = vec![(QueueSetting::MaxDeliveries, 1)];
    write(&database, QueueWrite::Configure { settings, schedule: None });
    write(&database, push(Some(5_000)));
    let Receipt { id, .. } = take(&database);

    machine.clock_ms.fetch_add(LEASE_MS, Ordering::Relaxed);
    assert!(database.remove_expired().unwrap());
    assert_eq!(lengths(&database).dead, 1);

    machine.clock_ms.fetch_add(5_000, Ordering::Relaxed);
    assert_eq!(write(&database, QueueWrite::RedriveOne { id }), Reply::Int(-1));
    assert_eq!(lengths(&database).dead, 1);
}

#[test]
fn each_entry_of_a_log_is_replayed_at_its_own_level() {
    let mut machine = Machine::default();
    let database = machine.open(Fsync).unwrap();

    // Log an entry as versions before 0.6.0 did.
    let writes =
        vec![Write::set("old", "1"), Write::Queue { key: "jobs".into(), write: push(None) }];
    let data = Command { stamp: Timestamp(0), writes }.encode();
    let index = database.last_index().next();
    let entries = vec![Entry { index, term: INITIAL_TERM, kind: EntryKind::Command, data }];
    database.values.log.write(&[LogEdit::Append { group: GroupId(1), entries }]).unwrap();
    database.sync().unwrap();

    let database = replay(&mut machine);
    database.put(set("new", "1")).unwrap();
    nack(&database, take(&database), 0);

    let database = replay(&mut machine);
    let has_version = |key: &[u8]| {
        let row = database.engine.get(&record_key(key)).unwrap().unwrap();
        Record::parse(&row).unwrap().version.is_some()
    };
    assert_eq!([b"old", b"new"].map(|key| has_version(key)), [false, true]);
    assert_eq!(take(&database).delivery, 2);
}
