//! Raft messages that are encoded field by field, so that a target can send messages that no
//! correct replica would.
//!
//! The envelope format is defined in `crates/replica/src/message.rs`. It wraps a message from
//! raft-rs's `eraftpb.proto`.

use bytes::Bytes;
use flin_replica::Message;
use flin_storage::ids::{GroupId, ReplicaId};

/// The version of the envelope.
const ENVELOPE: u8 = 1;

/// The message types of raft-rs.
pub mod kind {
    /// A request to append entries to a follower's log.
    pub const APPEND: u8 = 3;
    /// A follower's response to an append.
    pub const APPEND_RESPONSE: u8 = 4;
    /// A candidate's request for a vote.
    pub const REQUEST_VOTE: u8 = 5;
    /// The response to a vote request.
    pub const REQUEST_VOTE_RESPONSE: u8 = 6;
    /// A snapshot.
    pub const SNAPSHOT: u8 = 7;
    /// A heartbeat from the leader.
    pub const HEARTBEAT: u8 = 8;
    /// A follower's response to a heartbeat.
    pub const HEARTBEAT_RESPONSE: u8 = 9;
    /// A request that asks whether an election could succeed, without starting a new term.
    pub const REQUEST_PRE_VOTE: u8 = 17;
    /// The response to a pre-vote request.
    pub const REQUEST_PRE_VOTE_RESPONSE: u8 = 18;
    /// The number of message types.
    pub const COUNT: usize = 19;
}

/// A Raft message with arbitrary field values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RaftMessage {
    /// The message type. See [`kind`].
    pub kind: u8,
    /// The receiver.
    pub to: u64,
    /// The sender.
    pub from: u64,
    /// The sender's term.
    pub term: u64,
    /// The term of the entry at `index`.
    pub log_term: u64,
    /// The index that precedes the entries, or the acknowledged index in a response.
    pub index: u64,
    /// The log entries.
    pub entries: Vec<RaftEntry>,
    /// The sender's commit index.
    pub commit: u64,
    /// The term of the entry at the commit index.
    pub commit_term: u64,
    /// The index, the term and the data of a snapshot.
    pub snapshot: Option<(u64, u64, Vec<u8>)>,
    /// Whether the request is rejected.
    pub reject: bool,
    /// The index from which the leader could continue.
    pub reject_hint: u64,
    /// The context that identifies a read request.
    pub context: Vec<u8>,
    /// An unused field.
    pub priority: u64,
}

/// An entry in a message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RaftEntry {
    /// The entry type: 0 for a command, and 1 or 2 for a configuration change.
    pub kind: u64,
    /// The entry's term.
    pub term: u64,
    /// The entry's index.
    pub index: u64,
    /// The entry's payload.
    pub data: Vec<u8>,
}

impl RaftMessage {
    /// Encodes the message.
    pub fn seal(&self, group: GroupId) -> Message {
        let mut out = vec![ENVELOPE, self.kind];
        for (field, value) in [
            (1, u64::from(self.kind)),
            (2, self.to),
            (3, self.from),
            (4, self.term),
            (5, self.log_term),
            (6, self.index),
            (8, self.commit),
            (10, u64::from(self.reject)),
            (11, self.reject_hint),
            (15, self.commit_term),
            (16, self.priority),
        ] {
            number(&mut out, field, value);
        }

        for entry in &self.entries {
            let mut inner = Vec::new();
            number(&mut inner, 1, entry.kind);
            number(&mut inner, 2, entry.term);
            number(&mut inner, 3, entry.index);
            bytes(&mut inner, 4, &entry.data);
            bytes(&mut out, 7, &inner);
        }

        if let Some((index, term, data)) = &self.snapshot {
            let mut inner = Vec::new();
            let mut head = Vec::new();
            number(&mut head, 2, *index);
            number(&mut head, 3, *term);
            bytes(&mut inner, 1, data);
            bytes(&mut inner, 2, &head);
            bytes(&mut out, 9, &inner);
        }

        if !self.context.is_empty() {
            bytes(&mut out, 12, &self.context);
        }

        let from = ReplicaId(self.from);
        let to = ReplicaId(self.to);
        Message { group, from, to, bytes: Bytes::from(out) }
    }

    /// Decodes a message that a replica has sent, including its numeric fields, its context and the
    /// indexes of its entries.
    ///
    /// # Panics
    /// Panics if the message is not one that a replica would send.
    pub fn open(message: &Message) -> RaftMessage {
        let mut rest = &message.bytes[2..];
        let mut opened = RaftMessage::default();
        while !rest.is_empty() {
            match take_field(&mut rest) {
                (1, Field::Number(kind)) => opened.kind = kind as u8,
                (2, Field::Number(to)) => opened.to = to,
                (3, Field::Number(from)) => opened.from = from,
                (4, Field::Number(term)) => opened.term = term,
                (5, Field::Number(log_term)) => opened.log_term = log_term,
                (6, Field::Number(index)) => opened.index = index,
                (7, Field::Bytes(entry)) => opened.entries.push(decode_entry(entry)),
                (8, Field::Number(commit)) => opened.commit = commit,
                (10, Field::Number(reject)) => opened.reject = reject != 0,
                (11, Field::Number(hint)) => opened.reject_hint = hint,
                (12, Field::Bytes(context)) => opened.context = context.to_vec(),
                _ => {}
            }
        }
        opened
    }
}

/// Encodes the data of a configuration change entry, which is raft-rs's `ConfChangeV2` with the
/// envelope defined in `crates/replica/src/conf_change.rs`.
pub fn configuration_change(transition: u64, changes: &[(u64, u64)], envelope: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    number(&mut out, 1, transition);
    for (kind, replica) in changes {
        let mut inner = Vec::new();
        number(&mut inner, 1, *kind);
        number(&mut inner, 2, *replica);
        bytes(&mut out, 2, &inner);
    }
    bytes(&mut out, 3, envelope);
    out
}

fn varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Encodes a numeric field. Zero is omitted, as in proto3.
fn number(out: &mut Vec<u8>, field: u64, value: u64) {
    if value != 0 {
        varint(out, field << 3);
        varint(out, value);
    }
}

fn bytes(out: &mut Vec<u8>, field: u64, value: &[u8]) {
    varint(out, field << 3 | 2);
    varint(out, value.len() as u64);
    out.extend_from_slice(value);
}

enum Field<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

fn take_varint(rest: &mut &[u8]) -> u64 {
    let mut value = 0;
    let mut shift = 0;
    loop {
        let (byte, tail) = rest.split_first().expect("the varint is complete");
        *rest = tail;
        value |= u64::from(byte & 0x7F) << shift;
        shift += 7;
        if byte & 0x80 == 0 {
            return value;
        }
    }
}

fn take_field<'a>(rest: &mut &'a [u8]) -> (u64, Field<'a>) {
    let tag = take_varint(rest);
    let value = match tag & 7 {
        0 => Field::Number(take_varint(rest)),
        2 => {
            let length = take_varint(rest) as usize;
            let (bytes, tail) = rest.split_at(length);
            *rest = tail;
            Field::Bytes(bytes)
        }
        other => panic!("raft has no fields of type {other}"),
    };
    (tag >> 3, value)
}

fn decode_entry(mut rest: &[u8]) -> RaftEntry {
    let mut opened = RaftEntry::default();
    while !rest.is_empty() {
        match take_field(&mut rest) {
            (1, Field::Number(kind)) => opened.kind = kind,
            (2, Field::Number(term)) => opened.term = term,
            (3, Field::Number(index)) => opened.index = index,
            (4, Field::Bytes(data)) => opened.data = data.to_vec(),
            _ => {}
        }
    }
    opened
}
