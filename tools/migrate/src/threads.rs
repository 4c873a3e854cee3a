//! Joins the threads of a migration.

use crate::error::Error;

/// The error that has caused the others.
pub(crate) fn root_cause(
    results: impl IntoIterator<Item = Result<(), Error>>,
) -> Result<(), Error> {
    let errors = results.into_iter().filter_map(Result::err);
    errors.min_by_key(|error| matches!(error, Error::Aborted)).map_or(Ok(()), Err)
}

/// Runs `task` for each item on a thread of its own, and returns the results in their order.
pub(crate) fn in_parallel<I: Send, T: Send>(
    items: impl IntoIterator<Item = I>,
    task: impl Fn(I) -> Result<T, Error> + Sync,
) -> Result<Vec<T>, Error> {
    let (task, mut results) = (&task, Vec::new());
    std::thread::scope(|scope| {
        let threads: Vec<_> =
            items.into_iter().map(|item| scope.spawn(move || task(item))).collect();
        root_cause(threads.into_iter().map(|thread| join(thread).map(|one| results.push(one))))
    })?;
    Ok(results)
}

/// Waits for a thread, and passes its panic on.
pub(crate) fn join<T>(thread: std::thread::ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
