//! Queues, whose messages are leased to consumers and redelivered unless they are acknowledged in
//! time.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;

use crate::client::Client;
use crate::error::Result;
use crate::request::{Effect, Request, WAIT_MAX, ms};

/// A handle to a queue in the cluster. The queue is created when its first message is pushed.
#[derive(Clone, Debug)]
pub struct Queue {
    client: Client,
    key: Bytes,
    group: Option<Bytes>,
}

/// Options for pushing a message.
#[derive(Clone, Debug, Default)]
pub struct Push {
    /// The priority, from 0 to 9. Messages with a higher priority are delivered first.
    pub priority: u8,
    /// The delay before the message can be taken.
    pub delay: Duration,
    /// The time after which the message is discarded. If `None`, the queue's settings apply.
    pub ttl: Option<Duration>,
    /// An id for deduplication. The queue ignores further messages with the same id for five
    /// minutes, unless it is configured otherwise. This lets the client safely retry the push when
    /// a reply is lost.
    pub deduplication: Option<Bytes>,
    /// Name-value pairs that are sent alongside the payload.
    pub headers: Vec<(Bytes, Bytes)>,
}

/// Options for taking a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Take {
    /// The duration of the lease, during which no other consumer receives the message. If `None`,
    /// the queue's setting applies, which defaults to 30 seconds.
    pub lease: Option<Duration>,
    /// How long to wait for a message if none is ready. [`Duration::MAX`] waits forever.
    pub wait: Duration,
}

/// A leased message. It is redelivered when the lease expires, unless [`Message::ack`] has removed
/// it.
#[derive(Clone, Debug)]
pub struct Message {
    /// The message's id within the queue.
    pub id: u64,
    /// The message body.
    pub payload: Bytes,
    /// The name-value pairs that were sent alongside the payload.
    pub headers: Vec<(Bytes, Bytes)>,
    /// The number of times that the message has been delivered.
    pub deliveries: u32,
    receipt: String,
    queue: Queue,
}

/// The number of messages in a queue, by state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lengths {
    /// The number of messages that are ready to be taken.
    pub ready: u64,
    /// The number of messages that are leased to a consumer.
    pub leased: u64,
    /// The number of messages that will become ready later.
    pub delayed: u64,
    /// The number of dead letters, which are messages that were delivered too many times.
    pub dead: u64,
}

/// The settings of a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueSettings {
    /// The number of deliveries after which a message becomes a dead letter. 0 means no limit.
    pub max_deliveries: u64,
    /// The default lease duration.
    pub lease: Duration,
    /// The retention time for messages that have no TTL of their own. Zero keeps them forever.
    pub retention: Duration,
    /// The maximum number of messages, excluding dead letters. 0 means no limit.
    pub max_length: u64,
    /// Whether a full queue drops its oldest message to make space. If false, it rejects the new
    /// message.
    pub drop_oldest: bool,
    /// How long the queue remembers [`Push::deduplication`] ids.
    pub deduplication: Duration,
    /// The number of partitions that the queue is spread over, for when a single partition cannot
    /// handle the load. Messages are ordered only within each shard. The number can be increased
    /// later, but not decreased.
    pub shards: u64,
}

impl Client {
    /// Returns a handle to the queue at `key`.
    pub fn queue(&self, key: impl AsRef<[u8]>) -> Queue {
        Queue { client: self.clone(), key: Bytes::copy_from_slice(key.as_ref()), group: None }
    }
}

impl Queue {
    fn request(&self, name: &'static str, effect: Effect) -> Request {
        Request::for_key(name, &self.key, effect)
    }

    /// Returns a handle to the same queue that pushes to the FIFO group `name`. The messages of a
    /// FIFO group are leased one at a time, in order.
    #[must_use]
    pub fn group(&self, name: impl AsRef<[u8]>) -> Queue {
        Queue { group: Some(Bytes::copy_from_slice(name.as_ref())), ..self.clone() }
    }

    /// Adds a message and returns its id.
    pub async fn push(&self, payload: impl AsRef<[u8]>) -> Result<u64> {
        self.push_with(payload, Push::default()).await
    }

    /// Adds a message with options such as a priority or a delay, and returns its id.
    pub async fn push_with(&self, payload: impl AsRef<[u8]>, push: Push) -> Result<u64> {
        let is_deduplicated = push.deduplication.is_some();
        let effect = if is_deduplicated { Effect::Idempotent } else { Effect::NotIdempotent };
        let mut request = self.request("Q.PUSH", effect).arg("PRIORITY").arg(push.priority);
        request = request.arg("DELAY").arg(ms(push.delay)).option("TTL", push.ttl.map(ms));
        request = request.option("ID", push.deduplication.as_deref());
        request = request.option("GROUP", self.group.as_deref());
        for (name, value) in &push.headers {
            request = request.arg("HEADER").arg(&name[..]).arg(&value[..]);
        }
        let (id,) = self.client.ask(request.arg("VALUES").arg(payload.as_ref())).await?;
        Ok(id)
    }

    /// Leases the next message. Returns `None` if no message arrives in time.
    ///
    /// If this future is dropped or the connection is lost, a message may have been leased without
    /// being returned. That message is redelivered when its lease expires.
    pub async fn take(&self, take: Take) -> Result<Option<Message>> {
        let mut remaining = take.wait;
        loop {
            let wait = remaining.min(WAIT_MAX);
            remaining -= wait;
            let taken = self.take_some(1, Take { wait, ..take }).await?.pop();
            if taken.is_some() || remaining.is_zero() {
                return Ok(taken);
            }
        }
    }

    /// Leases up to `count` messages in a single request.
    pub(crate) async fn take_some(&self, count: usize, take: Take) -> Result<Vec<Message>> {
        type Taken = (u64, String, Bytes, u32, Vec<(Bytes, Bytes)>);

        let mut request = self.request("Q.TAKE", Effect::Repeatable);
        request = request.option("COUNT", (count > 1).then_some(count));
        request = request.option("VISIBLE", take.lease.map(ms));
        if !take.wait.is_zero() {
            request = request.waiting("WAIT", take.wait);
        }

        let message = |(id, receipt, payload, deliveries, headers): Taken| Message {
            id,
            payload,
            headers,
            deliveries,
            receipt,
            queue: self.clone(),
        };
        Ok(self.client.ask::<Vec<Taken>>(request).await?.into_iter().map(message).collect())
    }

    /// Removes a ready, delayed or dead-lettered message. Returns false if no message has this id,
    /// or if the message is leased.
    pub async fn remove(&self, id: u64) -> Result<bool> {
        self.client.ask(self.request("Q.REMOVE", Effect::NotIdempotent).arg(id)).await
    }

    /// Configures the backoff for failed deliveries. A message is delayed by `first` after its
    /// first failure, and the delay doubles with each further failure, up to `longest`.
    pub async fn set_retry_delay(&self, first: Duration, longest: Duration) -> Result<()> {
        let request =
            self.request("Q.CONFIG", Effect::Idempotent).arg(("retry-delay-ms", ms(first)));
        self.client.ask(request.arg(("retry-delay-max-ms", ms(longest)))).await
    }

    /// Returns the number of messages in each state.
    pub async fn lengths(&self) -> Result<Lengths> {
        let counts: HashMap<String, u64> =
            self.client.ask(self.request("Q.LEN", Effect::ReadOnly)).await?;
        let count = |name| counts.get(name).copied().unwrap_or_default();
        Ok(Lengths {
            ready: count("ready"),
            leased: count("leased"),
            delayed: count("delayed"),
            dead: count("dead"),
        })
    }

    /// Returns the queue's settings.
    pub async fn settings(&self) -> Result<QueueSettings> {
        let found: HashMap<String, u64> =
            self.client.ask(self.request("Q.CONFIG", Effect::ReadOnly)).await?;
        let number = |name| found.get(name).copied().unwrap_or_default();
        let time = |name| Duration::from_millis(number(name));
        Ok(QueueSettings {
            max_deliveries: number("max-deliveries"),
            lease: time("visibility-ms"),
            retention: time("retention-ms"),
            max_length: number("max-length"),
            drop_oldest: number("drop-oldest") == 1,
            deduplication: time("deduplication-ms"),
            shards: number("shards"),
        })
    }

    /// Replaces all of the queue's settings in a single request.
    pub async fn configure(&self, settings: QueueSettings) -> Result<()> {
        let values = [
            ("max-deliveries", settings.max_deliveries),
            ("visibility-ms", ms(settings.lease)),
            ("retention-ms", ms(settings.retention)),
            ("max-length", settings.max_length),
            ("drop-oldest", settings.drop_oldest.into()),
            ("deduplication-ms", ms(settings.deduplication)),
            ("shards", settings.shards),
        ];
        let request = self.request("Q.CONFIG", Effect::NotIdempotent);
        self.client.ask(request.arg(&values[..])).await
    }

    /// Makes up to 1,000 dead letters ready again, and returns how many were redriven.
    pub async fn redrive(&self) -> Result<u64> {
        self.redrive_some(1_000, "").await
    }

    /// Redrives up to `count` dead letters whose reason contains `reason`, making them ready again.
    /// Returns how many were redriven. If the queue has many thousands of dead letters, only the
    /// oldest are examined.
    pub async fn redrive_some(&self, count: u32, reason: impl AsRef<[u8]>) -> Result<u64> {
        let request = self.request("Q.REDRIVE", Effect::NotIdempotent).arg("COUNT").arg(count);
        self.client.ask(request.arg("REASON").arg(reason.as_ref())).await
    }

    /// Removes all messages and returns how many there were. The queue's settings are kept.
    pub async fn purge(&self) -> Result<u64> {
        self.client.ask(self.request("Q.PURGE", Effect::NotIdempotent)).await
    }

    /// Deletes the queue, including its messages and settings. Returns whether the queue existed.
    pub async fn delete(&self) -> Result<bool> {
        self.client.ask(self.request("Q.DELETE", Effect::NotIdempotent)).await
    }
}

/// Each of these methods returns false if the lease has already ended. In that case, another
/// consumer has received the message or will receive it.
impl Message {
    /// Acknowledges that the message has been processed, which removes it from the queue.
    pub async fn ack(&self) -> Result<bool> {
        let request = self.queue.request("Q.ACK", Effect::NotIdempotent).arg(&self.receipt);
        self.queue.client.ask(request).await
    }

    /// Returns the message to the queue, to be redelivered after `delay`. If `delay` is zero, the
    /// queue's retry delay applies. A message that has been delivered too many times becomes a dead
    /// letter with the given `reason`.
    pub async fn nack(&self, delay: Duration, reason: &str) -> Result<bool> {
        let request =
            self.queue.request("Q.NACK", Effect::NotIdempotent).arg("DELAY").arg(ms(delay));
        let request = request.arg("REASON").arg(reason).arg("RECEIPTS").arg(&self.receipt);
        self.queue.client.ask(request).await
    }

    /// Extends the lease to `lease` from now.
    pub async fn extend(&self, lease: Duration) -> Result<bool> {
        let request = self.queue.request("Q.EXTEND", Effect::Idempotent).arg(ms(lease));
        self.queue.client.ask(request.arg(&self.receipt)).await
    }
}
