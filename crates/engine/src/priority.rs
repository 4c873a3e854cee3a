//! The scheduling priority of drains, flushes, compactions and snapshots.
//!
//! They work in bursts, and on all replicas at about the same time. At the priority of clients'
//! threads, each burst makes requests queue up. Writes that have to wait for them leave the
//! processor to them.

use std::panic::resume_unwind;
use std::{io, thread};

use rocksdb::Env;

use crate::rocks::RocksOptions;

/// Such a thread gets a ninth of the processor time of a normal one. RocksDB itself offers only 19,
/// which gives it a seventieth.
const NICE: i32 = 10;

/// Calls `start` on a thread that gives way to others, as do the threads that it starts.
///
/// # Errors
/// If the system refuses a thread.
pub fn with_low_priority<T: Send>(start: impl FnOnce() -> T + Send) -> io::Result<T> {
    // On Linux each thread has a nice value, and inherits it from the one that starts it.
    let start = || {
        let _ = rustix::process::nice(NICE);
        start()
    };
    thread::scope(|scope| {
        let starter = thread::Builder::new().spawn_scoped(scope, start)?;
        Ok(starter.join().unwrap_or_else(|panic| resume_unwind(panic)))
    })
}

/// Makes the threads of RocksDB give way to others, in all engines of this process. It has an
/// effect only before the first one is opened. While all cores are busy compactions then take
/// longer, and merge more files at once.
pub fn lower_rocksdb_priority(options: &RocksOptions) {
    // After a failure the engine starts its threads itself.
    let _ = with_low_priority(|| {
        if let Ok(mut env) = Env::new() {
            env.set_high_priority_background_threads(1);
            env.set_low_priority_background_threads((options.background_jobs - 1).max(1));
        }
    });
}
