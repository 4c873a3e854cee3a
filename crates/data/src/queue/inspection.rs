//! Reads of a queue for people: pages of the messages in any state, one message, and why messages are dead.
//!
//! Each does a bounded amount of work, however many and large the messages are.

use bytes::Bytes;

use crate::codec::{Decoder, Malformed, put_bytes, put_varint};
use crate::refusal::{Refusal, check_name};

/// The state of a message. The numbers are persisted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum MessageState {
    /// It can be leased.
    Ready = 0,
    /// It becomes ready later.
    Delayed = 1,
    /// A consumer has it.
    Leased = 2,
    /// It was delivered too often.
    Dead = 3,
}

/// A place among the messages of one state. Ready ones are ordered by priority, delayed and leased ones by the end of their wait,
/// and dead ones by id alone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct MessagePosition {
    /// The rank of the priority, or the time.
    pub order: u64,
    /// The id of the message.
    pub id: u64,
}

/// A read of a queue for people. A message whose delay or lease has ended counts as ready, and is listed after the others.
///
/// A *description* is an `Array` of a message's id, state, priority, deliveries, the end of its delay or lease, its expiry and
/// its size (all `Int`), its reason (`Bytes`, or `Nil` unless it is dead), its payload (`Bytes` or `Nil`) and its headers (`Array`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Inspection {
    /// Returns an `Array` of the position of the next page (an `Array` of two `Int`s, or `Nil`) and an `Array` of descriptions.
    /// They have no headers and only the beginnings of reason and payload; large payloads are left out. A page can be empty even
    /// if more pages follow.
    List {
        /// Only messages in this state.
        state: MessageState,
        /// The first position.
        from: MessagePosition,
        /// The most messages.
        count: u32,
        /// Only dead messages whose reason contains this.
        reason: Bytes,
    },
    /// Returns the whole description of a message, or `Nil`.
    Message {
        /// The message.
        id: u64,
    },
    /// Counts among the oldest dead messages. Returns an `Array` of whether that were all of them and how many match (`Int`s), and
    /// an `Array` of some of their reasons, each an `Array` of its beginning (`Bytes`) and its count (`Int`).
    Reasons {
        /// Only reasons that contain this.
        containing: Bytes,
    },
}

impl MessageState {
    /// Every state, by number.
    pub const ALL: [MessageState; 4] =
        [MessageState::Ready, MessageState::Delayed, MessageState::Leased, MessageState::Dead];

    /// Its name in lower case.
    pub const fn as_str(self) -> &'static str {
        match self {
            MessageState::Ready => "ready",
            MessageState::Delayed => "delayed",
            MessageState::Leased => "leased",
            MessageState::Dead => "dead",
        }
    }

    pub(super) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("state of a message");
        MessageState::ALL.get(usize::from(input.byte()?)).copied().ok_or(error)
    }
}

impl Inspection {
    pub(crate) fn check(&self) -> Result<(), Refusal> {
        match self {
            Inspection::List { reason, .. } | Inspection::Reasons { containing: reason } => {
                check_name(reason)
            }
            Inspection::Message { .. } => Ok(()),
        }
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        match self {
            Inspection::List { state, from, count, reason } => {
                out.extend([1, *state as u8]);
                for number in [from.order, from.id, u64::from(*count)] {
                    put_varint(out, number);
                }
                put_bytes(out, reason);
            }
            Inspection::Message { id } => {
                out.push(2);
                put_varint(out, *id);
            }
            Inspection::Reasons { containing } => {
                out.push(3);
                put_bytes(out, containing);
            }
        }
    }

    pub(super) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("inspection of a queue");
        Ok(match input.byte()? {
            1 => Inspection::List {
                state: MessageState::take(input)?,
                from: MessagePosition { order: input.varint()?, id: input.varint()? },
                count: input.small()?,
                reason: input.bytes()?,
            },
            2 => Inspection::Message { id: input.varint()? },
            3 => Inspection::Reasons { containing: input.bytes()? },
            _ => return Err(error),
        })
    }
}
