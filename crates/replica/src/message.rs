//! Messages between replicas, which use Raft's own encoding prefixed with a version and a type.
//!
//! ```text
//! byte 0   the version (currently 1)
//! byte 1   the kind (Raft's message type)
//! byte 2.. the Raft message (Protocol Buffers)
//! ```
//! A snapshot message carries no data, only a head with the index, term and configuration. The node
//! transfers the data separately.

use bytes::{BufMut, Bytes, BytesMut};
use flin_storage::ids::{GroupId, LogIndex, ReplicaId, Term};
use flin_storage::membership::Configuration;
use prost::Message as _;
use raft::eraftpb::{self, MessageType};

use crate::convert;
use crate::error::Malformed;

const VERSION: u8 = 1;
const HEADER_BYTES: usize = 2;

/// A message from one replica of a group to another. The transport does not have to understand it,
/// and may lose, duplicate, delay and reorder messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The group that the sender and the receiver belong to.
    pub group: GroupId,
    /// The sender.
    pub from: ReplicaId,
    /// The receiver.
    pub to: ReplicaId,
    /// The encoded version, message type and Raft message.
    pub bytes: Bytes,
}

/// The metadata of a snapshot, which contains everything that was applied up to `index`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotHead {
    /// The last index that was applied to the snapshot's state.
    pub index: LogIndex,
    /// The term of `index`.
    pub term: Term,
    /// The group's configuration at `index`.
    pub configuration: Configuration,
}

impl Message {
    /// Returns whether this is a snapshot message. The sending node sends the group's state along
    /// with it, and the receiving node stages that state before it steps the message.
    pub fn is_snapshot(&self) -> bool {
        self.bytes.get(1) == Some(&(MessageType::MsgSnapshot as u8))
    }

    /// Returns whether this is a leader's request to append entries.
    pub fn is_append(&self) -> bool {
        self.bytes.get(1) == Some(&(MessageType::MsgAppend as u8))
    }

    /// Returns whether this message tells a replica that the sender would vote for it.
    pub fn grants_pre_vote(&self) -> bool {
        self.bytes.get(1) == Some(&(MessageType::MsgRequestPreVoteResponse as u8))
            && decode(self).is_ok_and(|message| !message.reject)
    }

    /// Returns the index up to which the sender promises that its log is durable, if this message
    /// acknowledges an append.
    pub(crate) fn acknowledged_index(&self) -> Option<LogIndex> {
        if self.bytes.get(1) != Some(&(MessageType::MsgAppendResponse as u8)) {
            return None;
        }
        let response = decode(self).ok()?;
        (!response.reject).then_some(LogIndex(response.index))
    }

    /// Returns the name of the message type, for logs and metrics.
    pub fn kind(&self) -> &'static str {
        let kind = self.bytes.get(1).and_then(|kind| MessageType::from_i32(i32::from(*kind)));
        kind.map_or("unknown", kind_name)
    }

    /// Returns the sender's term, or `None` if the message is malformed.
    pub fn term(&self) -> Option<Term> {
        decode(self).ok().map(|message| Term(message.term))
    }

    /// Returns the head of a snapshot message.
    ///
    /// # Errors
    /// Returns [`Malformed`] if this is not a snapshot message or is malformed.
    pub fn snapshot_head(&self) -> Result<SnapshotHead, Malformed> {
        let message = decode(self)?;
        if message.msg_type != MessageType::MsgSnapshot as i32 {
            return Err(Malformed::Impossible("no snapshot where one was expected"));
        }
        decode_head(message.snapshot.as_ref(), message.term)
    }
}

/// Replaces the head of the snapshot message `announced` with the head of the state that the node
/// actually read. That state may be newer than it was when Raft created the message.
///
/// # Errors
/// Returns [`Malformed`] if `announced` is not a snapshot message or its head is newer than `head`.
pub fn snapshot_message(announced: &Message, head: &SnapshotHead) -> Result<Message, Malformed> {
    if announced.snapshot_head()?.index > head.index {
        return Err(Malformed::Impossible("a snapshot older than announced"));
    }
    let mut message = decode(announced)?;
    message.snapshot = Some(encode_head(head));
    Ok(encode(announced.group, &message))
}

/// Encodes a Raft message.
pub(crate) fn encode(group: GroupId, message: &eraftpb::Message) -> Message {
    let mut bytes = BytesMut::with_capacity(HEADER_BYTES + message.encoded_len());
    bytes.put_u8(VERSION);
    bytes.put_u8(message.msg_type as u8);
    message.encode(&mut bytes).expect("writing to a growable buffer cannot fail");
    let from = ReplicaId(message.from);
    let to = ReplicaId(message.to);
    Message { group, from, to, bytes: bytes.freeze() }
}

/// Decodes a Raft message, checking only that it is consistent with its envelope.
pub(crate) fn decode(message: &Message) -> Result<eraftpb::Message, Malformed> {
    let bytes = &message.bytes;
    match bytes.first() {
        Some(&VERSION) => {}
        Some(&found) => return Err(Malformed::Version { found, known: VERSION }),
        None => return Err(Malformed::Undecodable("it is empty".to_owned())),
    }
    let Some(kind) = bytes.get(1) else {
        return Err(Malformed::Undecodable("it ends after the version".to_owned()));
    };

    let inner = eraftpb::Message::decode(bytes.slice(HEADER_BYTES..))
        .map_err(|error| Malformed::Undecodable(error.to_string()))?;
    if inner.msg_type != i32::from(*kind) {
        return Err(Malformed::Impossible("envelope and message are of different kinds"));
    }
    if inner.from != message.from.0 || inner.to != message.to.0 {
        return Err(Malformed::Impossible("envelope and message name different replicas"));
    }
    Ok(inner)
}

/// Encodes a head as a Raft snapshot. Raft's own configuration field is left empty for the receiver
/// to fill in ([`fill_conf_state`]).
pub(crate) fn encode_head(head: &SnapshotHead) -> eraftpb::Snapshot {
    let data = serde_json::to_vec(&head.configuration).expect("sets of numbers serialize");
    let metadata =
        eraftpb::SnapshotMetadata { conf_state: None, index: head.index.0, term: head.term.0 };
    eraftpb::Snapshot { data, metadata: Some(metadata) }
}

/// Decodes and validates the head in the `snapshot` of a message that was sent in `term`.
pub(crate) fn decode_head(
    snapshot: Option<&eraftpb::Snapshot>,
    term: u64,
) -> Result<SnapshotHead, Malformed> {
    let snapshot =
        snapshot.ok_or(Malformed::Impossible("a snapshot message without a snapshot"))?;
    let metadata =
        snapshot.metadata.as_ref().ok_or(Malformed::Impossible("a snapshot without a head"))?;
    if metadata.index == 0 || metadata.term == 0 || metadata.term > term {
        return Err(Malformed::Impossible("a snapshot with an invalid index or term"));
    }

    let configuration: Configuration = serde_json::from_slice(&snapshot.data)
        .map_err(|error| Malformed::Undecodable(format!("snapshot configuration: {error}")))?;
    convert::check_configuration(&configuration).map_err(Malformed::Impossible)?;
    Ok(SnapshotHead { index: LogIndex(metadata.index), term: Term(metadata.term), configuration })
}

/// Fills in Raft's own configuration field from a validated head. Raft would panic on an invalid
/// configuration.
pub(crate) fn fill_conf_state(snapshot: &mut eraftpb::Snapshot, head: &SnapshotHead) {
    let metadata = snapshot.metadata.get_or_insert_with(Default::default);
    metadata.conf_state = Some(convert::conf_state(&head.configuration));
}

/// Returns the name of a message type, for logs.
pub(crate) fn kind_name(kind: MessageType) -> &'static str {
    match kind {
        MessageType::MsgHup => "hup",
        MessageType::MsgBeat => "beat",
        MessageType::MsgPropose => "propose",
        MessageType::MsgAppend => "append",
        MessageType::MsgAppendResponse => "append-response",
        MessageType::MsgRequestVote => "vote",
        MessageType::MsgRequestVoteResponse => "vote-response",
        MessageType::MsgSnapshot => "snapshot",
        MessageType::MsgHeartbeat => "heartbeat",
        MessageType::MsgHeartbeatResponse => "heartbeat-response",
        MessageType::MsgUnreachable => "unreachable",
        MessageType::MsgSnapStatus => "snapshot-status",
        MessageType::MsgCheckQuorum => "check-quorum",
        MessageType::MsgTransferLeader => "transfer-leader",
        MessageType::MsgTimeoutNow => "timeout-now",
        MessageType::MsgReadIndex => "read-index",
        MessageType::MsgReadIndexResp => "read-index-response",
        MessageType::MsgRequestPreVote => "pre-vote",
        MessageType::MsgRequestPreVoteResponse => "pre-vote-response",
    }
}
