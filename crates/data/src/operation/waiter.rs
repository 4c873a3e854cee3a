//! What blocking commands wait for, and what the node of a blocked client tells the leader of its
//! key. No part of it is stored (ADR-0038).

use bytes::Bytes;

use crate::codec::{Decoder, Encoder, Malformed, Wire, wire};
use crate::keys::Kind;
use crate::stream::operation::EntryId;
use flin_storage::ids::{NodeId, Timestamp};

/// What a client waits for at a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WaitFor {
    /// A value in a list.
    Value,
    /// A member of a sorted set.
    Member,
    /// A message in a queue.
    Message,
    /// An entry of a stream after this one.
    Entry {
        /// The last entry that the client knows.
        after: EntryId,
    },
    /// An entry of a stream that was not yet delivered to a consumer group.
    Delivery {
        /// The name of the group.
        group: Bytes,
    },
}

impl WaitFor {
    /// The data type that the key must have.
    pub fn kind(&self) -> Kind {
        match self {
            WaitFor::Value => Kind::List,
            WaitFor::Member => Kind::SortedSet,
            WaitFor::Message => Kind::Queue,
            WaitFor::Entry { .. } | WaitFor::Delivery { .. } => Kind::Stream,
        }
    }

    /// Whether a client goes on waiting while the key holds another data type. The consumers of a
    /// group or a queue do not.
    pub fn outlasts_other_types(&self) -> bool {
        !matches!(self, WaitFor::Message | WaitFor::Delivery { .. })
    }
}

/// The form begins with the data type. For a stream, a flag then tells the two variants apart.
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

/// A blocked client. The one that has waited longest has the least id.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WaiterId {
    /// When it began to wait, by the clock of its node.
    pub since: Timestamp,
    /// The node that it is connected to.
    pub node: NodeId,
    /// Counts the waiters of that node. Its highest bit is [`WaiterId::takes_several`], because
    /// leaders of 0.3.0 accept no further field.
    pub sequence: u64,
}

impl WaiterId {
    /// The waiter of `node` with this `number`.
    pub fn new(since: Timestamp, node: NodeId, number: u64, takes_several: bool) -> Self {
        WaiterId { since, node, sequence: number | u64::from(takes_several) << 63 }
    }

    /// Whether it may take several items in one turn.
    pub fn takes_several(self) -> bool {
        self.sequence >> 63 == 1
    }
}

/// A request to the wait queue of a key.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WaiterRequest {
    /// The key.
    pub key: Bytes,
    /// The client.
    pub id: WaiterId,
    /// What it waits for.
    pub what: WaitFor,
    /// What it does.
    pub step: WaiterStep,
}

/// What a client does in a wait queue.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaiterStep {
    /// Joins it, or stays in it. Returns `Int` 0 once there is something to take, else `Nil`. The
    /// leader may wait for `ms` milliseconds before it replies.
    Wait { ms: u32 } = 0,
    /// Leaves it, and says whether it has taken something from this key. The reply means nothing.
    Leave { has_taken: bool } = 1,
    /// Does not join it, but waits until the waiters have used the turns that they have now. The
    /// reply means nothing.
    Yield = 2,
}
