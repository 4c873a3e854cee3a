//! The scheduling priority of compactions.

use std::thread;

use rocksdb::Env;

use super::RocksOptions;

/// Such a thread gets a ninth of the processor time of a normal one. RocksDB itself offers only 19, which gives it a
/// seventieth.
const NICE: i32 = 10;

/// Makes compactions give way to other threads, in all engines of this process. It has an effect only before the first one is
/// opened. While all cores are busy compactions then take longer, and merge more files at once.
pub fn lower_compaction_priority(options: &RocksOptions) {
    // One of the jobs is for flushes, which writes may wait for.
    let threads = (options.background_jobs - 1).max(1);
    // On Linux each thread has a nice value, and inherits it from the one that starts it.
    let start_threads = move || {
        if let (Ok(_), Ok(mut env)) = (rustix::process::nice(NICE), Env::new()) {
            env.set_low_priority_background_threads(threads);
        }
    };
    // After a failure the engine starts its threads itself.
    let _ = thread::Builder::new().spawn(start_threads).map(thread::JoinHandle::join);
}
