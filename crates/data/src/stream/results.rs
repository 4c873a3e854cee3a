//! The result types of stream operations.

use bytes::Bytes;

use crate::reply::{Reply, UnexpectedReply};
use crate::reply_form::{ReplyForm, reply_array};
use crate::stream::operation::{EntryId, STREAM_LIMITS};

/// An entry of a stream.
#[derive(Debug, PartialEq)]
pub struct StreamEntry {
    /// The entry's id as text, because most callers pass it on without parsing it.
    pub id: Bytes,
    /// Alternating field names and values, or `None` for a pending entry that has been deleted.
    pub fields: Option<Vec<Bytes>>,
    /// The key under which the entry was published, if it has one and the read asked for it.
    pub key: Option<Bytes>,
}

impl ReplyForm for StreamEntry {
    fn into_reply(self) -> Reply {
        // An entry without a key has the two elements that Redis clients and older nodes expect.
        let mut parts = vec![Reply::of(self.id), Reply::of(self.fields)];
        parts.extend(self.key.map(Reply::Bytes));
        Reply::Array(parts)
    }

    fn from_reply(reply: Reply) -> Result<Self, UnexpectedReply> {
        let mut parts = reply.into_array()?.into_iter();
        let mut next = || parts.next().unwrap_or(Reply::Nil);
        let entry =
            StreamEntry { id: next().parse()?, fields: next().parse()?, key: next().parse()? };
        parts.next().map_or(Ok(entry), |surplus| Err(surplus.unexpected()))
    }
}

/// Builds the reply for a single entry, without its key.
pub(super) fn entry_reply(id: EntryId, fields: Option<Vec<Bytes>>) -> Reply {
    Reply::of(StreamEntry { id: id.to_string().into(), fields, key: None })
}

/// The size and limits of a stream. A limit of 0 means unlimited.
#[derive(Debug, Default, PartialEq)]
pub struct StreamSummary {
    /// The number of entries.
    pub entries: u64,
    /// The total size of the entries in bytes.
    pub bytes: u64,
    /// The id of the last entry that was added.
    pub last_id: EntryId,
    /// The maximum number of entries.
    pub max_length: u64,
    /// The retention period for entries, in milliseconds.
    pub retention_ms: u64,
    /// The maximum total size of the entries in bytes.
    pub max_bytes: u64,
    /// A flag that is nonzero if the stream only keeps the latest entry for each key.
    pub compact: u64,
}
reply_array! {
    StreamSummary: entries, bytes, last_id, max_length, retention_ms, max_bytes, compact
}

impl StreamSummary {
    /// Returns the values of [`STREAM_LIMITS`].
    pub fn limits(&self) -> [u64; STREAM_LIMITS.len()] {
        [self.max_length, self.retention_ms, self.max_bytes, self.compact]
    }
}

/// A consumer group of a stream.
#[derive(Debug, PartialEq)]
pub struct StreamGroup {
    /// The consumer group's name.
    pub name: Bytes,
    /// The number of consumers in the group.
    pub consumers: u64,
    /// The number of entries that have been delivered but not acknowledged.
    pub pending: u64,
    /// The id of the last entry that was delivered.
    pub last_id: EntryId,
    /// The number of entries that the group has read.
    pub entries_read: u64,
    /// The number of entries that have not been delivered yet, or `None` if the exact number is
    /// unknown.
    pub lag: Option<u64>,
}
reply_array! { StreamGroup: name, consumers, pending, last_id, entries_read, lag }

impl ReplyForm for EntryId {
    fn into_reply(self) -> Reply {
        Reply::Bytes(self.to_string().into())
    }

    fn from_reply(reply: Reply) -> Result<Self, UnexpectedReply> {
        EntryId::parse(&reply.parse::<Bytes>()?, 0).map_err(UnexpectedReply::Refused)
    }
}
