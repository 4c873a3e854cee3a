//! How writers wait for each other.

use std::sync::{LockResult, Mutex, MutexGuard};
use std::time::Duration;
use std::{hint, thread};

/// So many attempts, each after so many pauses of the processor, take about as long as a write.
const SPINS: u32 = 30;
const PAUSES_PER_SPIN: u32 = 8;
const SLEEPS: u32 = 16;
const SLEEP: Duration = Duration::from_micros(200);

/// Locks `mutex`. A thread spins, then sleeps, and blocks only after some milliseconds: to wake it costs the holder half a write.
pub(crate) fn lock_with_backoff<T>(mutex: &Mutex<T>) -> LockResult<MutexGuard<'_, T>> {
    for attempt in 0..SPINS + SLEEPS {
        match mutex.try_lock() {
            Ok(guard) => return Ok(guard),
            Err(_) if attempt < SPINS => (0..PAUSES_PER_SPIN).for_each(|_| hint::spin_loop()),
            Err(_) => thread::sleep(SLEEP),
        }
    }
    mutex.lock()
}
