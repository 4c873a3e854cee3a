//! Queues, whose messages are leased to consumers and redelivered unless they are acknowledged in
//! time.

mod add;
mod find;
mod message;
mod settings;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use redis::{FromRedisValue, Value, from_redis_value};

pub use self::add::{Added, BatchError, NewMessage, Outcome};
pub use self::find::{Found, MessageState};
pub use self::message::Message;
pub(crate) use self::message::{MessageFields, Settlement};
pub use self::settings::{ExtendedSettings, QueueSettings};
use crate::client::Client;
use crate::error::{Error, Result};
use crate::request::{Effect, Request, WAIT_MAX, ms};

/// The maximum number of messages that one command handles.
pub(crate) const MESSAGES_MAX: usize = 1_000;

/// A handle to a queue in the cluster. The queue is created when its first message is pushed.
#[derive(Clone, Debug)]
pub struct Queue {
    pub(crate) client: Client,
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

    /// Returns a handle to the same queue that has its own connections.
    pub(crate) fn with_own_connections(&self) -> Queue {
        Queue { client: self.client.with_own_connections(), ..self.clone() }
    }

    /// Returns a handle to the same queue that pushes to the FIFO group `name`. The messages of a
    /// FIFO group are leased one at a time, in order.
    #[must_use]
    pub fn group(&self, name: impl AsRef<[u8]>) -> Queue {
        Queue { group: Some(Bytes::copy_from_slice(name.as_ref())), ..self.clone() }
    }

    /// Adds a message and returns its id.
    ///
    /// # Errors
    /// Returns [`Error::Unknown`] if the reply is lost. [`Queue::add`] retries safely in that case.
    pub async fn push(&self, payload: impl AsRef<[u8]>) -> Result<u64> {
        self.push_with(payload, Push::default()).await
    }

    /// Adds a message with options such as a priority or a delay, and returns its id.
    pub async fn push_with(&self, payload: impl AsRef<[u8]>, push: Push) -> Result<u64> {
        check_not_empty("id", push.deduplication.as_deref())?;
        check_not_empty("group", self.group.as_deref())?;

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
            let request = self.take_request(1, Take { wait, ..take }, Effect::Repeatable);
            let taken = self.client.ask::<Vec<_>>(request).await?.pop();
            if taken.is_some() || remaining.is_zero() {
                return Ok(taken.map(|fields| Message::new(self.clone(), fields, Arc::default())));
            }
        }
    }

    /// Builds a request that leases up to `count` messages.
    pub(crate) fn take_request(&self, count: usize, take: Take, effect: Effect) -> Request {
        let request = self
            .request("Q.TAKE", effect)
            .option("COUNT", (count > 1).then_some(count))
            .option("VISIBLE", take.lease.map(ms));
        if take.wait.is_zero() { request } else { request.waiting("WAIT", take.wait) }
    }

    /// Removes a ready, delayed or dead-lettered message. Returns false if no message has this id,
    /// or if the message is leased.
    pub async fn remove(&self, id: u64) -> Result<bool> {
        self.client.ask(self.request("Q.REMOVE", Effect::NotIdempotent).arg(id)).await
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

    /// Makes up to 1,000 dead letters ready again, and returns how many were redriven.
    pub async fn redrive(&self) -> Result<u64> {
        self.redrive_some(1_000, "").await
    }

    /// Redrives up to `count` dead letters whose reason contains `reason`, making them ready again.
    /// Returns how many were redriven.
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

/// Rejects an empty id or group. Such a value is usually an unset variable, and would make
/// unrelated messages count as duplicates or wait for each other.
fn check_not_empty(option: &str, value: Option<&[u8]>) -> Result<()> {
    match value {
        Some([]) => Err(Error::Refused(format!("the {option} of a message must not be empty"))),
        _ => Ok(()),
    }
}

/// The fields of a reply that maps names to values of different types.
struct Fields(HashMap<String, Value>);

impl Fields {
    /// Removes and parses a field. A missing field has its type's default value.
    fn take<T: FromRedisValue + Default>(&mut self, name: &str) -> Result<T> {
        let Some(value) = self.0.remove(name) else { return Ok(T::default()) };
        from_redis_value(value)
            .map_err(|error| Error::Unknown(format!("cannot parse `{name}` in a reply: {error}")))
    }

    /// Removes and parses a field that holds milliseconds.
    fn take_duration(&mut self, name: &str) -> Result<Duration> {
        self.take(name).map(Duration::from_millis)
    }
}
