//! Converts Raft messages to and from their Protocol Buffers representation.

use flin_proto::peer::RaftMessage;
use flin_replica::Message;
use flin_storage::ids::{GroupId, ReplicaId};

/// Converts a Raft message to its Protocol Buffers representation.
pub fn wire(message: Message) -> RaftMessage {
    RaftMessage {
        group: u32::from(message.group.0),
        from: message.from.0,
        to: message.to.0,
        message: message.bytes,
    }
}

/// Performs the inverse of [`wire`]. Returns `None` if the group id is out of range.
pub fn from_wire(wire: RaftMessage) -> Option<Message> {
    Some(Message {
        group: GroupId(u16::try_from(wire.group).ok()?),
        from: ReplicaId(wire.from),
        to: ReplicaId(wire.to),
        bytes: wire.message,
    })
}
