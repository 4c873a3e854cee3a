//! The results of operations on queues.

use bytes::Bytes;

use crate::queue::inspection::{MessagePosition, MessageState};
use crate::queue::settings::{QueueSetting, QueueSettings};
use crate::reply::{Reply, UnexpectedReply};
use crate::reply_form::{ReplyForm, reply_array};

/// A message that was leased or peeked at, or a dead one.
#[derive(Debug, PartialEq)]
pub struct QueueMessage {
    /// Its id.
    pub id: u64,
    /// The receipt of its lease, or the reason why it is dead.
    pub note: Option<Bytes>,
    /// Its content.
    pub payload: Bytes,
    /// How often it has been delivered.
    pub deliveries: u32,
    /// Names and values in turn.
    pub headers: Vec<Bytes>,
}
reply_array! { QueueMessage: id, note, payload, deliveries, headers }

impl QueueMessage {
    /// The note in the reply of a message, so that it can be changed without copying the rest.
    pub fn note_in(message: &mut Reply) -> Option<&mut Bytes> {
        let Reply::Array(fields) = message else { return None };
        if let Some(Reply::Bytes(note)) = fields.get_mut(1) { Some(note) } else { None }
    }
}

/// The number of messages in a queue, by state.
#[derive(Debug, Default, PartialEq)]
pub struct QueueLengths {
    /// Messages that can be leased.
    pub ready: u64,
    /// Messages that a consumer has.
    pub leased: u64,
    /// Messages that become ready later: after their delay, or in the turn of their FIFO group.
    pub delayed: u64,
    /// Messages that were delivered too often.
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
    /// How many dead messages it has made ready.
    pub count: u64,
    /// The id of the last message that it has examined; 0 if no more dead messages follow.
    pub last: u64,
}
reply_array! { Redriven: count, last }

/// A message as an inspection shows it.
#[derive(Debug, PartialEq)]
pub struct MessageDescription {
    /// Its id.
    pub id: u64,
    /// A message whose delay or lease has ended counts as ready.
    pub state: MessageState,
    /// Its priority.
    pub priority: u32,
    /// How often it has been delivered.
    pub deliveries: u32,
    /// When its delay or lease ends.
    pub until_ms: u64,
    /// When it is removed; 0: never.
    pub expires_ms: u64,
    /// The size of its headers and payload.
    pub bytes: u64,
    /// Why it is dead. A page has only the beginning.
    pub reason: Option<Bytes>,
    /// Its content. A page has only the beginning, and nothing of a large message.
    pub payload: Option<Bytes>,
    /// Names and values in turn. A page has none.
    pub headers: Vec<Bytes>,
}
reply_array! {
    MessageDescription:
    id, state, priority, deliveries, until_ms, expires_ms, bytes, reason, payload, headers
}

/// A page of the messages in one state. It can be empty even if more pages follow.
#[derive(Debug, Default, PartialEq)]
pub struct MessagePage {
    /// Where the next page begins; `None`: this was the last page.
    pub next: Option<MessagePosition>,
    /// The messages, in the order of their positions.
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
        MessageState::ALL.into_iter().find(|it| *it as i64 == number).ok_or(reply.unexpected())
    }
}

impl ReplyForm for QueueSettings {
    fn into_reply(self) -> Reply {
        Reply::Array(self.to_send().into_iter().map(|(_, value)| Reply::of(value)).collect())
    }

    /// A setting that the sender does not know keeps its default.
    fn from_reply(reply: Reply) -> Result<Self, UnexpectedReply> {
        let mut settings = QueueSettings::default();
        for (setting, value) in QueueSetting::ALL.into_iter().zip(reply.into_array()?) {
            settings.set(setting, value.parse()?);
        }
        Ok(settings)
    }
}
