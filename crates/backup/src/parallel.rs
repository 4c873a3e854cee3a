//! Processes several partitions or objects in parallel.

use std::panic::resume_unwind;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;

use crate::error::Result;

/// The number of worker threads. Each holds about one object in memory.
pub(crate) const WORKERS: usize = 6;

/// Runs `work` on all `items` in parallel, and returns the results in item order. No further items
/// are started after an error.
pub(crate) fn map<T: Sync, U: Send>(
    items: &[T],
    work: impl Fn(&T) -> Result<U> + Sync,
) -> Result<Vec<U>> {
    let next = AtomicUsize::new(0);
    let take_next = || {
        let number = next.fetch_add(1, Relaxed);
        Some((number, work(items.get(number)?).inspect_err(|_| next.store(items.len(), Relaxed))))
    };

    let mut results: Vec<_> = thread::scope(|scope| {
        let spawn = |_| scope.spawn(|| std::iter::from_fn(take_next).collect::<Vec<_>>());
        let workers: Vec<_> = (0..WORKERS.min(items.len())).map(spawn).collect();
        workers
            .into_iter()
            .flat_map(|worker| worker.join().unwrap_or_else(|panic| resume_unwind(panic)))
            .collect()
    });

    results.sort_unstable_by_key(|(number, _)| *number);
    results.into_iter().map(|(_, result)| result).collect()
}
