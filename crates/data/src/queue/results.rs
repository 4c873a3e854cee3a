//! The result types of queue operations.

use bytes::Bytes;
use strum::{IntoStaticStr, VariantArray};

use crate::codec::wire;
use crate::queue::inspection::{MessagePosition, MessageState};
use crate::queue::settings::{QueueSetting, QueueSettings};
use crate::reply::{Reply, UnexpectedReply};
use crate::reply_form::{ReplyForm, reply_array};

/// A leased message, a peeked message, or a dead letter.
#[derive(Debug, PartialEq)]
pub struct QueueMessage {
    /// The message's id.
    pub id: u64,
    /// The lease's receipt or, for a dead letter, its reason.
    pub note: Option<Bytes>,
    /// The message's content.
    pub payload: Bytes,
    /// The number of times the message has been delivered.
    pub deliveries: u32,
    /// Alternating header names and values.
    pub headers: Vec<Bytes>,
}
reply_array! { QueueMessage: id, note, payload, deliveries, headers }

impl QueueMessage {
    /// Returns the note within a message's reply, so that the caller can modify it without copying
    /// the other fields.
    pub fn note_mut(message: &mut Reply) -> Option<&mut Bytes> {
        let Reply::Array(fields) = message else { return None };
        if let Some(Reply::Bytes(note)) = fields.get_mut(1) { Some(note) } else { None }
    }
}

/// The terms of a lease. They follow the fields of a [`QueueMessage`] in the reply to a
/// [`Taker`](crate::operation::Taker).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaseTerms {
    /// The lease duration in milliseconds.
    pub lease_ms: u64,
    /// The milliseconds that remain of the delivery's time limit, or 0 if it has none.
    pub timeout_ms: u64,
}

impl LeaseTerms {
    /// Appends the terms to a message's reply.
    pub(super) fn append_to(self, message: &mut Reply) {
        if let Reply::Array(fields) = message {
            fields.extend([Reply::of(self.lease_ms), Reply::of(self.timeout_ms)]);
        }
    }

    /// Removes the terms from a message's reply, if it has them.
    pub fn take_from(message: &mut Reply) -> Option<Self> {
        let Reply::Array(fields) = message else { return None };
        let [.., Reply::Int(lease_ms), Reply::Int(timeout_ms)] = fields[..] else { return None };

        fields.truncate(fields.len() - 2);
        Some(LeaseTerms { lease_ms: lease_ms as u64, timeout_ms: timeout_ms as u64 })
    }
}

/// The result of adding a job.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Added {
    /// The id of the new message, or of the original message if the job is a duplicate.
    pub id: u64,
    /// What happened to the job.
    pub outcome: AddOutcome,
}
reply_array! { Added: id, outcome }

/// What happened to a job that a queue accepted. The discriminants are persisted.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "lowercase")]
#[repr(u8)]
pub enum AddOutcome {
    /// The job was added.
    Added = 0,
    /// The job was not added, because the queue knows its id.
    Duplicate = 1,
    /// The job was added, and a waiting job with the same id was removed.
    Replaced = 2,
}

/// A queue's settings and schedule.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueueConfiguration {
    /// The numeric settings.
    pub settings: QueueSettings,
    /// The cron expression, which is empty if the queue has no schedule.
    pub schedule: Bytes,
    /// The payload of the messages that the schedule pushes.
    pub schedule_payload: Bytes,
}
reply_array! { QueueConfiguration: settings, schedule, schedule_payload }

/// The number of messages in a queue, by state.
#[derive(Debug, Default, PartialEq)]
pub struct QueueLengths {
    /// Messages that can be leased.
    pub ready: u64,
    /// Messages that are leased to a consumer.
    pub leased: u64,
    /// Messages that will become ready later, either after their delay or when their turn comes in
    /// their FIFO group.
    pub delayed: u64,
    /// Dead letters, which were delivered too many times.
    pub dead: u64,
}
reply_array! { QueueLengths: ready, leased, delayed, dead }

impl QueueLengths {
    /// Adds the lengths of another shard.
    pub fn add_shard(&mut self, shard: QueueLengths) {
        self.ready += shard.ready;
        self.leased += shard.leased;
        self.delayed += shard.delayed;
        self.dead += shard.dead;
    }
}

/// The result of a redrive.
#[derive(Debug, PartialEq)]
pub struct Redriven {
    /// The number of dead letters that were made ready.
    pub count: u64,
    /// The id of the last message examined, or 0 if there are no more dead letters.
    pub last: u64,
}
reply_array! { Redriven: count, last }

/// The description of a message that an inspection returns.
#[derive(Debug, PartialEq)]
pub struct MessageDescription {
    /// The message's id.
    pub id: u64,
    /// The message's state. A message whose delay or lease has ended counts as ready.
    pub state: MessageState,
    /// The message's priority.
    pub priority: u32,
    /// The number of times the message has been delivered.
    pub deliveries: u32,
    /// The time at which the message's delay or lease ends.
    pub until_ms: u64,
    /// The time at which the message expires, or 0 if it never does.
    pub expires_ms: u64,
    /// The combined size of the headers and payload.
    pub bytes: u64,
    /// The reason the message became a dead letter. A page gives a long one as a label.
    pub reason: Option<Bytes>,
    /// The message's content. In a page, it is truncated, and omitted for large messages.
    pub payload: Option<Bytes>,
    /// Alternating header names and values. They are omitted in a page.
    pub headers: Vec<Bytes>,
}
reply_array! {
    MessageDescription:
    id, state, priority, deliveries, until_ms, expires_ms, bytes, reason, payload, headers
}

impl MessageDescription {
    /// Returns the time at which the message's delay or lease ends, or 0 if it has neither.
    pub fn waits_until_ms(&self) -> u64 {
        let is_waiting = matches!(self.state, MessageState::Delayed | MessageState::Leased);
        if is_waiting { self.until_ms } else { 0 }
    }
}

/// A page of the messages in one state. It can be empty even if more pages follow.
#[derive(Debug, Default, PartialEq)]
pub struct MessagePage {
    /// The position of the next page, or `None` if this is the last page.
    pub next: Option<MessagePosition>,
    /// The messages, ordered by position.
    pub messages: Vec<MessageDescription>,
}
reply_array! { MessagePage: next, messages }
reply_array! { MessagePosition: order, id }

impl ReplyForm for MessageState {
    fn into_reply(self) -> Reply {
        Reply::Int(self as i64)
    }

    fn from_reply(reply: Reply) -> Result<Self, UnexpectedReply> {
        let number = reply.to_integer()?;
        MessageState::ALL
            .into_iter()
            .find(|state| *state as i64 == number)
            .ok_or(reply.unexpected())
    }
}

impl ReplyForm for AddOutcome {
    fn into_reply(self) -> Reply {
        Reply::Bytes(Bytes::from_static(<&str>::from(self).as_bytes()))
    }

    fn from_reply(reply: Reply) -> Result<Self, UnexpectedReply> {
        let mut outcomes = AddOutcome::VARIANTS.iter().copied();
        outcomes.find(|outcome| outcome.into_reply() == reply).ok_or(reply.unexpected())
    }
}

impl ReplyForm for QueueSettings {
    /// Later settings are omitted if they all have their defaults, as older versions expect.
    fn into_reply(self) -> Reply {
        let settings = self.up_to(self.required_level());
        Reply::Array(settings.into_iter().map(|(_, value)| Reply::of(value)).collect())
    }

    /// Settings that the sender does not know about keep their defaults.
    fn from_reply(reply: Reply) -> Result<Self, UnexpectedReply> {
        let mut settings = QueueSettings::default();
        for (setting, value) in QueueSetting::ALL.into_iter().zip(reply.into_array()?) {
            settings.set(setting, value.parse()?);
        }
        Ok(settings)
    }
}
