//! Tests for a system clock that runs ahead and is then set back.

use std::sync::atomic::Ordering;
use std::time::Duration;

use flin_data::operation::{CLOCK_TOLERANCE_MS, Reply};

use super::machine::{Database, Machine};
use super::{get, set};
use crate::batch::Batch;
use crate::error::Error;
use crate::options::Durability::Fsync;

const NOW_MS: u64 = 1_000_000;
const AHEAD_MS: u64 = NOW_MS + 86_400_000;

fn set_clock(machine: &Machine, ms: u64) {
    machine.clock_ms.store(ms, Ordering::Relaxed);
}

fn lock(key: &str) -> Batch {
    Batch::of(key.as_bytes(), Some(b"held"), Some(Duration::from_millis(500)))
}

fn is_held(database: &Database, key: &str) -> bool {
    get(database, key) != Reply::Nil
}

#[test]
fn new_locks_expire_on_time_and_expired_keys_do_not_come_back() {
    for seed in 0..4 {
        let machine = Machine { dirty_bytes_max: 50_000, ..Machine::default() };
        let mut database = machine.open(Fsync).unwrap();
        set_clock(&machine, NOW_MS);
        let mut locks = Batch::new();
        for number in 0..2_500 {
            locks.set_with_ttl(number.to_string(), "held", Duration::from_secs(3_600));
        }
        database.put(locks).unwrap();

        set_clock(&machine, AHEAD_MS);
        database.put(set("kept", "1")).unwrap();
        assert!(!is_held(&database, "0"));

        set_clock(&machine, NOW_MS);
        database.put(lock("new")).unwrap();
        machine.lose_power(seed);
        database = machine.open(Fsync).unwrap();

        assert_eq!(database.count().unwrap(), Reply::Int(2));
        set_clock(&machine, NOW_MS + 499);
        assert!(is_held(&database, "new"));
        set_clock(&machine, NOW_MS + 500);
        assert!(!is_held(&database, "new"));
    }
}

#[test]
fn small_backward_clock_step_does_not_move_the_time_back() {
    let machine = Machine::default();
    let database = machine.open(Fsync).unwrap();
    set_clock(&machine, NOW_MS);
    database.put(set("key", "1")).unwrap();

    set_clock(&machine, NOW_MS - CLOCK_TOLERANCE_MS);
    database.follow_system_clock().unwrap();
    assert_eq!(database.clock.now().0, NOW_MS);
}

#[test]
fn reset_that_cannot_be_logged_is_retried() {
    let machine = Machine::default();
    let database = machine.open(Fsync).unwrap();
    set_clock(&machine, AHEAD_MS);
    machine.disk.set_full(true);
    while database.put(Batch::of(b"k", None, None)).is_ok() {}

    set_clock(&machine, NOW_MS);
    assert!(matches!(database.follow_system_clock(), Err(Error::TryLater(_))));

    machine.disk.set_full(false);
    database.put(lock("new")).unwrap();
    set_clock(&machine, NOW_MS + 500);
    assert!(!is_held(&database, "new"));
}
