//! The lock that serializes writers.

use std::sync::{LockResult, Mutex, MutexGuard};
use std::thread;

/// The minimum write size for which a waiting thread polls the lock instead of sleeping. With
/// writes this large, the lock would otherwise sit idle while the next thread wakes up. After a
/// smaller write, the previous holder takes the lock again before a sleeping thread could wake up.
const LONG_WRITE_BYTES: usize = 16 << 10;
/// The maximum number of polls. They take about a millisecond if no other thread wants the CPU.
const POLLS_MAX: u32 = 1_000;

pub(crate) struct WriteLock<T> {
    guarded: Mutex<T>,
    /// Held by the polling thread, so that only one thread polls at a time.
    next: Mutex<()>,
}

impl<T> WriteLock<T> {
    pub fn new(guarded: T) -> Self {
        WriteLock { guarded: Mutex::new(guarded), next: Mutex::new(()) }
    }

    /// Acquires the lock for a write of size `bytes`.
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
