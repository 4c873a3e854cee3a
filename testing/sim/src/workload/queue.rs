//! The queue workload: workers push, take, acknowledge and return messages. At the end the queues
//! are drained, and their history must have no anomalies.

use std::cell::RefCell;
use std::rc::Rc;

use bytes::Bytes;
use flin_check::queue::{Action, DeadLetter, Delivery, History, Record, check};
use flin_data::operation::{
    Message, QUEUE_MS_MAX, QueueRead, QueueSetting, QueueWrite, Read, Receipt, Refusal, Reply,
    Write,
};

use super::client::{Client, RequestOutcome};
use super::connection::Request;

const QUEUES: [&str; 2] = ["jobs", "mails"];
/// The queue that retries without a delay, so that its messages can use up their deliveries within
/// a run. The other queue has the default delay.
const IMMEDIATE_QUEUE: &str = QUEUES[0];
/// The FIFO groups that are assigned to messages in rotation.
const GROUPS: [Option<&str>; 5] = [None, Some("a"), None, Some("a"), Some("b")];
/// The number of deliveries after which an unacknowledged message becomes a dead letter.
const DELIVERIES_MAX: u32 = 4;
/// A worker's maximum pause.
const PAUSE_US: u64 = 300_000;
/// How many times a worker attempts an acknowledgement or a return.
const ATTEMPTS: u32 = 10;
/// The lease durations to choose from.
const LEASES_MS: [u64; 3] = [100, 700, 3_000];

/// The history of all workers. Clones share the same history.
#[derive(Clone, Default)]
pub struct QueueHistory(Rc<RefCell<State>>);

#[derive(Default)]
struct State {
    history: History,
    /// The number of messages created so far.
    messages: u32,
}

impl QueueHistory {
    /// Returns the anomalies in the history.
    pub fn anomalies(&self) -> Vec<String> {
        let verdict = check(&self.0.borrow().history);
        verdict.anomalies.iter().map(ToString::to_string).collect()
    }

    /// Returns the number of deliveries.
    pub fn deliveries(&self) -> u64 {
        check(&self.0.borrow().history).counts.deliveries
    }
}

/// A worker, which also pushes messages.
pub struct QueueWorker {
    /// The client that sends the requests.
    pub client: Client,
    /// The history that operations are recorded in.
    pub history: QueueHistory,
    /// The maximum clock error. A lease may end early by twice this amount.
    pub clock_error_us: u64,
}

/// A message that is leased to a worker.
struct Leased {
    payload: String,
    receipt: Receipt,
}

impl QueueWorker {
    /// Configures the queues.
    pub async fn prepare(mut self) {
        self.history.0.borrow_mut().history.deliveries_max = DELIVERIES_MAX;
        for queue in QUEUES {
            let settings = vec![
                (QueueSetting::MaxDeliveries, u64::from(DELIVERIES_MAX)),
                (QueueSetting::DeduplicationMs, QUEUE_MS_MAX),
            ];
            self.configure(queue, settings).await;
        }

        self.configure(IMMEDIATE_QUEUE, vec![(QueueSetting::RetryDelayMs, 0)]).await;
    }

    async fn configure(&mut self, queue: &'static str, settings: Vec<(QueueSetting, u64)>) {
        let write = QueueWrite::Configure { settings, schedule: None };
        self.client.write_until_ok(&Bytes::from(queue), &queue_write(queue, write)).await;
    }

    /// Pushes and takes messages until the workload is stopped.
    pub async fn run(mut self) {
        let _active = self.client.activity.start();
        while !self.client.activity.is_stopped() {
            self.client.pause(PAUSE_US).await;
            let queue = self.client.prng.pick(&QUEUES).copied().unwrap_or(QUEUES[0]);
            if self.client.prng.percent(45) {
                self.push(queue).await;
            } else {
                self.take(queue).await;
            }
        }
    }

    /// Drains the queues and records the dead letters.
    pub async fn drain(mut self) {
        for queue in QUEUES {
            let key = Bytes::from(queue);
            loop {
                // A FIFO group yields one message per lease, and may have built up a backlog while
                // its first message was waiting for a retry.
                let leased = self.lease(queue, 10, LEASES_MS[2]).await;
                if !leased.is_empty() {
                    for message in leased {
                        self.acknowledge(queue, message).await;
                    }
                    continue;
                }

                let read = Read::Queue { key: key.clone(), read: QueueRead::Lengths };
                let lengths = self.client.request(&key, Request::Read(read)).await;
                if let RequestOutcome::Ok(Reply::Array(lengths)) = lengths
                    && lengths[..3].iter().all(|length| *length == Reply::Int(0))
                {
                    break;
                }
                self.client.pause(PAUSE_US).await;
            }

            let read = Read::Queue { key: key.clone(), read: QueueRead::Dead { count: 1_000 } };
            let dead = loop {
                let dead = self.client.request(&key, Request::Read(read.clone())).await;
                if let RequestOutcome::Ok(dead) = dead {
                    break dead;
                }
            };
            let dead_letter =
                |(message, delivery)| DeadLetter { queue: queue.into(), message, delivery };
            let dead_letters = messages(dead).into_iter().map(dead_letter);
            self.history.0.borrow_mut().history.dead.extend(dead_letters);
        }
    }

    fn record(&self, queue: &str, message: &str, from: u64, action: Action) {
        let queue = queue.into();
        let message = message.into();
        let to = self.client.time.now_us();
        let record = Record { queue, message, from, to, action };
        self.history.0.borrow_mut().history.records.push(record);
    }

    /// Pushes a message, and retries with the same deduplication id until there is a response.
    async fn push(&mut self, queue: &str) {
        let number = {
            let mut state = self.history.0.borrow_mut();
            state.messages += 1;
            state.messages
        };
        let name = format!("m{number}");
        let payload = Bytes::from(name.clone());
        let deduplication = Some(payload.clone());
        let delay_ms = if self.client.prng.percent(20) { self.client.prng.below(2_000) } else { 0 };
        let priority = u8::try_from(self.client.prng.below(10)).unwrap_or(0);
        let group = GROUPS[number as usize % GROUPS.len()].map(Bytes::from);
        let mut message = Message { payload, headers: Vec::new(), deduplication, group };

        while !self.client.activity.is_stopped() {
            let from = self.client.time.now_us();
            let messages = vec![message.clone()];
            let push =
                QueueWrite::Push { messages, priority, delay_ms, ttl_ms: None, to_shard: false };
            let request = Request::Write(queue_write(queue, push));
            let id =
                match self.client.request(&Bytes::copy_from_slice(queue.as_bytes()), request).await
                {
                    RequestOutcome::Ok(Reply::Array(ids)) => ids.first().and_then(integer),
                    RequestOutcome::Ok(Reply::Refused(Refusal::NeedsUpgrade)) => {
                        message.group = None;
                        continue;
                    }
                    RequestOutcome::Ok(_) | RequestOutcome::Failed => continue,
                    RequestOutcome::Unknown => None,
                };

            self.record(queue, &name, from, Action::Push { id });
            if id.is_some() {
                let group =
                    message.group.map(|group| (name, String::from_utf8_lossy(&group).into()));
                self.history.0.borrow_mut().history.groups.extend(group);
                return;
            }
        }
    }

    /// Takes some messages, and acknowledges, returns or drops each of them.
    async fn take(&mut self, queue: &str) {
        let count = u32::try_from(self.client.prng.range(1, 3)).unwrap_or(1);
        let lease_ms = self.client.prng.pick(&LEASES_MS).copied().unwrap_or(100);
        for message in self.lease(queue, count, lease_ms).await {
            self.client.pause(PAUSE_US).await;
            match self.client.prng.below(10) {
                0..7 => self.acknowledge(queue, message).await,
                7 | 8 => self.return_to_queue(queue, message).await,
                // Simulate a worker crash by letting the lease expire.
                _ => {}
            }
        }
    }

    async fn lease(&mut self, queue: &str, count: u32, lease_ms: u64) -> Vec<Leased> {
        let from = self.client.time.now_us();
        let write = queue_write(
            queue,
            QueueWrite::Lease { count, visible_ms: Some(lease_ms), taker: None },
        );
        let key = Bytes::copy_from_slice(queue.as_bytes());
        let taken = match self.client.request(&key, Request::Write(write)).await {
            RequestOutcome::Ok(taken) => messages(taken),
            RequestOutcome::Failed => return Vec::new(),
            RequestOutcome::Unknown => {
                let take = (queue.to_owned(), u64::from(count));
                self.history.0.borrow_mut().history.unanswered_takes.push(take);
                return Vec::new();
            }
        };

        let lease = (lease_ms * 1_000).saturating_sub(2 * self.clock_error_us);
        let leased = taken.into_iter().map(|(payload, delivery)| {
            self.record(queue, &payload, from, Action::Take { delivery, lease });
            Leased { payload, receipt: Receipt { id: delivery.id, delivery: delivery.number } }
        });
        leased.collect()
    }

    async fn acknowledge(&mut self, queue: &str, message: Leased) {
        let write = QueueWrite::Acknowledge { receipts: vec![message.receipt] };
        self.finish(queue, message, write, |delivery, accepted| Action::Acknowledge {
            delivery,
            accepted,
        })
        .await;
    }

    async fn return_to_queue(&mut self, queue: &str, message: Leased) {
        let delay_ms = self.client.prng.below(500);
        let reason = Bytes::from("not now");
        let write = QueueWrite::Return { receipts: vec![message.receipt], delay_ms, reason };
        self.finish(queue, message, write, |delivery, accepted| Action::Return {
            delivery,
            accepted,
        })
        .await;
    }

    /// Ends a lease with `write`.
    async fn finish(
        &mut self,
        queue: &str,
        Leased { payload, receipt }: Leased,
        write: QueueWrite,
        action: fn(Delivery, Option<bool>) -> Action,
    ) {
        let key = Bytes::copy_from_slice(queue.as_bytes());
        for _ in 0..ATTEMPTS {
            let from = self.client.time.now_us();
            let request = Request::Write(queue_write(queue, write.clone()));
            let accepted = match self.client.request(&key, request).await {
                RequestOutcome::Ok(accepted) => Some(accepted == Reply::Int(1)),
                RequestOutcome::Unknown => None,
                RequestOutcome::Failed => continue,
            };
            let delivery = Delivery { id: receipt.id, number: receipt.delivery };
            return self.record(queue, &payload, from, action(delivery, accepted));
        }
    }
}

fn queue_write(queue: &str, write: QueueWrite) -> Write {
    Write::Queue { key: Bytes::copy_from_slice(queue.as_bytes()), write }
}

fn integer(reply: &Reply) -> Option<u64> {
    if let Reply::Int(number) = reply { u64::try_from(*number).ok() } else { None }
}

/// Parses the messages in a reply into their payloads and deliveries.
fn messages(reply: Reply) -> Vec<(String, Delivery)> {
    let Reply::Array(messages) = reply else { return Vec::new() };
    let message = |message: Reply| {
        let Reply::Array(parts) = message else { return None };
        let [id, _, Reply::Bytes(payload), deliveries, ..] = &parts[..] else { return None };
        let number = u32::try_from(integer(deliveries)?).ok()?;
        let payload = String::from_utf8_lossy(payload).into_owned();
        Some((payload, Delivery { id: integer(id)?, number }))
    };
    messages.into_iter().filter_map(message).collect()
}
