//! Helpers for running and joining a migration's threads.

use crate::error::{Error, Result};

/// Returns all values in order or, if any result is an error, the error that caused the others.
pub(crate) fn root_cause<T>(results: impl IntoIterator<Item = Result<T>>) -> Result<Vec<T>> {
    let mut results: Vec<_> = results.into_iter().collect();
    results.sort_by_key(|result| matches!(result, Err(Error::Aborted)));
    results.into_iter().collect()
}

/// Runs `task` for each item on its own thread, and returns the results in order.
pub(crate) fn in_parallel<I: Send, T: Send>(
    items: impl IntoIterator<Item = I>,
    task: impl Fn(I) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    let task = &task;
    std::thread::scope(|scope| {
        let threads: Vec<_> =
            items.into_iter().map(|item| scope.spawn(move || task(item))).collect();
        root_cause(threads.into_iter().map(join))
    })
}

/// Waits for a thread, and propagates its panic.
pub(crate) fn join<T>(thread: std::thread::ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn abort_is_the_root_cause_only_if_there_is_no_other_error() {
        let results = [Ok(1), Err(Error::Aborted), Err(Error::Resharding), Err(Error::SameServer)];
        assert!(matches!(root_cause(results), Err(Error::Resharding)));
        assert!(matches!(root_cause([Err(Error::Aborted), Ok(1)]), Err(Error::Aborted)));
        assert_eq!(root_cause([Ok(2), Ok(1)]).unwrap(), [2, 1]);
    }
}
