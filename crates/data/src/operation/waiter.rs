//! What the node of a blocked client tells the leader of its key. No part of it is stored (ADR-0038).

use bytes::Bytes;

use super::awaited::WaitFor;
use crate::codec::{Decoder, Malformed, put_bytes, put_varint};
use flin_storage::ids::{NodeId, Timestamp};

/// A blocked client. The one that has waited longest has the least id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WaiterId {
    /// When it began to wait, by the clock of its node.
    pub since: Timestamp,
    /// The node that it is connected to.
    pub node: NodeId,
    /// Counts the waiters of that node. Its lowest bit is [`WaiterId::takes_several`], because
    /// leaders of 0.3.0 accept no further field.
    pub sequence: u64,
}

impl WaiterId {
    /// The waiter of `node` with this `number`.
    pub fn new(since: Timestamp, node: NodeId, number: u64, takes_several: bool) -> Self {
        WaiterId { since, node, sequence: number << 1 | u64::from(takes_several) }
    }

    /// Whether it may take several items in one turn.
    pub fn takes_several(self) -> bool {
        self.sequence & 1 == 1
    }
}

/// A request to the wait queue of a key.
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
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaiterStep {
    /// Joins it, or stays in it. Returns `Int` 0 once there is something to take, else `Nil`.
    Wait {
        /// How long the leader may wait before it replies, in milliseconds.
        ms: u32,
    },
    /// Leaves it. The reply means nothing.
    Leave {
        /// Whether it has taken something from this key.
        has_taken: bool,
    },
    /// Does not join it, but waits until the waiters have used the turns that they have now. The reply means nothing.
    Yield,
}

impl WaiterRequest {
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, &self.key);
        for number in [self.id.since.0, self.id.node.0, self.id.sequence] {
            put_varint(out, number);
        }
        self.what.put(out);
        match self.step {
            WaiterStep::Wait { ms } => {
                out.push(0);
                put_varint(out, ms.into());
            }
            WaiterStep::Leave { has_taken } => out.extend([1, u8::from(has_taken)]),
            WaiterStep::Yield => out.push(2),
        }
    }

    pub(super) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        Ok(WaiterRequest {
            key: input.bytes()?,
            id: WaiterId {
                since: Timestamp(input.varint()?),
                node: NodeId(input.varint()?),
                sequence: input.varint()?,
            },
            what: WaitFor::take(input)?,
            step: match input.byte()? {
                0 => WaiterStep::Wait { ms: input.small()? },
                1 => WaiterStep::Leave { has_taken: input.flag()? },
                2 => WaiterStep::Yield,
                _ => return Err(input.expected("step of a waiter")),
            },
        })
    }
}
