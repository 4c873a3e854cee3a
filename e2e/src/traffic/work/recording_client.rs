//! A queue client that records every request and its reply.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use anyhow::{Result, bail};
use flin_bench::client::{
    Answer, Client, Message, Mode, Target, Topology, Value, one_key_per_partition,
};
use flin_check::queue::{Action, Record};
use tokio::time::{Instant, sleep};

use super::Options;
use crate::traffic::Tagged;
use crate::traffic::recorder::Clock;

/// How long to wait after a failed request.
pub(super) const PAUSE: Duration = Duration::from_millis(50);
/// How long to keep retrying a request. Queues recognize retries for five minutes.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);

/// The stages of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Pushing,
    /// No new messages are pushed, and the remaining ones are processed.
    Draining,
    Over,
}

/// The state shared by all producers and workers.
pub(super) struct WorkState {
    pub(super) queues: Vec<String>,
    pub(super) stage: Cell<Stage>,
    /// The number of acknowledged messages.
    pub(super) done: AtomicU64,
    pub(super) think: Duration,
    clock: Clock,
    topology: Arc<Topology>,
    routed: Arc<Target>,
    proxied: Arc<Target>,
    value_bytes: usize,
}

/// One client's requests, which become part of the history.
#[derive(Default)]
pub(super) struct RequestLog {
    pub(super) records: Vec<Record>,
    /// The take requests that got no reply, each with its queue and the maximum number of messages
    /// that it may have leased.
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
            queues: one_key_per_partition("jobs:", options.queues),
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

    /// Returns the payload of the message with this name.
    pub(super) fn payload(&self, name: &str) -> Vec<u8> {
        Tagged::expand(name, self.value_bytes)
    }

    /// Returns a message's name, or a description of its payload if the payload was altered.
    pub(super) fn name_of(&self, message: &Message) -> String {
        Tagged::recognize(&message.payload, self.value_bytes)
    }
}

impl<'a> RecordingClient<'a> {
    /// Creates a client. Even-numbered clients send requests directly to the queue's node, and
    /// odd-numbered clients use the Service.
    pub(super) fn new(state: &'a WorkState, number: u32) -> Self {
        let target = if number.is_multiple_of(2) { &state.routed } else { &state.proxied };
        let client = Client::new(Arc::clone(target), Arc::clone(&state.topology));
        Self { state, log: RequestLog::default(), target, client }
    }

    /// Sends a request once, and returns its start time and the reply. The queue name is inserted
    /// after the command.
    pub(super) async fn call(&mut self, queue: &str, parts: &[&[u8]]) -> (u64, Answer) {
        let (command, rest) = parts.split_first().expect("a request has a command");
        let parts = [&[*command, queue.as_bytes()], rest].concat();
        let from = self.state.clock.now_us();
        (from, self.client.attempt(queue.as_bytes(), &parts).await)
    }

    /// Retries a request until it gets a reply, without recording it.
    ///
    /// # Errors
    /// Fails if the request is rejected or gets no reply within a minute.
    pub(super) async fn call_until_answered(
        &mut self,
        queue: &str,
        parts: &[&[u8]],
    ) -> Result<Value> {
        self.retry(queue, parts, |_, _, _| {}).await
    }

    /// Retries a request until it gets a reply, and records every attempt that may have taken
    /// effect.
    ///
    /// # Errors
    /// See [`RecordingClient::call_until_answered`].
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

    /// Retries a request until it gets a reply, and calls `attempted` for each attempt that may
    /// have taken effect.
    async fn retry(
        &mut self,
        queue: &str,
        parts: &[&[u8]],
        mut attempted: impl FnMut(u64, u64, Option<&Value>),
    ) -> Result<Value> {
        let deadline = Instant::now() + RETRY_TIMEOUT;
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
                bail!("{queue}: no reply within {} s: {why}", RETRY_TIMEOUT.as_secs());
            }
            sleep(PAUSE).await;
        }
    }

    /// Returns the current time on the history's clock.
    pub(super) fn now_us(&self) -> u64 {
        self.state.clock.now_us()
    }

    /// Drops all connections, as if the process had been killed.
    pub(super) fn reconnect(&mut self) {
        self.client = Client::new(Arc::clone(self.target), Arc::clone(&self.state.topology));
    }
}

/// Extracts the number from a reply that is an integer or an array of one integer.
fn number(answer: &Value) -> Option<u64> {
    match answer {
        Value::Int(number) => u64::try_from(*number).ok(),
        Value::Array(values) if values.len() == 1 => number(&values[0]),
        _ => None,
    }
}
