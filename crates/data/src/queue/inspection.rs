//! Reads of a queue for people: pages of the messages in any state, one message, and why messages
//! are dead.
//!
//! Each does a bounded amount of work, however many and large the messages are.

use bytes::Bytes;

use crate::codec::wire;
use crate::refusal::{Refusal, check_name};

/// The state of a message. The numbers are persisted.
#[wire]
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
    /// It waits for an earlier message of its FIFO group. Clients see it as delayed.
    Blocked = 4,
}

/// A place among the messages of one state. Ready ones are ordered by priority, delayed and leased
/// ones by the end of their wait, and dead ones by id alone. Blocked ones follow the delayed ones,
/// group by group.
#[wire]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct MessagePosition {
    /// The rank of the priority, the time, or the group.
    pub order: u64,
    /// The id of the message.
    pub id: u64,
}

/// A read of a queue for people. A message whose delay or lease has ended counts as ready, and is
/// listed after the others.
///
/// A *description* is an `Array` of a message's id, state, priority, deliveries, the end of its
/// delay or lease, its expiry and its size (all `Int`), its reason (`Bytes`, or `Nil` unless it is
/// dead), its payload (`Bytes` or `Nil`) and its headers (`Array`).
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Inspection {
    /// Returns an `Array` of the position of the next page (an `Array` of two `Int`s, or `Nil`) and
    /// an `Array` of descriptions. They have no headers and only the beginnings of reason and
    /// payload; large payloads are left out. A page can be empty even if more pages follow.
    List {
        /// Only messages in this state.
        state: MessageState,
        /// The first position.
        from: MessagePosition,
        /// The most messages.
        count: u32,
        /// Only dead messages whose reason contains this.
        reason: Bytes,
    } = 1,
    /// Returns the whole description of a message, or `Nil`.
    Message { id: u64 } = 2,
    /// Counts among the oldest dead messages. Returns an `Array` of whether that were all of them
    /// and how many match (`Int`s), and an `Array` of some of their reasons, each an `Array` of its
    /// beginning (`Bytes`) and its count (`Int`). Only reasons that contain `containing` match.
    Reasons { containing: Bytes } = 3,
}

impl MessageState {
    /// Every state that clients see, by number.
    pub const ALL: [MessageState; 4] =
        [MessageState::Ready, MessageState::Delayed, MessageState::Leased, MessageState::Dead];

    /// Its name in lower case.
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
            Inspection::Message { .. } => Ok(()),
        }
    }
}
