//! Tests of which thread waits for the disk during a read, how often a read queries the engine, and
//! which writes wait for a slow engine.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;
use std::{mem, thread};

use bytes::Bytes;
use flin_data::operation::{Read, Reply, Write};
use flin_data::transaction::{Page, TransactionId, TransactionWrite};
use flin_engine::row_cache::{RowCache, RowCacheOptions};
use flin_fakes::MemoryEngine;
use flin_groups::Input;
use flin_groups::clock::{Clock, Sleep};
use flin_groups::routing::requests::Requests;
use flin_storage::blocking::Blocking;
use flin_storage::engine::{
    DiskBytes, Engine, KeyRange, ReadView, Reader, Result, Stage, Visit, WriteBatch,
};
use flin_storage::ids::{NodeId, Timestamp};

use crate::query;
use crate::test_cluster::PARTITION;
use crate::test_cluster::node::{TestNode, poll};

/// A simulated disk whose lookups take time, and the counter that adds that time to the clock.
#[derive(Default)]
struct Disk {
    rows: MemoryEngine,
    lookup_us: AtomicU64,
    spent_us: AtomicU64,
    is_behind: AtomicBool,
    /// The key count and the thread of each lookup.
    lookups: Mutex<Vec<(usize, thread::ThreadId)>>,
}

struct SlowEngine(Arc<Disk>);
struct DiskClock(Arc<Disk>, Arc<dyn Clock>);

impl Clock for DiskClock {
    fn now(&self) -> Timestamp {
        self.1.now()
    }

    fn monotonic_us(&self) -> u64 {
        self.1.monotonic_us() + self.0.spent_us.load(Relaxed)
    }

    /// Ignores the time spent on lookups, so that leases do not expire.
    fn boot_us(&self) -> u64 {
        self.1.boot_us()
    }

    fn sleep(&self, duration: Duration) -> Sleep {
        self.1.sleep(duration)
    }
}

impl Reader for SlowEngine {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.get_many(&[key])?.remove(0))
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.0.rows.scan(from, to, visit)
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.0.rows.scan_back(from, to, visit)
    }
}

impl Engine for SlowEngine {
    fn get_many(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        let Disk { rows, lookup_us, spent_us, lookups, .. } = &*self.0;
        spent_us.fetch_add(lookup_us.load(Relaxed), Relaxed);
        lookups.lock().expect("no panic").push((keys.len(), thread::current().id()));
        rows.get_many(keys)
    }

    fn poll_caught_up(&self, _: &mut Context<'_>) -> Poll<()> {
        if self.0.is_behind.load(Relaxed) { Poll::Pending } else { Poll::Ready(()) }
    }

    fn has_large_values(&self) -> bool {
        false
    }

    fn write(&self, batch: WriteBatch) -> Result<()> {
        self.0.rows.write(batch)
    }

    fn flush(&self) -> Result<()> {
        self.0.rows.flush()
    }

    fn get_persisted(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.0.rows.get_persisted(key)
    }

    fn with_snapshot(&self, read: ReadView<'_>) -> Result<()> {
        self.0.rows.with_snapshot(read)
    }

    fn with_memory(&self, _: ReadView<'_>) -> Result<bool> {
        // Record the attempt, because it costs about half as much as a lookup.
        self.0.lookups.lock().expect("no panic").push((0, thread::current().id()));
        Ok(false)
    }

    fn reclaim(&self, _: &[u8], _: &[u8]) {}

    fn disk_bytes(&self, range: &KeyRange) -> DiskBytes {
        self.0.rows.disk_bytes(range)
    }

    fn stage(&self, name: &str) -> Result<Box<dyn Stage + Send>> {
        self.0.rows.stage(name)
    }

    fn install(&self, name: &str, ranges: &[KeyRange]) -> Result<()> {
        self.0.rows.install(name, ranges)
    }

    fn discard_stage(&self, name: &str) -> Result<()> {
        self.0.rows.discard_stage(name)
    }
}

/// Returns a leader that holds a lease.
fn node_on(disk: &Arc<Disk>, blocking: Blocking) -> TestNode {
    let mut node = TestNode::configured(NodeId(1), 1, |deps| {
        let options = RowCacheOptions { dirty_bytes: 1 << 20, cache_bytes: 1 << 20 };
        deps.engine = Arc::new(RowCache::new(SlowEngine(disk.clone()), options));
        deps.clock = Arc::new(DiskClock(disk.clone(), deps.clock.clone()));
        deps.blocking = blocking;
    });
    node.send(Input::Cluster(node.state().into()));
    node.learn_state();
    node.run_seconds(3);
    node.read_now("lease");
    node.turn();
    node
}

/// Reads `count` keys that have never been read before. Returns the key count of each lookup and
/// whether it ran on this thread.
async fn lookups(node: &TestNode, disk: &Disk, count: usize) -> Vec<(usize, bool)> {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    disk.lookups.lock().expect("no panic").clear();
    let keys = (0..count).map(|_| NEXT.fetch_add(1, Relaxed).to_string().into()).collect();
    let replies = node.router().read(PARTITION, vec![Read::GetMany { keys }]).await;
    assert_eq!(replies, Ok(vec![Reply::Array(vec![Reply::Nil; count])]));

    let lookups = mem::take(&mut *disk.lookups.lock().expect("no panic"));
    lookups.into_iter().map(|(keys, thread)| (keys, thread == thread::current().id())).collect()
}

#[tokio::test]
async fn cache_miss_is_read_inline_on_a_fast_disk_and_by_a_reader_thread_on_a_slow_one() {
    let disk = Arc::new(Disk::default());
    let node = node_on(&disk, Blocking(|_| panic!("no read of records leaves its loop")));
    assert_eq!(lookups(&node, &disk, 1).await, [(1, true)]);
    assert_eq!(lookups(&node, &disk, 20).await, [(20, true)]);

    disk.lookup_us.store(30_000, Relaxed);
    assert_eq!(lookups(&node, &disk, 1).await, [(1, true)]);
    assert_eq!(lookups(&node, &disk, 1).await, [(1, false)]);

    disk.lookup_us.store(20, Relaxed);
    for _ in 0..130 {
        lookups(&node, &disk, 1).await;
    }
    assert_eq!(lookups(&node, &disk, 1).await, [(1, true)]);
}

#[tokio::test]
async fn slow_disk_is_never_read_on_the_loop_however_many_reads_hit() {
    static LEFT: AtomicU64 = AtomicU64::new(0);
    let leave = |work: &mut dyn FnMut()| {
        LEFT.fetch_add(1, Relaxed);
        work();
    };
    let disk = Arc::new(Disk::default());
    let node = node_on(&disk, Blocking(leave));
    disk.lookup_us.store(30_000, Relaxed);
    assert_eq!(lookups(&node, &disk, 1).await, [(1, true)]);

    // A read that misses the cache goes to a reader thread. After a long run of hits, such a read
    // leaves the event loop instead.
    let router = node.router();
    for (hits, has_left) in [(9_000, false), (30_000, true), (0, false)] {
        for _ in 0..hits {
            router.read(PARTITION, vec![Read::Get { key: "lease".into() }]).await.unwrap();
        }
        LEFT.store(0, Relaxed);
        let (_, is_on_this_thread) = lookups(&node, &disk, 1).await.pop().unwrap();
        assert_eq!((is_on_this_thread, LEFT.load(Relaxed)), (has_left, has_left.into()));
    }
}

#[tokio::test]
async fn long_read_leaves_the_event_loop_even_on_a_fast_disk() {
    static LEFT: AtomicU64 = AtomicU64::new(0);
    let leave = |work: &mut dyn FnMut()| {
        LEFT.fetch_add(1, Relaxed);
        work();
    };
    let mut node = node_on(&Arc::default(), Blocking(leave));
    let keys: Vec<_> = (0..5).map(|number| Bytes::from(number.to_string())).collect();
    for key in &keys {
        assert_eq!(query(&mut node, Write::set(key.clone(), vec![7; 1 << 20])), Ok(Reply::Ok));
    }

    for (count, left) in [(2, 0), (5, 1)] {
        LEFT.store(0, Relaxed);
        let read = Read::GetMany { keys: keys[..count].to_vec() };
        let replies = node.router().read(PARTITION, vec![read]).await.unwrap();
        assert_eq!((replies[0].value_bytes(), LEFT.load(Relaxed)), (count << 20, left));
    }
}

#[test]
fn staged_page_yields_to_other_writes_for_a_while_if_the_engine_is_behind() {
    let disk = Arc::new(Disk::default());
    let engine = Arc::new(SlowEngine(disk.clone()));
    let mut node = TestNode::configured(NodeId(1), 1, |deps| deps.engine = engine.clone());
    node.send(Input::Cluster(node.state().into()));
    node.run_seconds(3);
    let page = Page { offset: 0, elements: vec![("element".into(), "value".into())] };
    let id = TransactionId { started: Timestamp(0), nonce: 1 };
    let stage = Write::Transaction { id, write: TransactionWrite::Stage(page) };
    assert!(query(&mut node, stage.clone()).is_ok());

    disk.is_behind.store(true, Relaxed);
    let mut staged = node.write(stage);
    assert_eq!(query(&mut node, Write::set("other", "1")), Ok(Reply::Ok));
    assert_eq!(poll(&mut staged), None);
    node.run_seconds(1);
    assert_eq!(poll(&mut staged), None, "only now is the read sent to the executor");
    node.run_seconds(1);
    assert!(poll(&mut staged).is_some_and(|result| result.is_ok()));
}
