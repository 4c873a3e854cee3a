//! The job workload, which uses unique jobs, time limits, pausing and schedules.
//!
//! A producer adds, replaces and cancels jobs. Workers take the jobs, and finish, fail, postpone,
//! reject or abandon them. An administrator pauses the queue, reads its dead letters, and gives a
//! second queue a schedule.

mod administrator;
mod producer;
mod worker;

use std::cell::RefCell;
use std::rc::Rc;
use std::str::FromStr;

use bytes::Bytes;
use flin_check::jobs::{Delivery, History, Schedule, Settings, Span, check};
use flin_data::operation::{QueueMessage, QueueRead, QueueWrite, Read, Reply, Write};
use flin_data::{ReplyForm, UnexpectedReply};

use super::client::{Client, RequestOutcome};
use super::connection::Request;

const JOB_QUEUE: Bytes = Bytes::from_static(b"tasks");
const SCHEDULED_QUEUE: Bytes = Bytes::from_static(b"ticks");

/// The settings of the job queue, with durations in microseconds.
const SETTINGS: Settings = Settings {
    attempts_max: 2,
    leases_max: 3,
    time_limit: 2_500_000,
    retry_delay: 1_000_000,
    dead_retention: 4_000_000,
};

/// The percentage of replies that a client ignores, so that it retries a request that is known to
/// have taken effect.
const IGNORED_REPLY_PERCENT: u64 = 25;

/// The history of all clients. Clones share the same history.
#[derive(Clone, Default)]
pub struct JobHistory(Rc<RefCell<State>>);

#[derive(Default)]
struct State {
    history: History,
    /// The history of the scheduled queue, once it has been read.
    schedule: Option<Schedule>,
    /// The invocation of the first request that may have set the schedule.
    schedule_sent_us: Option<u64>,
    /// The completion of the first request that certainly set the schedule.
    schedule_set_us: Option<u64>,
    unexpected_replies: Vec<String>,
    /// The number of jobs created so far.
    jobs: u32,
    /// The number of workers started so far.
    workers: u32,
}

impl JobHistory {
    /// Creates an empty history for a cluster whose clocks are wrong by at most `clock_error_us`.
    pub fn new(clock_error_us: u64) -> Self {
        // One clock starts a duration and another may end it, so allow for the error of both.
        let tolerance = 2 * clock_error_us;
        let history = History { settings: SETTINGS, tolerance, ..History::default() };
        JobHistory(Rc::new(RefCell::new(State { history, ..State::default() })))
    }

    /// Returns the anomalies in the history. The job queue must have been drained.
    pub fn anomalies(&self) -> Vec<String> {
        let state = self.0.borrow();
        let of_schedule = state.schedule.iter().flat_map(Schedule::check);
        let anomalies = check(&state.history).into_iter().chain(of_schedule);

        let descriptions = anomalies.map(|anomaly| anomaly.to_string());
        descriptions.chain(state.unexpected_replies.iter().cloned()).collect()
    }

    /// Returns whether the job queue has accepted its settings.
    fn is_configured(&self) -> bool {
        self.0.borrow().history.configured.is_some()
    }

    /// Returns the number of jobs that workers have received, including repeated replies.
    pub fn deliveries(&self) -> u64 {
        let takes = &self.0.borrow().history.takes;
        takes.iter().flat_map(|take| take.deliveries.iter().flatten()).count() as u64
    }

    /// Returns the number of jobs that the schedule has pushed.
    pub fn ticks(&self) -> u64 {
        self.0.borrow().schedule.as_ref().map_or(0, |schedule| schedule.ticks.len() as u64)
    }

    fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        change(&mut self.0.borrow_mut())
    }
}

/// A client of the job workload, which can act as a producer, a worker or an administrator.
pub struct JobClient {
    /// The client that sends the requests.
    pub client: Client,
    /// The history that operations are recorded in.
    pub history: JobHistory,
    /// The maximum clock error.
    pub clock_error_us: u64,
}

/// The outcome of a request to a queue.
enum Outcome<T> {
    Replied(T),
    /// The request may take effect at any time, or never.
    Unknown,
    /// The request had no effect.
    Failed,
}

impl JobClient {
    async fn write<T: ReplyForm>(&mut self, key: Bytes, write: QueueWrite) -> (Outcome<T>, Span) {
        let (outcome, span) = self.write_unparsed(key, write).await;
        (self.parse(outcome, T::from_reply), span)
    }

    async fn write_unparsed(&mut self, key: Bytes, write: QueueWrite) -> (RequestOutcome, Span) {
        self.request(&key.clone(), Request::Write(Write::Queue { key, write })).await
    }

    /// Sends a read, and returns its result if it succeeds.
    async fn read<T: ReplyForm>(&mut self, key: Bytes, read: QueueRead) -> Option<(T, Span)> {
        let request = Request::Read(Read::Queue { key: key.clone(), read });
        let (outcome, span) = self.request(&key, request).await;
        match self.parse(outcome, T::from_reply) {
            Outcome::Replied(result) => Some((result, span)),
            _ => None,
        }
    }

    async fn request(&mut self, key: &Bytes, request: Request) -> (RequestOutcome, Span) {
        let from = self.client.time.now_us();
        let outcome = self.client.request(key, request).await;
        (outcome, Span { from, to: self.client.time.now_us() })
    }

    /// Parses a reply. A reply that has the wrong form fails the run.
    fn parse<T>(
        &self,
        outcome: RequestOutcome,
        parse: impl FnOnce(Reply) -> Result<T, UnexpectedReply>,
    ) -> Outcome<T> {
        match outcome {
            RequestOutcome::Ok(reply) => {
                parse(reply).map(Outcome::Replied).unwrap_or_else(|error| {
                    let text = format!("a job queue sent an unexpected reply: {error:?}");
                    self.history.update(|state| state.unexpected_replies.push(text));
                    Outcome::Unknown
                })
            }
            RequestOutcome::Unknown => Outcome::Unknown,
            RequestOutcome::Failed => Outcome::Failed,
        }
    }
}

/// Returns the delivery that a message from the job queue describes.
fn delivery_of(message: &QueueMessage) -> Delivery {
    let job = parse_number(&message.payload).expect("a job's payload is its number");
    Delivery { job, message: message.id, number: message.deliveries }
}

fn parse_number<T: FromStr>(text: &[u8]) -> Option<T> {
    str::from_utf8(text).ok()?.parse().ok()
}
