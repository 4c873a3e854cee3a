//! The results of reads on whole databases.

use bytes::Bytes;

use crate::keys::Kind;
use crate::reply::{Reply, UnexpectedReply};
use crate::reply_form::{ReplyForm, reply_array};

/// A page of keys and folders.
#[derive(Debug, PartialEq)]
pub struct BrowsePage {
    /// The start of the next page, or `None` if this is the last page.
    pub next: Option<Bytes>,
    /// The keys and folders, in ascending order.
    pub rows: Vec<BrowseRow>,
}
reply_array! { BrowsePage: next, rows }

/// A key or a folder.
#[derive(Debug, PartialEq)]
pub struct BrowseRow {
    /// The name, without the database prefix.
    pub name: Bytes,
    /// The key's data type, or `None` for a folder.
    pub kind: Option<Kind>,
    /// The key's expiry time, or 0 if it never expires.
    pub expires_ms: u64,
    /// The size of the key's value.
    pub bytes: u64,
    /// The value of a string, if the read requested values.
    pub value: Option<Bytes>,
}
reply_array! { BrowseRow: name, kind, expires_ms, bytes, value }

impl ReplyForm for Option<Kind> {
    fn into_reply(self) -> Reply {
        Reply::Type(self)
    }

    fn from_reply(reply: Reply) -> Result<Self, UnexpectedReply> {
        if let Reply::Type(kind) = reply { Ok(kind) } else { Err(reply.unexpected()) }
    }
}
