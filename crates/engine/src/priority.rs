//! Lowers the scheduling priority of row cache flushes, engine flushes, compactions and snapshots.
//!
//! This background work comes in bursts, at roughly the same time on all replicas. If it ran at the
//! same priority as the threads that serve clients, each burst would make requests queue up.

use std::panic::resume_unwind;
use std::{io, thread};

use rocksdb::Env;

use crate::rocks::RocksOptions;

/// The priority of a background thread, as a nice value.
#[derive(Clone, Copy, Debug)]
pub enum Priority {
    /// Half the CPU time of a normal thread. Writes wait for flushes, so the threads of slow reads
    /// must not be able to hold a flush up for seconds.
    Flush = 3,
    /// About 1/9 of the CPU time of a normal thread. RocksDB itself only offers a nice value of 19,
    /// which is about 1/70.
    Background = 10,
}

/// Calls `start` on a thread with the given `priority`, which the threads that it spawns inherit.
///
/// # Errors
/// Fails if the operating system cannot create a thread.
pub fn with_priority<T: Send>(
    priority: Priority,
    start: impl FnOnce() -> T + Send,
) -> io::Result<T> {
    // On Linux each thread has its own nice value, which it inherits from the thread that spawns
    // it.
    let start = || {
        let _ = rustix::process::nice(priority as i32);
        start()
    };
    thread::scope(|scope| {
        let starter = thread::Builder::new().spawn_scoped(scope, start)?;
        Ok(starter.join().unwrap_or_else(|panic| resume_unwind(panic)))
    })
}

/// Lowers the priority of RocksDB's background threads for all engines in this process. This only
/// has an effect if it is called before the first engine is opened. While all cores are busy,
/// compactions then take longer and merge more files at a time.
pub fn lower_rocksdb_priority(options: &RocksOptions) {
    // If this fails, the engine starts its own threads.
    let _ = with_priority(Priority::Flush, || {
        Env::new().map(|mut env| env.set_high_priority_background_threads(1))
    });

    let compactions = (options.background_jobs - 1).max(1);
    let _ = with_priority(Priority::Background, || {
        Env::new().map(|mut env| env.set_low_priority_background_threads(compactions))
    });
}
