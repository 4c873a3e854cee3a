//! The results of operations on streams.

use bytes::Bytes;

use crate::reply::{Reply, UnexpectedReply};
use crate::reply_form::{ReplyForm, reply_array};
use crate::stream::operation::{EntryId, STREAM_LIMITS};

/// An entry of a stream.
#[derive(Debug, PartialEq)]
pub struct StreamEntry {
    /// Its id as text, which most callers pass on without parsing it.
    pub id: Bytes,
    /// Names and values in turn; `None` for a pending entry that was deleted.
    pub fields: Option<Vec<Bytes>>,
}
reply_array! { StreamEntry: id, fields }

/// The reply for one entry.
pub(super) fn entry_reply(id: EntryId, fields: Option<Vec<Bytes>>) -> Reply {
    Reply::of(StreamEntry { id: id.to_string().into(), fields })
}

/// The size and the limits of a stream. A limit of 0 is none.
#[derive(Debug, Default, PartialEq)]
pub struct StreamSummary {
    /// The number of its entries.
    pub entries: u64,
    /// Their size.
    pub bytes: u64,
    /// The id of the last entry that was added.
    pub last_id: EntryId,
    /// The most entries.
    pub max_length: u64,
    /// How long entries are kept.
    pub retention_ms: u64,
    /// The most bytes of entries.
    pub max_bytes: u64,
    /// Not 0 if only the last entry of each key is kept.
    pub compact: u64,
}
reply_array! {
    StreamSummary: entries, bytes, last_id, max_length, retention_ms, max_bytes, compact
}

impl StreamSummary {
    /// The values of [`STREAM_LIMITS`].
    pub fn limits(&self) -> [u64; STREAM_LIMITS.len()] {
        [self.max_length, self.retention_ms, self.max_bytes, self.compact]
    }
}

/// A consumer group of a stream.
#[derive(Debug, PartialEq)]
pub struct StreamGroup {
    /// Its name.
    pub name: Bytes,
    /// The number of its consumers.
    pub consumers: u64,
    /// The number of entries that were delivered and are not acknowledged.
    pub pending: u64,
    /// The id of the last entry that was delivered.
    pub last_id: EntryId,
    /// The number of entries that it has read.
    pub entries_read: u64,
    /// The number of entries that were not delivered; `None` if it is not known exactly.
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
