//! Tests of which writers wait for a flush, and for how long.

use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::task::{Wake, Waker};

use super::*;
use crate::row_cache::generations::Generations;

#[test]
fn only_ordinary_writes_wait_for_a_flush_that_is_late() {
    let engine =
        RowCache::with_flusher(MemoryEngine::new(), options_sealing_at(ROW_OVERHEAD_BYTES));
    let engine = engine.expect("a thread");
    let late = engine.shared.begin_flush();
    for name in ["sealed", "full", "overfull"] {
        engine.write_unthrottled(WriteBatch { edits: vec![put(name, "1")] }).unwrap();
    }

    thread::scope(|scope| {
        let writers = ["a", "b"].map(|name| scope.spawn(|| write(&engine, vec![put(name, "1")])));
        while get(&engine, "a").and(get(&engine, "b")).is_none() {
            thread::yield_now();
        }
        assert!(!writers.iter().any(|writer| writer.is_finished()));
        drop(late);
    });
}

#[test]
fn writer_leaves_the_event_loop_only_when_it_has_to_wait() {
    static LEFT: AtomicUsize = AtomicUsize::new(0);
    let blocking = Blocking(|wait| {
        LEFT.fetch_add(1, Ordering::SeqCst);
        wait();
    });
    let batch = |name| WriteBatch { edits: vec![put(name, "1")] };
    large_row_cache().write_on_loop(batch("a"), blocking).unwrap();
    assert_eq!(LEFT.load(Ordering::SeqCst), 0);

    let engine =
        RowCache::with_flusher(MemoryEngine::new(), options_sealing_at(ROW_OVERHEAD_BYTES))
            .unwrap();
    let late = engine.shared.begin_flush();
    ["sealed", "full"].into_iter().for_each(|name| engine.write_unthrottled(batch(name)).unwrap());
    thread::scope(|scope| {
        let writer = scope.spawn(|| engine.write_on_loop(batch("a"), blocking).unwrap());
        while LEFT.load(Ordering::SeqCst) == 0 {
            assert!(!writer.is_finished(), "the writer did not wait for the flush");
            thread::yield_now();
        }
        drop(late);
    });
}

#[test]
fn writer_pauses_only_while_a_flush_is_late_and_the_active_rows_are_half_full() {
    let index = Index::new(0);
    let mut dirty = Generations::default();
    let batch = || WriteBatch { edits: vec![Edit::Put { key: "a".into(), value: "1".into() }] };
    let last = dirty.write(&index, batch(), Sequence(0));
    assert!(dirty.seal(last));
    dirty.write(&index, batch(), last);
    let bytes = dirty.active.read().size_bytes();
    let long = Duration::from_secs(10);

    dirty.sealed_at = Some(Instant::now() + long);
    assert_eq!(dirty.pause(0, bytes), Duration::ZERO, "the flush has just begun");
    dirty.sealed_at = Instant::now().checked_sub(long);
    assert_eq!(dirty.pause(0, bytes), Duration::from_millis(100));
    assert_eq!(dirty.pause(0, 2 * bytes), Duration::ZERO, "half of the capacity is left");
    dirty.sealed = None;
    assert_eq!(dirty.pause(0, bytes), Duration::ZERO, "the flush has finished");
}

#[test]
fn end_of_a_flush_wakes_the_task_that_waits_while_the_row_cache_is_behind() {
    struct Task(AtomicBool);
    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::SeqCst);
        }
    }
    let task = Arc::new(Task(false.into()));
    let waker = Waker::from(task.clone());
    let engine =
        RowCache::with_flusher(MemoryEngine::new(), options_sealing_at(ROW_OVERHEAD_BYTES))
            .unwrap();
    let poll = || engine.poll_caught_up(&mut Context::from_waker(&waker));
    let add = |name| engine.write_unthrottled(WriteBatch { edits: vec![put(name, "1")] }).unwrap();

    let late = engine.shared.begin_flush();
    add("sealed");
    assert_eq!(poll(), Poll::Ready(()));
    add("active");
    assert_eq!((poll(), task.0.load(Ordering::SeqCst)), (Poll::Pending, false));
    drop(late);
    engine.flush().unwrap();
    assert_eq!((poll(), task.0.load(Ordering::SeqCst)), (Poll::Ready(()), true));
}

#[test]
fn panic_of_the_flusher_fails_the_writers_that_wait_for_it() {
    let engine = RowCache::with_flusher(MemoryEngine::new(), options_sealing_at(1 << 20));
    let engine = engine.expect("a thread").before_each_flush(|| panic!("a bug"));
    write(&engine, vec![put("a", "1")]);

    assert!(engine.flush().is_err());
    assert!(engine.write(WriteBatch { edits: vec![put("b", "1")] }).is_err());
}
