//! The lock of the writers.

use std::sync::{LockResult, Mutex, MutexGuard};
use std::thread;

/// Between writes of this size the lock would lie idle while the next thread wakes up. After a shorter one its holder is back sooner.
const LONG_WRITE_BYTES: usize = 16 << 10;
/// About a millisecond, if no other thread wants the processor.
const POLLS_MAX: u32 = 1_000;

pub(crate) struct WriteLock<T> {
    guarded: Mutex<T>,
    /// Held by the one thread that polls.
    next: Mutex<()>,
}

impl<T> WriteLock<T> {
    pub fn new(guarded: T) -> Self {
        WriteLock { guarded: Mutex::new(guarded), next: Mutex::new(()) }
    }

    /// Locks it for a write of so many `bytes`.
    pub fn lock(&self, bytes: usize) -> LockResult<MutexGuard<'_, T>> {
        let next = (bytes >= LONG_WRITE_BYTES).then(|| self.next.lock());
        let poll = |_| self.guarded.try_lock().map_err(|_| thread::yield_now()).ok();
        next.as_ref()
            .and_then(|_| (0..POLLS_MAX).find_map(poll))
            .map_or_else(|| self.guarded.lock(), Ok)
    }
}
