//! Retries a request for as long as a forced promotion can wait.
//!
//! The client's own retries last for minutes, and hide the error of each attempt meanwhile. Here,
//! an error that is not an outage ends the request immediately, and an outage ends it only after
//! the store has sent nothing for the whole limit. Another attempt starts only during such a
//! silence, so that attempts never compete for a slow link. The earlier attempts continue, in case
//! the store is just slow to answer, and are cancelled when the request ends.

use std::time::Instant;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::timeout;

use crate::error::{Error, Result};
use crate::store::silence::Silence;

/// The number of attempts that start during a silence that reaches the limit.
const ATTEMPTS_PER_LIMIT: u32 = 5;
/// The maximum number of attempts. Only a store that keeps sending some data can reach it.
const ATTEMPTS_MAX: u32 = 4 * ATTEMPTS_PER_LIMIT;

/// Runs `attempt` until it has a result other than an outage. `act` describes the request.
pub(super) async fn until_silent<T, F: Future<Output = Result<T>>>(
    silence: &Silence,
    act: &str,
    attempt: impl Fn() -> F,
) -> Result<T> {
    let interval = silence.limit / ATTEMPTS_PER_LIMIT;
    let started = Instant::now();
    let mut last_start = started;
    let mut attempts = 1;
    let mut running = FuturesUnordered::new();
    running.push(attempt());
    let mut outage = Error::outage(act, format!("no answer within {} s", silence.limit.as_secs()));

    loop {
        let until_limit = silence.limit.saturating_sub(silence.since(started));
        let until_attempt = interval.saturating_sub(silence.since(last_start));
        if until_limit.is_zero() {
            return Err(outage);
        }

        if until_attempt.is_zero() {
            if attempts == ATTEMPTS_MAX {
                return Err(Error::storage(act, "the store keeps breaking off its answer"));
            }
            attempts += 1;
            last_start = Instant::now();
            running.push(attempt());
            continue;
        }

        let pause = until_limit.min(until_attempt);
        match timeout(pause, running.next()).await {
            Ok(Some(Err(error @ Error::Outage { .. }))) => outage = error,
            Ok(Some(result)) => {
                silence.end();
                return result;
            }
            Ok(None) => tokio::time::sleep(pause).await,
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::pending;
    use std::time::Duration;

    use tokio::time::sleep;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(2);

    /// Makes a request whose attempts are numbered from 0. Returns the result and the number of
    /// attempts.
    async fn request<F: Future<Output = Result<()>>>(
        attempt: impl Fn(u32, Silence) -> F,
    ) -> (Result<()>, u32) {
        let silence = Silence::new(LIMIT);
        let count = Cell::new(0);
        let numbered = || attempt(count.replace(count.get() + 1), silence.clone());
        (until_silent(&silence, "read", numbered).await, count.get())
    }

    #[tokio::test]
    async fn attempts_that_hang_or_meet_an_outage_are_retried() {
        let attempt = |number, _| async move {
            match number {
                0 => pending().await,
                1 => Err(Error::outage("read", "503")),
                _ => Ok(()),
            }
        };
        assert!(matches!(request(attempt).await, (Ok(()), 3)));
    }

    #[tokio::test]
    async fn store_that_never_answers_has_an_outage() {
        let (result, _) = request(|_, _| pending()).await;
        assert!(matches!(result, Err(Error::Outage { .. })), "{result:?}");
    }

    #[tokio::test]
    async fn other_errors_are_not_retried() {
        let attempt = |_, _| async { Err(Error::storage("read", "400")) };
        assert!(matches!(request(attempt).await, (Err(Error::Storage { .. }), 1)));
    }

    #[tokio::test]
    async fn download_that_makes_progress_outlasts_the_limit_and_is_not_repeated() {
        let attempt = |_, silence: Silence| async move {
            for _ in 0..150 {
                sleep(LIMIT / 100).await;
                silence.end();
            }
            Ok(())
        };
        assert!(matches!(request(attempt).await, (Ok(()), 1)));
    }
}
