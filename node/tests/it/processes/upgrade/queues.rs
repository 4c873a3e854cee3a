//! Queue producers and workers whose requests are recorded for the queue checker.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use flin_check::queue::{Action, Delivery, History, Record, check};
use redis::{Cmd, Value, from_redis_value};
use tokio::task::JoinSet;

use crate::processes::chaos::clients::{Client, Reply};

const QUEUES: usize = 2;
/// The maximum number of messages that a worker takes at a time.
const TAKE_MAX: u64 = 3;
const LEASE_MS: u64 = 3_000;
/// The allowed clock error. Queues only measure leases in milliseconds.
const CLOCK_ERROR_US: u64 = 20_000;
/// The default maximum number of deliveries for a queue.
const DELIVERIES_MAX: u32 = 16;

/// A message as `Q.TAKE` returns it: its ID, receipt, payload, delivery count and headers.
type Message = (u64, String, String, u32, Vec<String>);

/// The queues for one period of the test, each with one producer and two workers.
pub struct Queues {
    client: Client,
    names: Vec<String>,
    producers: JoinSet<RecordingClient>,
    workers: JoinSet<RecordingClient>,
    /// Whether the producers should stop pushing messages.
    is_stopped: Arc<AtomicBool>,
    /// Whether all messages have been processed.
    is_drained: Arc<AtomicBool>,
}

impl Queues {
    /// Starts producers and workers.
    pub fn start(period: &str, client: &mut impl FnMut() -> Client) -> Self {
        let names: Vec<_> = (0..QUEUES).map(|number| format!("jobs-{period}-{number}")).collect();
        let is_stopped = Arc::<AtomicBool>::default();
        let is_drained = Arc::<AtomicBool>::default();
        let mut producers = JoinSet::new();
        let mut workers = JoinSet::new();

        for name in &names {
            let mut recording = || RecordingClient {
                client: client(),
                queue: name.clone(),
                history: History::default(),
            };
            producers.spawn(recording().push(is_stopped.clone()));
            workers.spawn(recording().process(is_drained.clone()));
            workers.spawn(recording().process(is_drained.clone()));
        }

        Queues { client: client(), names, producers, workers, is_stopped, is_drained }
    }

    /// Stops the producers, waits until all messages are processed, and checks the history.
    pub async fn stop(mut self) -> String {
        self.is_stopped.store(true, Ordering::Relaxed);
        let mut clients = self.producers.join_all().await;
        for name in &self.names {
            while messages_left(&mut self.client, name).await != Some(0) {
                self.client.pause().await;
            }
        }

        self.is_drained.store(true, Ordering::Relaxed);
        clients.extend(self.workers.join_all().await);

        let mut history = History { deliveries_max: DELIVERIES_MAX, ..History::default() };
        for client in clients {
            history.records.extend(client.history.records);
            history.unanswered_takes.extend(client.history.unanswered_takes);
        }
        let verdict = check(&history);
        assert!(verdict.is_clean() && verdict.counts.messages > 0, "{verdict}");
        verdict.to_string()
    }
}

/// Returns the number of unacknowledged messages in a queue, or `None` if there is no reply.
async fn messages_left(client: &mut Client, queue: &str) -> Option<u64> {
    let Reply::Said(reply) = client.send(redis::cmd("Q.LEN").arg(queue)).await else { return None };
    let lengths: BTreeMap<String, u64> = from_redis_value(reply).expect("lengths by name");
    Some(["ready", "leased", "delayed"].iter().map(|state| lengths[*state]).sum())
}

/// A producer or worker for one queue, which records its operations.
struct RecordingClient {
    client: Client,
    queue: String,
    history: History,
}

impl RecordingClient {
    /// Pushes messages until told to stop.
    async fn push(mut self, is_stopped: Arc<AtomicBool>) -> Self {
        for number in 0.. {
            if is_stopped.load(Ordering::Relaxed) {
                break;
            }
            let message = number.to_string();
            // The ID lets the queue deduplicate a retried request.
            let arguments = ["ID", &message, "VALUES", &message];
            let request = redis::cmd("Q.PUSH").arg(&self.queue).arg(&arguments).to_owned();
            let action = |ids: Option<Value>| Action::Push {
                id: ids
                    .map(|ids| from_redis_value::<[u64; 1]>(ids).expect("the id of a message")[0]),
            };
            self.retry(&request, &message, action).await;
            self.client.pause().await;
        }
        self
    }

    /// Takes and acknowledges messages until all of them have been processed.
    async fn process(mut self, is_drained: Arc<AtomicBool>) -> Self {
        let mut take = redis::cmd("Q.TAKE");
        take.arg(&self.queue).arg("COUNT").arg(TAKE_MAX).arg("VISIBLE").arg(LEASE_MS);
        take.arg("WAIT").arg(200);

        while !is_drained.load(Ordering::Relaxed) {
            let from = self.client.recorder.now_us();
            let messages: Vec<Message> = match self.client.send(&take).await {
                Reply::Said(reply) => from_redis_value(reply).expect("messages"),
                Reply::Unknown => {
                    self.history.unanswered_takes.push((self.queue.clone(), TAKE_MAX));
                    continue;
                }
                Reply::NotDone => {
                    self.client.pause().await;
                    continue;
                }
            };

            for (id, _, payload, deliveries, _) in &messages {
                let delivery = Delivery { id: *id, number: *deliveries };
                let lease = LEASE_MS * 1_000 - CLOCK_ERROR_US;
                self.record(from, payload, Action::Take { delivery, lease });
            }

            for (id, receipt, payload, number, _) in messages {
                let request = redis::cmd("Q.ACK").arg(&self.queue).arg(receipt).to_owned();
                let action = |count: Option<Value>| Action::Acknowledge {
                    delivery: Delivery { id, number },
                    accepted: count.map(|count| count == Value::Int(1)),
                };
                self.retry(&request, &payload, action).await;
            }
        }
        self
    }

    /// Retries a request until it is answered, and records each attempt that may have taken effect.
    async fn retry(
        &mut self,
        request: &Cmd,
        message: &str,
        action: impl Fn(Option<Value>) -> Action,
    ) {
        loop {
            let from = self.client.recorder.now_us();
            match self.client.send(request).await {
                Reply::Said(reply) => return self.record(from, message, action(Some(reply))),
                Reply::Unknown => self.record(from, message, action(None)),
                Reply::NotDone => {}
            }
            self.client.pause().await;
        }
    }

    fn record(&mut self, from: u64, message: &str, action: Action) {
        let queue = self.queue.clone();
        let message = message.to_owned();
        let to = self.client.recorder.now_us();
        self.history.records.push(Record { queue, message, from, to, action });
    }
}
