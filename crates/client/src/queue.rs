//! Queues: messages are leased, and delivered again unless they are acknowledged in time.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;

use crate::client::Client;
use crate::error::Result;
use crate::request::{Effect, Request, WAIT_MAX, ms};

/// A queue of a cluster, created by its first message.
#[derive(Clone, Debug)]
pub struct Queue {
    client: Client,
    key: Bytes,
    group: Option<Bytes>,
}

/// How a message is pushed.
#[derive(Clone, Debug, Default)]
pub struct Push {
    /// From 0 to 9: the highest is delivered first.
    pub priority: u8,
    /// How long it takes until the message can be taken.
    pub delay: Duration,
    /// After this time the message is not kept any longer. Without it the queue's settings decide.
    pub ttl: Option<Duration>,
    /// An id for deduplication: the queue ignores other messages with the same one for five
    /// minutes, unless its settings say otherwise. So the client can send such a message again when
    /// an answer was lost.
    pub deduplication: Option<Bytes>,
    /// What is told beside the payload.
    pub headers: Vec<(Bytes, Bytes)>,
}

/// How a message is taken.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Take {
    /// The length of the lease, during which no other consumer gets the message. Without it the
    /// queue's settings decide; the default is 30 seconds.
    pub lease: Option<Duration>,
    /// How long to wait for a message if there is none; [`Duration::MAX`] is for ever.
    pub wait: Duration,
}

/// A leased message. It is delivered again when the lease ends, unless [`Message::ack`] has removed
/// it.
#[derive(Clone, Debug)]
pub struct Message {
    /// Its number in the queue.
    pub id: u64,
    /// What it carries.
    pub payload: Bytes,
    /// What was told beside the payload.
    pub headers: Vec<(Bytes, Bytes)>,
    /// How often it has been taken.
    pub deliveries: u32,
    receipt: String,
    queue: Queue,
}

/// How many messages a queue has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lengths {
    /// Those that can be taken.
    pub ready: u64,
    /// Those that somebody has.
    pub leased: u64,
    /// Those that can be taken later.
    pub delayed: u64,
    /// Those that were taken too often.
    pub dead: u64,
}

/// The settings of a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueSettings {
    /// After so many deliveries a message is dead; 0: never.
    pub max_deliveries: u64,
    /// The length of a lease that says nothing else.
    pub lease: Duration,
    /// How long messages are kept that say nothing else; zero: for ever.
    pub retention: Duration,
    /// The most messages that are not dead; 0: any number.
    pub max_length: u64,
    /// Whether the oldest message makes room when there are too many, or the new one is refused.
    pub drop_oldest: bool,
    /// How long the words of [`Push::deduplication`] are remembered.
    pub deduplication: Duration,
    /// Over how many partitions the queue is spread, if one cannot carry it. The order of messages
    /// is that of each shard. There can be more later, but not fewer.
    pub shards: u64,
}

impl Client {
    /// The queue at `key`.
    pub fn queue(&self, key: impl AsRef<[u8]>) -> Queue {
        Queue { client: self.clone(), key: Bytes::copy_from_slice(key.as_ref()), group: None }
    }
}

impl Queue {
    fn request(&self, name: &'static str, effect: Effect) -> Request {
        Request::of_key(name, &self.key, effect)
    }

    /// The same queue, whose pushes go to the FIFO group `name`. Its messages are leased one at a
    /// time, in order.
    #[must_use]
    pub fn group(&self, name: impl AsRef<[u8]>) -> Queue {
        Queue { group: Some(Bytes::copy_from_slice(name.as_ref())), ..self.clone() }
    }

    /// Adds a message and returns its id.
    pub async fn push(&self, payload: impl AsRef<[u8]>) -> Result<u64> {
        self.push_with(payload, Push::default()).await
    }

    /// The same, with priority, delay and so on.
    pub async fn push_with(&self, payload: impl AsRef<[u8]>, push: Push) -> Result<u64> {
        let is_known_again = push.deduplication.is_some();
        let effect = if is_known_again { Effect::Idempotent } else { Effect::NotIdempotent };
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

    /// Leases the next message; `None` if none comes in time.
    ///
    /// If this future is dropped or the connection is lost, a message may have been leased without
    /// being returned; it is delivered again when that lease ends.
    pub async fn take(&self, take: Take) -> Result<Option<Message>> {
        let mut left = take.wait;
        loop {
            let wait = left.min(WAIT_MAX);
            left -= wait;
            let taken = self.take_some(1, Take { wait, ..take }).await?.pop();
            if taken.is_some() || left.is_zero() {
                return Ok(taken);
            }
        }
    }

    /// Leases at most `count` messages, with one request.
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

    /// Removes a message that is ready, delayed or dead; false if there is none with this id, or it
    /// is leased.
    pub async fn remove(&self, id: u64) -> Result<bool> {
        self.client.ask(self.request("Q.REMOVE", Effect::NotIdempotent).arg(id)).await
    }

    /// Lets a message wait for `first` after its first delivery has failed, and twice as long each
    /// further time, up to `longest`.
    pub async fn set_retry_delay(&self, first: Duration, longest: Duration) -> Result<()> {
        let request =
            self.request("Q.CONFIG", Effect::Idempotent).arg(("retry-delay-ms", ms(first)));
        self.client.ask(request.arg(("retry-delay-max-ms", ms(longest)))).await
    }

    /// How many messages there are.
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

    /// The settings of the queue.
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

    /// Changes all settings at once.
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

    /// Makes at most 1,000 dead messages ready again, and returns how many.
    pub async fn redrive(&self) -> Result<u64> {
        self.redrive_some(1_000, "").await
    }

    /// Makes at most `count` dead messages ready again whose reason contains `reason`, and returns
    /// how many. If many thousands are dead, only the oldest are looked at.
    pub async fn redrive_some(&self, count: u32, reason: impl AsRef<[u8]>) -> Result<u64> {
        let request = self.request("Q.REDRIVE", Effect::NotIdempotent).arg("COUNT").arg(count);
        self.client.ask(request.arg("REASON").arg(reason.as_ref())).await
    }

    /// Removes every message and returns how many there were. Settings stay.
    pub async fn purge(&self) -> Result<u64> {
        self.client.ask(self.request("Q.PURGE", Effect::NotIdempotent)).await
    }

    /// Deletes the queue with its messages and settings; returns whether it was there.
    pub async fn delete(&self) -> Result<bool> {
        self.client.ask(self.request("Q.DELETE", Effect::NotIdempotent)).await
    }
}

/// Each of these returns false if the lease had ended: another consumer has the message, or will
/// get it.
impl Message {
    /// Removes the message, because it is done.
    pub async fn ack(&self) -> Result<bool> {
        let request = self.queue.request("Q.ACK", Effect::NotIdempotent).arg(&self.receipt);
        self.queue.client.ask(request).await
    }

    /// Gives the message back, to be delivered again after `delay`; zero: after the retry delay of
    /// the queue. After too many deliveries it is dead, with this reason.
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
