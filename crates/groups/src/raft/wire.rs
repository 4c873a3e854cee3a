//! Converts raft messages to and from their Protocol Buffers type.

use flin_proto::peer::RaftMessage;
use flin_replica::Message;
use flin_storage::ids::{GroupId, ReplicaId};

/// The Protocol Buffers type of a raft message.
pub fn wire(message: Message) -> RaftMessage {
    RaftMessage {
        group: u32::from(message.group.0),
        from: message.from.0,
        to: message.to.0,
        message: message.bytes,
    }
}

/// The inverse of [`wire`]; `None` if the group's number is out of range.
pub fn unwire(wire: RaftMessage) -> Option<Message> {
    Some(Message {
        group: GroupId(u16::try_from(wire.group).ok()?),
        from: ReplicaId(wire.from),
        to: ReplicaId(wire.to),
        bytes: wire.message,
    })
}
