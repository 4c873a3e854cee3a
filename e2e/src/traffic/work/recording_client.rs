//! A client of queues that records every request and its answer.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use anyhow::{Result, bail};
use flin_check::queue::{Action, Record};
use tokio::time::{Instant, sleep};

use super::Options;
use crate::client::{Answer, Client, Message, Mode, Target, Topology, Value, keys_of_partitions};
use crate::traffic::Tagged;
use crate::traffic::recorder::Clock;

/// How long to wait after a request that was not answered as it should be.
pub(super) const PAUSE: Duration = Duration::from_millis(50);
/// How long one request is retried. Queues recognize a retry for five minutes.
const RETRY_MAX: Duration = Duration::from_secs(60);

/// The stages of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Pushing,
    /// Nothing new is pushed; the rest is processed.
    Draining,
    Over,
}

/// What all producers and workers share.
pub(super) struct WorkState {
    pub(super) queues: Vec<String>,
    pub(super) stage: Cell<Stage>,
    /// Messages that were acknowledged.
    pub(super) done: AtomicU64,
    pub(super) think: Duration,
    clock: Clock,
    topology: Arc<Topology>,
    routed: Arc<Target>,
    proxied: Arc<Target>,
    value_bytes: usize,
}

/// The requests of one client, for the history.
#[derive(Default)]
pub(super) struct RequestLog {
    pub(super) records: Vec<Record>,
    /// Requests for messages without an answer: the queue, and the most messages that they may have
    /// leased.
    pub(super) unanswered_takes: Vec<(String, u64)>,
}

/// The client of one producer or worker.
pub(super) struct RecordingClient<'a> {
    pub(super) state: &'a WorkState,
    pub(super) log: RequestLog,
    target: &'a Arc<Target>,
    client: Client,
}

impl WorkState {
    pub(super) fn new(options: &Options) -> Self {
        Self {
            queues: keys_of_partitions("jobs:", options.queues),
            stage: Cell::new(Stage::Pushing),
            done: AtomicU64::new(0),
            think: Duration::from_millis(options.think_ms),
            clock: Clock::since(0),
            topology: Arc::default(),
            routed: options.target.in_mode(Mode::Cluster),
            proxied: options.target.in_mode(Mode::Plain),
            value_bytes: options.value_bytes,
        }
    }

    /// The payload of the message with this name.
    pub(super) fn payload(&self, name: &str) -> Vec<u8> {
        Tagged::expand(name, self.value_bytes)
    }

    /// The name of a message, or a description of an altered payload.
    pub(super) fn name_of(&self, message: &Message) -> String {
        Tagged::recognize(&message.payload, self.value_bytes)
    }
}

impl<'a> RecordingClient<'a> {
    /// A client. Every other one sends requests to the node of the queue, the others to the
    /// Service.
    pub(super) fn new(state: &'a WorkState, number: u32) -> Self {
        let target = if number.is_multiple_of(2) { &state.routed } else { &state.proxied };
        let client = Client::new(Arc::clone(target), Arc::clone(&state.topology));
        Self { state, log: RequestLog::default(), target, client }
    }

    /// Sends a request once; returns the time at which it began, too. The queue is inserted after
    /// the command.
    pub(super) async fn call(&mut self, queue: &str, parts: &[&[u8]]) -> (u64, Answer) {
        let (command, rest) = parts.split_first().expect("a request has a command");
        let parts = [&[*command, queue.as_bytes()], rest].concat();
        let from = self.state.clock.now_us();
        (from, self.client.attempt(queue.as_bytes(), &parts).await)
    }

    /// Sends a request until there is an answer, and records nothing.
    ///
    /// # Errors
    /// When it is refused, or not answered in a minute.
    pub(super) async fn call_until_answered(
        &mut self,
        queue: &str,
        parts: &[&[u8]],
    ) -> Result<Value> {
        self.retry(queue, parts, |_, _, _| {}).await
    }

    /// Sends a request until there is an answer. Every attempt that may have had an effect is
    /// recorded.
    ///
    /// # Errors
    /// As [`RecordingClient::call_until_answered`].
    pub(super) async fn record(
        &mut self,
        queue: &str,
        message: &str,
        parts: &[&[u8]],
        action: impl Fn(Option<u64>) -> Action,
    ) -> Result<()> {
        let mut records = Vec::new();
        let answer = self
            .retry(queue, parts, |from, to, answer| {
                let action = action(answer.and_then(number));
                let queue = queue.to_owned();
                let message = message.to_owned();
                records.push(Record { queue, message, from, to, action });
            })
            .await?;
        self.log.records.append(&mut records);
        match number(&answer) {
            Some(_) => Ok(()),
            None => bail!("{queue} answered {answer:?} to {:?}", String::from_utf8_lossy(parts[0])),
        }
    }

    /// Sends a request until there is an answer, and calls `attempted` for each attempt that may
    /// have had an effect.
    async fn retry(
        &mut self,
        queue: &str,
        parts: &[&[u8]],
        mut attempted: impl FnMut(u64, u64, Option<&Value>),
    ) -> Result<Value> {
        let deadline = Instant::now() + RETRY_MAX;
        loop {
            let (from, answer) = self.call(queue, parts).await;
            let to = self.state.clock.now_us();
            let why = match answer {
                Answer::Done(value) => {
                    attempted(from, to, Some(&value));
                    return Ok(value);
                }
                Answer::Unknown(why) => {
                    attempted(from, to, None);
                    why
                }
                Answer::NotDone(why) => why,
                Answer::Refused(why) => bail!("{queue}: refused: {why}"),
            };
            if Instant::now() > deadline {
                bail!("{queue}: not answered in {} s: {why}", RETRY_MAX.as_secs());
            }
            sleep(PAUSE).await;
        }
    }

    /// The current time of the history.
    pub(super) fn now_us(&self) -> u64 {
        self.state.clock.now_us()
    }

    /// Closes all connections, as when the process is killed.
    pub(super) fn reconnect(&mut self) {
        self.client = Client::new(Arc::clone(self.target), Arc::clone(&self.state.topology));
    }
}

/// The number of an answer that is one, or a list of one.
fn number(answer: &Value) -> Option<u64> {
    match answer {
        Value::Int(number) => u64::try_from(*number).ok(),
        Value::Array(values) if values.len() == 1 => number(&values[0]),
        _ => None,
    }
}
