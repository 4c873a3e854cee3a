//! Looks up and cancels messages by the id that their producer gave them.

use std::time::{Duration, SystemTime};

use bytes::Bytes;

use super::{Fields, Queue, check_not_empty};
use crate::error::{Error, Result};
use crate::request::Effect;

/// A message that [`Queue::find`] has found.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Found {
    /// The number that the queue assigned to the message.
    pub id: u64,
    /// The message's current state.
    pub state: MessageState,
    /// The message body.
    pub payload: Bytes,
    /// The name-value pairs that were sent alongside the payload.
    pub headers: Vec<(Bytes, Bytes)>,
    /// The priority, from 0 to 9.
    pub priority: u8,
    /// The number of times that the message has been delivered.
    pub deliveries: u32,
    /// The time at which the message's delay or lease ends.
    pub until: Option<SystemTime>,
    /// The failure reason, if the message is a dead letter.
    pub reason: Option<String>,
}

/// The state of a message in a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MessageState {
    /// The message can be taken.
    Ready,
    /// The message will become ready later.
    Delayed,
    /// The message is leased to a consumer.
    Leased,
    /// The message is a dead letter.
    Dead,
}

/// The queue knows a unique id until its message is gone, and any other id for the duration of its
/// deduplication window.
impl Queue {
    /// Returns the message that was pushed with `id`, without leasing it.
    pub async fn find(&self, id: impl AsRef<[u8]>) -> Result<Option<Found>> {
        check_not_empty("id", Some(id.as_ref()))?;
        let request = self.request("Q.FIND", Effect::ReadOnly).arg(id.as_ref());
        let fields: Option<_> = self.client.ask(request).await?;
        fields.map(Fields).map(Found::parse).transpose()
    }

    /// Removes the message that was pushed with `id`, and returns whether it existed. If the
    /// message is leased, its worker drops the job at the next lease renewal, and the message
    /// counts as leased until then.
    pub async fn cancel(&self, id: impl AsRef<[u8]>) -> Result<bool> {
        check_not_empty("id", Some(id.as_ref()))?;
        // A retry could remove a newer message that has reused the id.
        let request = self.request("Q.CANCEL", Effect::NotIdempotent).arg(id.as_ref());
        self.client.ask(request).await
    }
}

impl Found {
    fn parse(mut fields: Fields) -> Result<Found> {
        let state = match fields.take::<String>("state")?.as_str() {
            "ready" => MessageState::Ready,
            "delayed" => MessageState::Delayed,
            "leased" => MessageState::Leased,
            "dead" => MessageState::Dead,
            other => return Err(Error::Unknown(format!("unknown message state `{other}`"))),
        };
        let until = fields.take_duration("until-ms")?;
        let reason: Option<Bytes> = fields.take("reason")?;

        Ok(Found {
            id: fields.take("id")?,
            state,
            payload: fields.take("payload")?,
            headers: fields.take("headers")?,
            priority: fields.take("priority")?,
            deliveries: fields.take("deliveries")?,
            until: (until != Duration::ZERO).then(|| SystemTime::UNIX_EPOCH + until),
            reason: reason.map(|reason| String::from_utf8_lossy(&reason).into_owned()),
        })
    }
}
