//! What the node of a blocked client tells the leader of its key. No part of it is stored (ADR-0038).

use bytes::Bytes;

use super::awaited::WaitFor;
use crate::codec::wire;
use flin_storage::ids::{NodeId, Timestamp};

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
    /// Does not join it, but waits until the waiters have used the turns that they have now. The reply means nothing.
    Yield = 2,
}
