//! Queue reads for administrators: listing the messages in a given state, viewing a single message,
//! and summarizing the reasons for dead letters.
//!
//! Each read does a bounded amount of work, regardless of the number and size of the messages.

use bytes::Bytes;

use crate::codec::wire;
use crate::refusal::{Refusal, check_name};

/// The number of leading bytes that a reason and its label always share. Pages and counts give a
/// long reason as a *label*, which is its start, its end, and a hash that tells it from others.
pub const REASON_START_BYTES: usize = 128;

/// The state of a message. The discriminants are persisted.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum MessageState {
    /// The message can be leased.
    Ready = 0,
    /// The message will become ready later.
    Delayed = 1,
    /// The message is leased to a consumer.
    Leased = 2,
    /// The message was delivered too many times and is a dead letter.
    Dead = 3,
    /// The message is waiting for an earlier message in its FIFO group. Clients see it as delayed.
    Blocked = 4,
}

/// A position among the messages in one state. Ready messages are ordered by priority, delayed and
/// leased messages by the time their delay or lease ends, and dead letters by id alone. Blocked
/// messages follow the delayed messages, ordered by FIFO group.
#[wire]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct MessagePosition {
    /// The primary sort key: the priority's rank, the time, or the FIFO group, depending on the
    /// state.
    pub order: u64,
    /// The id of the message.
    pub id: u64,
}

/// A queue read for administrators. A message whose delay or lease has ended counts as ready, and
/// is listed after the other ready messages.
///
/// A *description* is an `Array` of a message's id, state, priority, delivery count, the end of its
/// delay or lease, its expiry and its size (all `Int`), its reason (`Bytes` for a dead letter,
/// otherwise `Nil`), its payload (`Bytes` or `Nil`) and its headers (`Array`).
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Inspection {
    /// Returns an `Array` of the next page's position (an `Array` of two `Int`s, or `Nil`) and an
    /// `Array` of descriptions. The descriptions omit headers and large payloads, truncate other
    /// payloads, and label the reason. A page can be empty even if more pages follow.
    List {
        /// The state of the messages to list.
        state: MessageState,
        /// The position at which the page starts.
        from: MessagePosition,
        /// The maximum number of messages.
        count: u32,
        /// A substring that a dead letter's reason must contain.
        reason: Bytes,
    } = 1,
    /// Returns the full description of a message, or `Nil`.
    Message { id: u64 } = 2,
    /// Counts the oldest dead letters whose reason contains `containing`. Returns an `Array` of
    /// three items: whether all dead letters were examined (`Int`), the number of matches (`Int`),
    /// and an `Array` of some of the matching reasons. Each reason is an `Array` of its label
    /// (`Bytes`) and its count (`Int`).
    Reasons { containing: Bytes } = 3,
    /// Returns an `Array` with the truncated deduplication id (`Bytes`) of each message, or `Nil`
    /// if it has none or the id was not found. Nodes below feature level 6 do not know this read.
    JobIds { ids: Vec<u64> } = 4,
}

impl MessageState {
    /// All states that are visible to clients, in discriminant order.
    pub const ALL: [MessageState; 4] =
        [MessageState::Ready, MessageState::Delayed, MessageState::Leased, MessageState::Dead];

    /// Returns the state's name in lowercase.
    pub const fn as_str(self) -> &'static str {
        match self {
            MessageState::Ready => "ready",
            MessageState::Delayed | MessageState::Blocked => "delayed",
            MessageState::Leased => "leased",
            MessageState::Dead => "dead",
        }
    }
}

impl Inspection {
    pub(crate) fn check(&self) -> Result<(), Refusal> {
        match self {
            Inspection::List { reason, .. } | Inspection::Reasons { containing: reason } => {
                check_name(reason)
            }
            Inspection::Message { .. } | Inspection::JobIds { .. } => Ok(()),
        }
    }
}
