//! Polls until a condition holds. On timeout, the error lists what was observed instead.

use std::fmt::Write as _;
use std::time::Duration;

use anyhow::{Result, bail};
use tokio::time::{Instant, sleep, timeout};

/// The pause between two polls.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The timeout for a single poll.
const POLL_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of distinct observations listed in an error. The oldest are dropped first.
const HISTORY_MAX: usize = 12;

/// The result of one poll.
pub(crate) enum Poll<T> {
    /// The condition holds.
    Ready(T),
    /// The condition does not hold yet. The text describes what was observed instead.
    Pending(String),
}

impl Poll<()> {
    /// Returns `Ready` if `holds` is true, and otherwise `Pending` with the observation `instead`.
    pub(crate) fn when(holds: bool, instead: impl Into<String>) -> Self {
        if holds { Self::Ready(()) } else { Self::Pending(instead.into()) }
    }
}

/// Polls until the condition holds. A failed poll is retried like a pending one, because the API
/// server may be briefly unavailable.
///
/// # Errors
/// Fails after `time_limit`. The error lists the most recent observations and when they were made.
pub(crate) async fn await_condition<T, F, L>(what: &str, time_limit: Duration, poll: F) -> Result<T>
where
    F: Fn() -> L,
    L: Future<Output = Result<Poll<T>>>,
{
    await_condition_every(POLL_INTERVAL, what, time_limit, poll).await
}

/// Works like [`await_condition`], with a custom interval between polls.
///
/// # Errors
/// Fails after `time_limit`. The error lists the most recent observations and when they were made.
pub(crate) async fn await_condition_every<T, F, L>(
    interval: Duration,
    what: &str,
    time_limit: Duration,
    poll: F,
) -> Result<T>
where
    F: Fn() -> L,
    L: Future<Output = Result<Poll<T>>>,
{
    let begin = Instant::now();
    let mut observations: Vec<(Duration, String)> = Vec::new();
    loop {
        let observation = match timeout(POLL_TIMEOUT, poll()).await {
            Ok(Ok(Poll::Ready(value))) => return Ok(value),
            Ok(Ok(Poll::Pending(instead))) => instead,
            Ok(Err(error)) => format!("error: {error:#}"),
            Err(_) => format!("no response within {} s", POLL_TIMEOUT.as_secs()),
        };

        if observations.last().is_none_or(|(_, last)| *last != observation) {
            observations.push((begin.elapsed(), observation));
            if observations.len() > HISTORY_MAX {
                observations.remove(0);
            }
        }

        if begin.elapsed() >= time_limit {
            bail!("not in {} s: {what}{}", time_limit.as_secs(), history(&observations));
        }
        sleep(interval).await;
    }
}

fn history(observations: &[(Duration, String)]) -> String {
    let mut text = String::from("\n  what was seen instead, and since when:");
    for (since, observation) in observations {
        write!(text, "\n  {:7.1} s  {observation}", since.as_secs_f64())
            .expect("writing to a string cannot fail");
    }
    text
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn condition_that_comes_true_returns_its_value() {
        let polls = Cell::new(0);
        let found = await_condition("three polls", Duration::from_secs(5), async || {
            polls.set(polls.get() + 1);
            Ok(if polls.get() == 3 { Poll::Ready(7) } else { Poll::Pending("not three".into()) })
        });
        assert_eq!(found.await.expect("the condition becomes true"), 7);
    }

    #[tokio::test(start_paused = true)]
    async fn timeout_lists_what_was_seen_instead() {
        let polls = Cell::new(0);
        let failed = await_condition("never", Duration::from_secs(2), async || {
            polls.set(polls.get() + 1);
            if polls.get() > 3 {
                return Err(anyhow::anyhow!("gone"));
            }
            Ok(Poll::<()>::Pending("one pod".into()))
        });
        let text = failed.await.expect_err("stays false").to_string();
        assert!(text.starts_with("not in 2 s: never"), "{text}");
        assert_eq!(text.matches("one pod").count(), 1, "{text}");
        assert!(text.ends_with("error: gone"), "{text}");
    }
}
