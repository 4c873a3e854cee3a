//! Runs jobs at the same time.

use std::sync::Mutex;

/// The number of processors.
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

/// Calls `act` for all jobs in their order, as many at a time as there are processors. Returns each
/// job with its result, in that order.
pub(crate) fn on_each_core<J: Sync, T: Send>(
    jobs: &[J],
    act: impl Fn(&J) -> T + Sync,
) -> Vec<(&J, T)> {
    let waiting = Mutex::new(jobs.iter().enumerate());
    let done = Mutex::new(Vec::new());
    let next = || waiting.lock().ok()?.next();
    std::thread::scope(|scope| {
        for _ in 0..cores() {
            scope.spawn(|| {
                while let Some((number, job)) = next() {
                    let result = act(job);
                    if let Ok(mut done) = done.lock() {
                        done.push((number, (job, result)));
                    }
                }
            });
        }
    });
    let mut done = done.into_inner().unwrap_or_default();
    done.sort_by_key(|(number, _)| *number);
    done.into_iter().map(|(_, ended)| ended).collect()
}
