//! Decides which thread waits for the disk during a read.
//!
//! Switching threads costs more than reading from the page cache or a fast local disk, so cache
//! misses are served on the event loop as long as they are fast. Once they become slow, the loop
//! would wait for one read at a time although the disk could serve many concurrently. Records are
//! then loaded by *reader* threads, and all other reads acquire a permit and leave the loop.

use std::cell::Cell;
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

/// The time allowed per key for a read to count as quick. Any excess accumulates as a debt, which
/// faster reads pay off.
const FAST_READ_US: u64 = 100;
/// After this many consecutive requests that find all their records cached, further requests skip
/// the cache check until the disk is read again.
const HITS_MAX: u64 = 10_000;
/// The maximum debt. The disk counts as slow while the debt exceeds half of this value.
const DEBT_US_MAX: u64 = 40_000;
/// The maximum number of threads that load records concurrently.
const READERS: usize = 16;

/// The read path's view of the node's disk.
pub(crate) struct Disk {
    engine: Arc<dyn Engine>,
    clock: Arc<dyn Clock>,
    pub(crate) blocking: Blocking,
    debt_us: AtomicU64,
    /// The number of requests that were checked since the disk was last read.
    hits: AtomicU64,
    readers: Mutex<Readers>,
    /// Limits the number of reads that have left their event loop. Each such read holds one permit.
    permits: Semaphore,
    /// The permits of reads that may take seconds. They are separate, so that no ordinary read
    /// waits for such a read.
    dedicated_permits: Semaphore,
}

/// The pool of reader threads. A reader continues with the next queued load, so under load it only
/// sleeps while waiting for the disk.
#[derive(Default)]
struct Readers {
    running: usize,
    /// Whether one of the running readers has yet to take its first load.
    is_starting: bool,
    /// The queued loads. Each has its keys, the number of keys that are not cached, and a channel
    /// to notify the waiting request.
    loads: VecDeque<(Prefetch, usize, oneshot::Sender<()>)>,
}

impl Disk {
    /// Creates the disk state with as many permits as fit into `answer_bytes_max`. Each read may
    /// return a value of the maximum size, and two copies of that value are in memory before it is
    /// counted as an unsent reply.
    pub(crate) fn new(deps: &Dependencies) -> Self {
        let engine = deps.engine.clone();
        let clock = deps.clock.clone();
        let blocking = deps.blocking;
        let permits = (deps.answer_bytes_max / (2 * VALUE_BYTES_MAX as u64)).clamp(2, 64) as usize;
        Disk {
            engine,
            clock,
            blocking,
            debt_us: 0.into(),
            hits: 0.into(),
            readers: Mutex::default(),
            permits: Semaphore::new(permits),
            dedicated_permits: Semaphore::new(permits),
        }
    }

    pub(crate) fn is_fast(&self) -> bool {
        self.debt_us.load(Relaxed) <= DEBT_US_MAX / 2
    }

    /// Returns whether requests should have their records [loaded](Disk::preload_on_reader) before
    /// they run.
    pub(super) fn needs_readers(&self) -> bool {
        !self.is_fast() && self.hits.load(Relaxed) < HITS_MAX
    }

    /// Calls `read`, and updates the debt based on how long it took. `lookups` is the number of
    /// keys that it has looked up, which `read` may update.
    pub(super) fn timed<T>(&self, lookups: &Cell<usize>, read: impl FnOnce() -> T) -> T {
        if self.hits.load(Relaxed) > 0 {
            self.hits.store(0, Relaxed);
        }

        let began_us = self.clock.monotonic_us();
        let result = read();

        let debt_us = self.debt_us.load(Relaxed);
        let allowed_us = lookups.get() as u64 * FAST_READ_US;
        // Readers also wait for the CPU. Cap the time that counts, so that a few delayed readers
        // cannot keep the event loops from using a fast disk.
        let counted_us_max = if self.is_fast() { u64::MAX } else { 2 * allowed_us };
        let took_us = (self.clock.monotonic_us() - began_us).min(counted_us_max);

        let new_us = (debt_us + took_us).saturating_sub(allowed_us).min(DEBT_US_MAX);
        if new_us != debt_us {
            self.debt_us.store(new_us, Relaxed);
        }
        result
    }

    /// Loads the uncached records among `keys` into the cache on this thread. `missing` is the
    /// number of those records. Errors are ignored because the reads themselves will report them.
    pub(super) fn preload(&self, keys: &Prefetch, missing: usize) {
        let _ = self.timed(&missing.into(), || self.engine.preload(&mut keys.keys_to_preload()));
    }

    /// Loads the uncached records among `keys`, if there are any, on a reader thread.
    pub(crate) async fn preload_on_reader(self: &Arc<Self>, keys: Prefetch) {
        let missing = keys.keys_to_preload().filter(|key| self.engine.peek(key).is_none()).count();
        if missing == 0 {
            self.hits.fetch_add(1, Relaxed);
            return;
        }

        let (loaded, is_loaded) = oneshot::channel();
        lock(&self.readers).loads.push_back((keys, missing, loaded));
        // Yield first, because a running reader may pick up the load while the loop serves its
        // other clients.
        yield_now().await;
        self.start_reader();
        let _ = is_loaded.await;
    }

    /// Starts a reader if a load is queued and no other reader is starting. Starting a thread is
    /// slow while the CPUs are busy, and the running readers take the loads in the meantime.
    fn start_reader(self: &Arc<Self>) {
        let mut readers = lock(&self.readers);
        if !readers.loads.is_empty() && !readers.is_starting && readers.running < READERS {
            readers.running += 1;
            readers.is_starting = true;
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
            // Catch panics, because a reader that died here would count as running forever.
            let _ = catch_unwind(AssertUnwindSafe(|| self.preload(&keys, missing)));
            let _ = loaded.send(());
        }
    }

    /// Calls `read`, which may be slow, while another thread takes over the event loop.
    pub(crate) async fn leave_loop<T>(&self, read: impl FnOnce() -> T) -> T {
        let _permit = self.permits.acquire().await;
        self.blocking.run(read)
    }

    /// Works like [`Disk::leave_loop`] for a `read` that may take seconds. Returns `None` without
    /// calling it if too many such reads are running.
    pub(super) fn try_dedicate_thread<T>(&self, read: impl FnOnce() -> T) -> Option<T> {
        let _permit = self.dedicated_permits.try_acquire().ok()?;
        Some(self.blocking.run(read))
    }
}
