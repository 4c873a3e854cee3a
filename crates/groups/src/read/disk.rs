//! Decides on which thread a read waits for the disk.
//!
//! A change of thread costs more than a read from the page cache or from a fast local disk. So
//! reads that miss stay on their event loop while they are quick. Once they are slow, the loop
//! would wait while the disk could serve many at once. Records are then loaded by *readers*, and
//! all other reads leave the loop with a permit.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use flin_data::operation::VALUE_BYTES_MAX;
use flin_storage::blocking::Blocking;
use flin_storage::engine::Engine;
use flin_storage::mutex::lock;
use tokio::sync::{Semaphore, oneshot};
use tokio::task::spawn_blocking;

use crate::clock::{Clock, yield_now};
use crate::dependencies::Dependencies;
use crate::prefetch::Prefetch;

/// A read is quick if it takes less for each key. What it takes beyond that is a debt, which
/// quicker reads pay off.
const QUICK_US: u64 = 100;
/// After so many requests in a row that need no load, the next ones are not checked for that, until
/// the disk is read again.
const HITS_MAX: u64 = 10_000;
/// The disk is slow above half of this debt.
const DEBT_US_MAX: u64 = 40_000;
/// How many threads load records at a time.
const READERS: usize = 16;

/// The disk of a node, as its reads see it.
pub(crate) struct Disk {
    engine: Arc<dyn Engine>,
    clock: Arc<dyn Clock>,
    pub(crate) blocking: Blocking,
    debt_us: AtomicU64,
    /// The requests that were checked since the disk was last read.
    hits: AtomicU64,
    readers: Mutex<Readers>,
    /// One for each read that has left its loop.
    permits: Semaphore,
}

/// A reader goes on with the next load that waits, so under load it sleeps only for the disk.
#[derive(Default)]
struct Readers {
    running: usize,
    /// Whether one of those has yet to take its first load.
    is_starting: bool,
    /// The keys, how many of them are missing, and who waits for them.
    loads: VecDeque<(Prefetch, usize, oneshot::Sender<()>)>,
}

impl Disk {
    /// A value may have the greatest size allowed, and is in memory twice before it counts as an
    /// unsent reply. So there are as many permits as `answer_bytes_max` has room for.
    pub(crate) fn new(deps: &Dependencies) -> Self {
        let engine = deps.engine.clone();
        let clock = deps.clock.clone();
        let blocking = deps.blocking;
        let permits = (deps.answer_bytes_max / (2 * VALUE_BYTES_MAX as u64)).clamp(2, 64) as usize;
        let readers = Mutex::default();
        let permits = Semaphore::new(permits);
        Disk { engine, clock, blocking, debt_us: 0.into(), hits: 0.into(), readers, permits }
    }

    pub(crate) fn is_quick(&self) -> bool {
        self.debt_us.load(Relaxed) <= DEBT_US_MAX / 2
    }

    /// Whether requests should have their records [loaded](Disk::preload_on_reader) before they
    /// run.
    pub(super) fn needs_readers(&self) -> bool {
        !self.is_quick() && self.hits.load(Relaxed) < HITS_MAX
    }

    /// Calls `read`, which looks up so many `keys`, and learns from its time.
    pub(super) fn timed<T>(&self, keys: usize, read: impl FnOnce() -> T) -> T {
        if self.hits.load(Relaxed) > 0 {
            self.hits.store(0, Relaxed);
        }
        let began_us = self.clock.monotonic_us();
        let result = read();
        let debt_us = self.debt_us.load(Relaxed);
        let allowed_us = keys as u64 * QUICK_US;
        // Readers also wait for the processor. A few of them that wait long must not keep the loops
        // from a quick disk.
        let counted_us_max = if self.is_quick() { u64::MAX } else { 2 * allowed_us };
        let took_us = (self.clock.monotonic_us() - began_us).min(counted_us_max);
        let new_us = (debt_us + took_us).saturating_sub(allowed_us).min(DEBT_US_MAX);
        if new_us != debt_us {
            self.debt_us.store(new_us, Relaxed);
        }
        result
    }

    /// Loads so many `missing` records among `keys` into the cache, on this thread. An error is
    /// left to the reads themselves.
    pub(super) fn preload(&self, keys: &Prefetch, missing: usize) {
        let _ = self.timed(missing, || self.engine.preload(&mut keys.preloaded()));
    }

    /// The same on the thread of a reader, if some are missing.
    pub(crate) async fn preload_on_reader(self: &Arc<Self>, keys: Prefetch) {
        let missing = keys.preloaded().filter(|key| self.engine.peek(key).is_none()).count();
        if missing == 0 {
            self.hits.fetch_add(1, Relaxed);
            return;
        }
        let (loaded, is_loaded) = oneshot::channel();
        lock(&self.readers).loads.push_back((keys, missing, loaded));
        // The running readers may take it while the loop serves its other clients.
        yield_now().await;
        self.start_reader();
        let _ = is_loaded.await;
    }

    /// Starts one if a load waits, and none is starting. While the processors are busy that takes
    /// long, and the running ones take the loads meanwhile.
    fn start_reader(self: &Arc<Self>) {
        let mut readers = lock(&self.readers);
        if !readers.loads.is_empty() && !readers.is_starting && readers.running < READERS {
            (readers.running, readers.is_starting) = (readers.running + 1, true);
            drop(readers);
            let disk = self.clone();
            spawn_blocking(move || disk.run_reader());
        }
    }

    fn run_reader(self: &Arc<Self>) {
        lock(&self.readers).is_starting = false;
        let next = || {
            let mut readers = lock(&self.readers);
            let load = readers.loads.pop_front();
            readers.running -= usize::from(load.is_none());
            load
        };
        while let Some((keys, missing, loaded)) = next() {
            self.start_reader();
            // A reader that ended here would count as running for good.
            let _ = catch_unwind(AssertUnwindSafe(|| self.preload(&keys, missing)));
            let _ = loaded.send(());
        }
    }

    /// Calls `read`, which may take long, while another thread goes on with the event loop.
    pub(crate) async fn leave_loop<T>(&self, read: impl FnOnce() -> T) -> T {
        let _permit = self.permits.acquire().await;
        self.blocking.run(read)
    }
}
