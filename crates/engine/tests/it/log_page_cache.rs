//! Tests of which log segments stay in the page cache.

use std::ops::Range;
use std::thread;
use std::time::{Duration, Instant};

use flin_engine::log::{LogOptions, SharedLog};
use flin_fakes::MemoryDisk;
use flin_storage::ids::{GroupId, LogIndex};
use flin_storage::log::{Entry, Log};

use crate::model::{all_entries, append, create, entry, log_dir, open, small_options};

/// Creates a log with background threads and a single group whose first entry has index 6.
fn new_log(disk: &MemoryDisk) -> SharedLog<MemoryDisk> {
    let options = LogOptions { prefill: true, ..small_options() };
    let log = SharedLog::open(disk.clone(), &log_dir(), options).expect("open");
    log.write(&[create(1)]).expect("write");
    log
}

/// Appends entries that each fill a segment. Entry 6 fills the first segment.
fn fill_segments(log: &SharedLog<MemoryDisk>, indexes: Range<u64>) {
    for index in indexes {
        log.write(&[append(1, vec![entry(index, 6, vec![index as u8; 3_000])])]).expect("write");
    }
}

fn prefetched(log: &SharedLog<MemoryDisk>, from: u64) -> Vec<Entry> {
    let end = log.last_index(GroupId(1)).next();
    log.prefetched_entries(GroupId(1), LogIndex(from), end, u64::MAX).expect("read")
}

fn wait_until(is_done: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !is_done() {
        assert!(Instant::now() < deadline, "the background thread does not do it");
        thread::yield_now();
    }
}

fn evicted_segments(disk: &MemoryDisk) -> Vec<u64> {
    let is_evicted = |id: &u64| disk.is_evicted(&log_dir().join(format!("{id:016}.log")));
    (1..100).filter(is_evicted).collect()
}

#[test]
fn old_entries_are_returned_once_the_background_thread_has_read_them() {
    let log = new_log(&MemoryDisk::new());
    // Write more segments than the thread's queue can hold.
    fill_segments(&log, 6..140);
    assert_eq!(prefetched(&log, 139).len(), 1, "the active segment is in the page cache");
    assert_eq!(prefetched(&log, 6), []);
    wait_until(|| prefetched(&log, 6).len() == 134);
    assert_eq!(prefetched(&log, 6), all_entries(&log, 1).expect("read"));
}

#[test]
fn all_but_the_newest_segments_are_evicted() {
    let disk = MemoryDisk::new();
    let log = new_log(&disk);
    fill_segments(&log, 6..16);
    wait_until(|| evicted_segments(&disk).contains(&6));
    assert_eq!(evicted_segments(&disk), [1, 2, 3, 4, 5, 6]);
}

#[test]
fn segments_that_were_prefetched_for_a_follower_are_not_evicted() {
    let disk = MemoryDisk::new();
    let log = new_log(&disk);
    fill_segments(&log, 6..10);
    wait_until(|| prefetched(&log, 7).len() == 3);
    fill_segments(&log, 10..16);
    wait_until(|| evicted_segments(&disk).contains(&6));
    assert_eq!(evicted_segments(&disk), [1, 4, 5, 6]);
}

#[test]
fn opening_caches_only_segments_that_may_be_reapplied() {
    let disk = MemoryDisk::new();
    fill_segments(&new_log(&disk), 6..19);
    let log = open(&disk).expect("open");
    assert_eq!(evicted_segments(&disk), [1, 2, 3]);
    assert_eq!(all_entries(&log, 1).expect("read").len(), 13);
}
