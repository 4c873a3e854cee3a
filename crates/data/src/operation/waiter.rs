//! Defines what blocking commands wait for, and the requests that a blocked client's node sends to
//! the key's leader. None of this is persisted (docs/internals/execution.md).

use std::cmp::Ordering;

use bytes::Bytes;

use crate::codec::{Decoder, Encoder, Malformed, Wire, wire};
use crate::keys::Kind;
use crate::stream::operation::EntryId;
use flin_storage::ids::{NodeId, Timestamp};

/// The kind of item that a client is waiting for at a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WaitFor {
    /// A value in a list.
    Value,
    /// A member of a sorted set.
    Member,
    /// A message in a queue.
    Message,
    /// A stream entry with an id greater than `after`.
    Entry {
        /// The last entry that the client has seen.
        after: EntryId,
    },
    /// A stream entry that has not been delivered to a consumer group yet.
    Delivery {
        /// The name of the consumer group.
        group: Bytes,
    },
}

impl WaitFor {
    /// Returns the data type that the key must have.
    pub fn kind(&self) -> Kind {
        match self {
            WaitFor::Value => Kind::List,
            WaitFor::Member => Kind::SortedSet,
            WaitFor::Message => Kind::Queue,
            WaitFor::Entry { .. } | WaitFor::Delivery { .. } => Kind::Stream,
        }
    }

    /// Returns whether a client keeps waiting while the key holds another data type. Consumers of a
    /// consumer group or a queue stop waiting.
    pub fn keeps_waiting_on_wrong_type(&self) -> bool {
        !matches!(self, WaitFor::Message | WaitFor::Delivery { .. })
    }
}

/// The encoding starts with the data type. For a stream, it is followed by a flag that
/// distinguishes the two variants.
impl Wire for WaitFor {
    fn put(&self, out: &mut impl Encoder) {
        self.kind().put(out);
        match self {
            WaitFor::Value | WaitFor::Member | WaitFor::Message => {}
            WaitFor::Entry { after } => (false, *after).put(out),
            WaitFor::Delivery { group } => {
                true.put(out);
                group.put(out);
            }
        }
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("something to wait for");
        Ok(match Kind::take(input)? {
            Kind::List => WaitFor::Value,
            Kind::SortedSet => WaitFor::Member,
            Kind::Queue => WaitFor::Message,
            Kind::Stream if input.take()? => WaitFor::Delivery { group: input.take()? },
            Kind::Stream => WaitFor::Entry { after: input.take()? },
            _ => return Err(error),
        })
    }
}

/// The id of a blocked client. The client that has waited longest has the smallest id.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WaiterId {
    /// The time at which the client started waiting, according to its node's clock.
    pub since: Timestamp,
    /// The node that the client is connected to.
    pub node: NodeId,
    /// The waiter's sequence number on that node. The highest bit stores
    /// [`WaiterId::is_exclusive`].
    pub sequence: u64,
}

impl WaiterId {
    /// Creates the id of the waiter with sequence number `number` on `node`.
    pub fn new(since: Timestamp, node: NodeId, number: u64, is_exclusive: bool) -> Self {
        WaiterId { since, node, sequence: number | u64::from(is_exclusive) << 63 }
    }

    /// Returns whether the waiter needs its turn alone, because it may take several items, or takes
    /// its item in a transaction across Raft groups.
    pub fn is_exclusive(self) -> bool {
        self.sequence >> 63 == 1
    }
}

impl Ord for WaiterId {
    fn cmp(&self, other: &Self) -> Ordering {
        // The rotation makes the flag less significant than the sequence number.
        let rank = |id: &WaiterId| (id.since, id.node, id.sequence.rotate_left(1));
        rank(self).cmp(&rank(other))
    }
}

impl PartialOrd for WaiterId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// A request to a key's wait queue.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WaiterRequest {
    /// The key that the client is blocked on.
    pub key: Bytes,
    /// The blocked client.
    pub id: WaiterId,
    /// The kind of item that the client is waiting for.
    pub what: WaitFor,
    /// The action to perform.
    pub step: WaiterStep,
}

/// An action that a client performs on a wait queue.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaiterStep {
    /// Joins the wait queue, or stays in it. Returns `Int` 0 once there is something to take, and
    /// `Nil` otherwise. The leader may wait up to `ms` milliseconds before replying.
    Wait { ms: u32 } = 0,
    /// Leaves the wait queue and reports whether the client took something from this key. The reply
    /// carries no information.
    Leave { has_taken: bool } = 1,
    /// Waits until the current waiters have used the turns they were already given, without joining
    /// the wait queue. The reply carries no information.
    Yield = 2,
}
