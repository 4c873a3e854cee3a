//! Adds messages, each with its own options, and reports what happened to each of them.

use std::time::Duration;

use bytes::Bytes;
use redis::{Value, from_redis_value};

use super::{MESSAGES_MAX, Queue, check_not_empty};
use crate::error::{Error, Result};
use crate::request::{Effect, Request, ms};

/// The approximate size of one request. A larger message is sent on its own.
const CHUNK_BYTES: usize = 1024 * 1024;
const PRIORITY_MAX: u8 = 9;

/// A message for [`Queue::add`] or [`Queue::push_many`].
///
/// In a sharded queue, each shard has its own ids, so always use an id with the same group.
#[derive(Clone, Debug)]
#[must_use]
pub struct NewMessage {
    payload: Bytes,
    id: Option<Bytes>,
    /// `UNIQUE` or `REPLACE`, which follows the id in the command.
    uniqueness: Option<&'static str>,
    group: Option<Bytes>,
    priority: u8,
    delay: Duration,
    ttl: Option<Duration>,
    timeout: Duration,
    headers: Vec<(Bytes, Bytes)>,
}

/// The result of adding a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Added {
    /// The number that the queue assigned to the message. For a duplicate, this is the number of
    /// the original message.
    pub id: u64,
    /// What the queue did with the message.
    pub outcome: Outcome,
}

/// What a queue did with a new message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// The message was added.
    Added,
    /// The message was not added, because the queue already knows its id.
    Duplicate,
    /// The message was added, and a waiting message with the same id was removed.
    Replaced,
}

/// The error of [`Queue::push_many`], which says which messages the queue has accepted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the queue accepted {} of {} messages: {first}", self.accepted(), results.len())]
#[non_exhaustive]
pub struct BatchError {
    /// The first error that occurred.
    pub first: Error,
    /// The result of each message, in order. A message that was not sent because of another
    /// message's error has [`Error::TryLater`].
    pub results: Vec<Result<Added>>,
}

impl NewMessage {
    /// Creates a message without options.
    pub fn new(payload: impl AsRef<[u8]>) -> NewMessage {
        NewMessage {
            payload: copy(payload),
            id: None,
            uniqueness: None,
            group: None,
            priority: 0,
            delay: Duration::ZERO,
            ttl: None,
            timeout: Duration::ZERO,
            headers: Vec::new(),
        }
    }

    /// Sets an id that makes the message a duplicate if the queue has seen the same id within its
    /// [deduplication window](super::QueueSettings::deduplication).
    pub fn id(self, id: impl AsRef<[u8]>) -> NewMessage {
        NewMessage { id: Some(copy(id)), uniqueness: None, ..self }
    }

    /// Sets an id that makes the message a duplicate for as long as another message with the same
    /// id is ready, delayed or leased.
    pub fn unique(self, id: impl AsRef<[u8]>) -> NewMessage {
        NewMessage { uniqueness: Some("UNIQUE"), ..self.id(id) }
    }

    /// Sets a unique id, and replaces a ready or delayed message that has this id. A leased message
    /// with this id keeps running, and the new message takes over the id.
    pub fn replace(self, id: impl AsRef<[u8]>) -> NewMessage {
        NewMessage { uniqueness: Some("REPLACE"), ..self.id(id) }
    }

    /// Sets the FIFO group, overriding [`Queue::group`].
    pub fn group(self, name: impl AsRef<[u8]>) -> NewMessage {
        NewMessage { group: Some(copy(name)), ..self }
    }

    /// Sets the priority, from 0 to 9. Messages with a higher priority are delivered first.
    pub fn priority(self, priority: u8) -> NewMessage {
        NewMessage { priority, ..self }
    }

    /// Sets the delay before the message can be taken.
    pub fn delay(self, delay: Duration) -> NewMessage {
        NewMessage { delay, ..self }
    }

    /// Sets the time after which the message is discarded, overriding the queue's retention.
    pub fn ttl(self, ttl: Duration) -> NewMessage {
        NewMessage { ttl: Some(ttl), ..self }
    }

    /// Sets the time limit of each delivery. If it is zero, the queue's setting applies.
    pub fn timeout(self, timeout: Duration) -> NewMessage {
        NewMessage { timeout, ..self }
    }

    /// Adds a name-value pair that is sent alongside the payload.
    pub fn header(mut self, name: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> NewMessage {
        self.headers.push((copy(name), copy(value)));
        self
    }

    fn check(&self) -> Result<()> {
        check_not_empty("id", self.id.as_deref())?;
        check_not_empty("group", self.group.as_deref())?;
        if self.priority > PRIORITY_MAX {
            let priority = self.priority;
            let message = format!("the priority must be from 0 to {PRIORITY_MAX}, not {priority}");
            return Err(Error::Refused(message));
        }
        Ok(())
    }

    /// Appends the message to a `Q.ADD` request. Its random token lets the queue recognize a retry.
    fn append_to(&self, request: Request) -> Request {
        let nonzero = |time: Duration| (!time.is_zero()).then(|| ms(time));
        let mut request = request
            .option("ID", self.id.as_deref())
            .arg(self.uniqueness)
            .arg(("TOKEN", format!("{:032x}", rand::random::<u128>())))
            .option("GROUP", self.group.as_deref())
            .option("PRIORITY", (self.priority > 0).then_some(self.priority))
            .option("DELAY", nonzero(self.delay))
            .option("TTL", self.ttl.map(ms))
            .option("TIMEOUT", nonzero(self.timeout));
        for (name, value) in &self.headers {
            request = request.arg(("HEADER", &name[..], &value[..]));
        }
        request.arg("PAYLOAD").arg(&self.payload[..])
    }

    fn size(&self) -> usize {
        let headers = self.headers.iter().flat_map(|(name, value)| [name, value]);
        let parts = headers.chain(&self.id).chain(&self.group).chain([&self.payload]);
        parts.map(Bytes::len).sum()
    }
}

/// These methods retry if a reply is lost, and a retry never adds a message twice.
impl Queue {
    /// Adds a message, and returns whether it was new, a duplicate or a replacement.
    pub async fn add(&self, message: NewMessage) -> Result<Added> {
        match self.push_many([message]).await {
            Ok(added) => Ok(added[0]),
            Err(error) => Err(error.first),
        }
    }

    /// Adds messages in order, and returns the result of each. The messages are sent in chunks of
    /// at most 1,000 messages and about 1 MiB, one chunk at a time.
    ///
    /// # Errors
    /// If a message has an invalid id, group or priority, nothing is sent. If the queue rejects a
    /// message, the remaining chunks are not sent.
    pub async fn push_many(
        &self,
        messages: impl IntoIterator<Item = NewMessage>,
    ) -> std::result::Result<Vec<Added>, BatchError> {
        let with_group = |mut message: NewMessage| {
            message.group = message.group.or_else(|| self.group.clone());
            message
        };
        let messages: Vec<_> = messages.into_iter().map(with_group).collect();
        let not_sent = || Err(Error::TryLater("another message of the batch failed".into()));

        if let Err(first) = messages.iter().try_for_each(NewMessage::check) {
            let results = messages.iter().map(|message| message.check().and_then(|()| not_sent()));
            return Err(BatchError { first, results: results.collect() });
        }

        let mut results = Vec::with_capacity(messages.len());
        while results.len() < messages.len() {
            let sent = results.len();
            let chunk = first_chunk(&messages[sent..]);
            let replies = self.add_chunk(chunk).await;
            results.extend(replies.unwrap_or_else(|error| vec![Err(error); chunk.len()]));

            if let Some(first) = results[sent..].iter().find_map(|result| result.clone().err()) {
                results.resize_with(messages.len(), not_sent);
                return Err(BatchError { first, results });
            }
        }
        Ok(results.into_iter().flatten().collect())
    }

    async fn add_chunk(&self, chunk: &[NewMessage]) -> Result<Vec<Result<Added>>> {
        let mut request = self.request("Q.ADD", Effect::Idempotent).with_partial_errors();
        for message in chunk {
            request = message.append_to(request);
        }

        match self.client.ask(request).await? {
            Value::Array(replies) if replies.len() == chunk.len() => {
                Ok(replies.into_iter().map(parse_added).collect())
            }
            _ => Err(unexpected_reply()),
        }
    }
}

impl BatchError {
    /// Summarizes the failure as an [`Error`]. A batch that was partly added becomes
    /// [`Error::Unknown`], because every other error means that nothing has changed.
    // This is not a `From` impl, because that would break type inference in existing programs.
    pub fn into_error(self) -> Error {
        if self.accepted() == 0 { self.first } else { Error::Unknown(self.to_string()) }
    }

    fn accepted(&self) -> usize {
        self.results.iter().flatten().count()
    }
}

/// Returns the longest prefix of `messages` that fits in one request, and at least one message.
fn first_chunk(messages: &[NewMessage]) -> &[NewMessage] {
    let mut size = 0;
    let fitting = messages.iter().take(MESSAGES_MAX).take_while(|message| {
        size += message.size();
        size <= CHUNK_BYTES
    });
    &messages[..fitting.count().max(1)]
}

fn parse_added(reply: Value) -> Result<Added> {
    let reply = reply.extract_error().map_err(|error| Error::from_reply(&error))?;
    let (id, outcome): (u64, String) = from_redis_value(reply).map_err(|_| unexpected_reply())?;
    let outcome = match outcome.as_str() {
        "added" => Outcome::Added,
        "duplicate" => Outcome::Duplicate,
        "replaced" => Outcome::Replaced,
        _ => return Err(unexpected_reply()),
    };
    Ok(Added { id, outcome })
}

fn unexpected_reply() -> Error {
    Error::Unknown("cannot parse the reply to Q.ADD".into())
}

fn copy(bytes: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(bytes.as_ref())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunk_is_limited_by_count_and_size_but_never_empty() {
        let length =
            |bytes, count| first_chunk(&vec![NewMessage::new(vec![0; bytes]); count]).len();
        assert_eq!(length(1, 3), 3);
        assert_eq!(length(1, 1_001), 1_000);
        assert_eq!(length(CHUNK_BYTES / 2, 3), 2);
        assert_eq!(length(CHUNK_BYTES + 1, 2), 1);
    }
}
