//! Lowers the scheduling priority of row cache flushes, engine flushes, compactions and snapshots.
//!
//! This background work comes in bursts, at roughly the same time on all replicas. If it ran at the
//! same priority as the threads that serve clients, each burst would make requests queue up. Writes
//! that have to wait for the background work are blocked, so they leave the CPU free for it.

use std::panic::resume_unwind;
use std::{io, thread};

use rocksdb::Env;

use crate::rocks::RocksOptions;

/// The nice value of background threads, which gives them about 1/9 of the CPU time of a normal
/// thread. RocksDB itself only offers a nice value of 19, which gives them about 1/70.
const NICE: i32 = 10;

/// Calls `start` on a low-priority thread. Any threads that `start` spawns inherit the low
/// priority.
///
/// # Errors
/// Fails if the operating system cannot create a thread.
pub fn with_low_priority<T: Send>(start: impl FnOnce() -> T + Send) -> io::Result<T> {
    // On Linux each thread has its own nice value, which it inherits from the thread that spawns
    // it.
    let start = || {
        let _ = rustix::process::nice(NICE);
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
    let _ = with_low_priority(|| {
        if let Ok(mut env) = Env::new() {
            env.set_high_priority_background_threads(1);
            env.set_low_priority_background_threads((options.background_jobs - 1).max(1));
        }
    });
}
