//! The lock of the writers.

use std::sync::{LockResult, Mutex, MutexGuard};
use std::thread;

/// Between writes of this size the lock would lie idle while the next thread wakes up. After a
/// shorter one its holder is back sooner.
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
        if bytes < LONG_WRITE_BYTES {
            return self.guarded.lock();
        }

        let _next = self.next.lock();
        for _ in 0..POLLS_MAX {
            match self.guarded.try_lock() {
                Ok(guard) => return Ok(guard),
                Err(_) => thread::yield_now(),
            }
        }
        self.guarded.lock()
    }
}
