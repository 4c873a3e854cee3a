//! Tests in which many threads share one database.

use std::thread;
use std::time::{Duration, Instant};

use flin::{Durability, Flin, Options, Swap};

const THREADS: i64 = 8;

#[test]
fn concurrent_increments_are_all_counted() {
    let directory = tempfile::tempdir().unwrap();
    let db = Flin::open(directory.path()).unwrap();
    thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| (0..50).try_for_each(|_| db.increment("visits", 1).map(drop)).unwrap());
        }
    });
    assert_eq!(db.get("visits").unwrap().unwrap(), (THREADS * 50).to_string());
}

#[test]
fn compare_and_set_succeeds_for_one_thread_at_a_time() {
    let directory = tempfile::tempdir().unwrap();
    let db = Options::new().durability(Durability::Relaxed).open(directory.path()).unwrap();

    let add_one = || {
        let mut known = None;
        loop {
            let number = known.as_deref().map_or(0, |text| str::parse(text).unwrap());
            let next = (number + 1_i64).to_string();
            match db.compare_and_set("sum", known.as_deref(), Some(next)).unwrap() {
                Swap::Done => return,
                Swap::Found(current) => {
                    known = current.map(|text| String::from_utf8(text.into()).unwrap());
                }
            }
        }
    };

    thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| (0..50).for_each(|_| add_one()));
        }
    });
    assert_eq!(db.get("sum").unwrap().unwrap(), (THREADS * 50).to_string());
}

#[test]
fn readers_see_batches_atomically() {
    let directory = tempfile::tempdir().unwrap();
    let db = Options::new().durability(Durability::Relaxed).open(directory.path()).unwrap();

    thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for round in 0..2_000 {
                let mut batch = flin::Batch::new();
                batch.set("left", round.to_string()).set("right", round.to_string());
                db.write(batch).unwrap();
            }
        });
        while !writer.is_finished() {
            let values = db.get_many(["left", "right"]).unwrap();
            assert_eq!(values[0], values[1]);
        }
    });
}

#[test]
fn key_expires_after_its_time_to_live() {
    let directory = tempfile::tempdir().unwrap();
    let db = Flin::open(directory.path()).unwrap();
    db.set_with_ttl("code", "1234", Duration::from_millis(20)).unwrap();
    let deadline = Instant::now() + Duration::from_secs(60);
    while db.contains("code").unwrap() {
        assert!(Instant::now() < deadline, "timed out waiting for a key to expire");
        thread::yield_now();
    }
    assert_eq!((db.get("code").unwrap(), db.ttl("code").unwrap()), (None, None));
}
