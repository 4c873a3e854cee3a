//! A closed-loop load driver for any protocol. Each client sends its next request once it has
//! received the previous response.
//!
//! This driver handles the requests that [`flin_load::run()`] cannot send: other stores' protocols,
//! and requests that need several round trips. Both drivers produce the same [`Outcome`], so their
//! results are comparable.

use std::fmt::Display;
use std::ops::Range;
use std::panic::resume_unwind;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use flin_load::{Measurements, Outcome, add_error, cpu_seconds};
use rustix::time::ClockId;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

/// How long a client waits after a failed request.
const ERROR_PAUSE: Duration = Duration::from_millis(20);

/// The settings that control how clients are driven.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClosedLoop {
    /// How long the clients run before they are measured.
    pub warm_up: Duration,
    /// How long each client pauses between requests.
    pub think_time: Duration,
    /// Whether failed requests are only counted. Otherwise, the first failure aborts the run.
    pub counts_errors: bool,
}

/// A client with one request in flight.
pub trait Requester: Send + 'static {
    /// The reason why a request failed.
    type Error: Display + Send;

    /// Performs one request. The client must enforce its own timeout, because a run waits for all
    /// requests in flight.
    fn request(&mut self) -> impl Future<Output = Result<Response, Self::Error>> + Send;
}

/// The result of a successful request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Response {
    /// A write was acknowledged.
    Written,
    /// A read was answered.
    Read {
        /// Whether the read found a value.
        found: bool,
    },
}

impl ClosedLoop {
    /// Warms up and then measures for `time`.
    ///
    /// # Errors
    /// See [`ClosedLoop::run_until`].
    pub async fn run<C: Requester>(
        self,
        clients: Vec<C>,
        time: Duration,
    ) -> Result<(Outcome, Vec<C>), C::Error> {
        self.run_until(clients, async { sleep(time).await }).await
    }

    /// Runs each client in its own task, and returns the outcome along with the clients in
    /// arbitrary order. `measured` is first polled after the warm-up, and the measurement ends when
    /// it completes. The reported CPU time covers the whole process, because client libraries spawn
    /// their own tasks.
    ///
    /// # Errors
    /// Unless errors are counted, returns the error of the first failed request and cancels the
    /// other requests.
    pub async fn run_until<C: Requester>(
        self,
        clients: Vec<C>,
        measured: impl Future<Output = ()>,
    ) -> Result<(Outcome, Vec<C>), C::Error> {
        let begin = Instant::now() + self.warm_up;
        let tally = Arc::new(Mutex::new(Tally::new(begin)));
        let tasks = clients.into_iter().map(|client| self.drive(client, Arc::clone(&tally)));

        let clock = async {
            sleep_until(begin).await;
            let before = cpu_seconds(ClockId::ProcessCPUTime);
            measured.await;
            let end = *lock(&tally).end.insert(Instant::now());
            Ok(((end - begin).as_secs_f64(), cpu_seconds(ClockId::ProcessCPUTime) - before))
        };
        let ((seconds, cpu_seconds), clients) = tokio::try_join!(clock, join(tasks.collect()))?;

        let Tally { measurements, answered_before, .. } = lock(&tally).clone();
        Ok((Outcome { measurements, seconds, answered_before, cpu_seconds }, clients))
    }

    async fn drive<C: Requester>(
        self,
        mut client: C,
        tally: Arc<Mutex<Tally>>,
    ) -> Result<C, C::Error> {
        while lock(&tally).end.is_none() {
            let began = Instant::now();
            let (result, pause) = match client.request().await {
                Ok(response) => (Ok(response), self.think_time),
                Err(error) if self.counts_errors => (Err(error.to_string()), ERROR_PAUSE),
                Err(error) => return Err(error),
            };
            lock(&tally).record(began..Instant::now(), result);
            if !pause.is_zero() {
                sleep(pause).await;
            }
        }
        Ok(client)
    }
}

/// Waits until all tasks have finished or one of them fails.
async fn join<T: 'static, E: 'static>(mut tasks: JoinSet<Result<T, E>>) -> Result<Vec<T>, E> {
    let mut done = Vec::new();
    while let Some(joined) = tasks.join_next().await {
        done.push(joined.unwrap_or_else(|error| resume_unwind(error.into_panic()))?);
    }
    Ok(done)
}

/// The measurement window and the results of all clients.
#[derive(Clone)]
struct Tally {
    /// The start of the measurement. Requests that began earlier count as warm-up.
    begin: Instant,
    /// The end of the measurement, or `None` while it is still running.
    end: Option<Instant>,
    measurements: Measurements,
    answered_before: u64,
}

impl Tally {
    fn new(begin: Instant) -> Tally {
        Tally { begin, end: None, measurements: Measurements::default(), answered_before: 0 }
    }

    fn record(&mut self, interval: Range<Instant>, result: Result<Response, String>) {
        let latency_ns = (interval.end - interval.start).as_nanos() as u64;
        let in_time = self.end.is_none_or(|end| interval.end <= end);
        match result {
            Err(why) => add_error(&mut self.measurements.errors, "failed", 1, || why),
            Ok(_) if interval.start < self.begin => self.answered_before += 1,
            Ok(Response::Written) => self.measurements.writes.record(latency_ns, in_time),
            Ok(Response::Read { found }) => {
                self.measurements.reads.record(latency_ns, in_time);
                self.measurements.misses += u64::from(!found);
            }
        }
    }
}

fn lock(tally: &Mutex<Tally>) -> MutexGuard<'_, Tally> {
    tally.lock().expect("the lock is not poisoned")
}

#[cfg(test)]
mod tests {
    use flin_load::ErrorCount;

    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// A client that takes 30 ms per request and fails one of its requests.
    struct Slow {
        sent: u32,
        failing: u32,
    }

    impl Requester for Slow {
        type Error = &'static str;

        async fn request(&mut self) -> Result<Response, &'static str> {
            self.sent += 1;
            sleep(30 * MS).await;
            if self.sent == self.failing { Err("closed") } else { Ok(Response::Written) }
        }
    }

    #[test]
    fn only_requests_that_start_in_the_measurement_window_are_measured() {
        let start = Instant::now();
        let at = |ms: u32| start + ms * MS;
        let mut tally = Tally { end: Some(at(3_000)), ..Tally::new(at(1_000)) };
        tally.record(at(990)..at(1_010), Ok(Response::Written));
        tally.record(at(1_000)..at(1_010), Ok(Response::Written));
        tally.record(at(1_500)..at(1_510), Ok(Response::Read { found: false }));
        tally.record(at(2_990)..at(3_500), Ok(Response::Read { found: true }));
        tally.record(at(2_000)..at(2_001), Err("no quorum".into()));
        tally.record(at(2_000)..at(2_001), Err("closed".into()));

        let all = tally.measurements.all();
        let Measurements { misses, errors, .. } = tally.measurements;
        assert_eq!((all.answered, all.in_time, tally.answered_before, misses), (3, 2, 1, 1));
        assert!(all.latency_ns.value_at_quantile(0.5).abs_diff(10_000_000) < 10_000);
        assert_eq!(errors["failed"], ErrorCount { count: 2, first: "no quorum".into() });
    }

    #[tokio::test(start_paused = true)]
    async fn request_in_flight_at_the_end_is_awaited() {
        let closed_loop = ClosedLoop { warm_up: 60 * MS, think_time: 20 * MS, counts_errors: true };
        let clients = vec![Slow { sent: 0, failing: 3 }];
        let (outcome, clients) = closed_loop.run(clients, 200 * MS).await.unwrap();

        // A request begins every 50 ms. The last one begins at 250 ms, and the measurement ends at
        // 260 ms.
        let Measurements { writes, errors, .. } = &outcome.measurements;
        assert_eq!((clients[0].sent, outcome.answered_before, errors["failed"].count), (6, 2, 1));
        assert_eq!((writes.answered, outcome.per_second()), (3, 10.0));
    }

    #[tokio::test(start_paused = true)]
    async fn error_that_is_not_counted_ends_the_run() {
        let clients = vec![Slow { sent: 0, failing: 0 }, Slow { sent: 0, failing: 2 }];
        let ended = ClosedLoop::default().run_until(clients, std::future::pending()).await;
        assert_eq!(ended.err(), Some("closed"));
    }
}
