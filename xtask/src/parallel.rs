//! Runs jobs concurrently.

use std::sync::Mutex;

/// Returns the number of CPU cores.
pub(crate) fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Runs two functions concurrently, and returns both results.
pub(crate) fn join<A: Send, B>(
    one: impl FnOnce() -> A + Send,
    other: impl FnOnce() -> B,
) -> (A, B) {
    std::thread::scope(|scope| {
        let one = scope.spawn(one);
        let other = other();
        (one.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)), other)
    })
}

/// Like [`on_threads`], with one thread per CPU core.
pub(crate) fn on_each_core<J: Sync, T: Send>(
    jobs: &[J],
    act: impl Fn(&J) -> T + Sync,
) -> Vec<(&J, T)> {
    on_threads(cores(), jobs, act)
}

/// Calls `act` for each job, starting the jobs in order and running up to `threads` at a time.
/// Returns each job with its result, in the original order.
pub(crate) fn on_threads<J: Sync, T: Send>(
    threads: usize,
    jobs: &[J],
    act: impl Fn(&J) -> T + Sync,
) -> Vec<(&J, T)> {
    let waiting = Mutex::new(jobs.iter().enumerate());
    let done = Mutex::new(Vec::new());
    let next = || waiting.lock().ok()?.next();

    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while let Some((index, job)) = next() {
                    let result = act(job);
                    if let Ok(mut done) = done.lock() {
                        done.push((index, (job, result)));
                    }
                }
            });
        }
    });

    let mut done = done.into_inner().unwrap_or_default();
    done.sort_by_key(|(index, _)| *index);
    done.into_iter().map(|(_, entry)| entry).collect()
}
