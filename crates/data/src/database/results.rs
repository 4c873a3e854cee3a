//! The results of reads of whole databases.

use bytes::Bytes;

use crate::keys::Kind;
use crate::reply::{Reply, UnexpectedReply};
use crate::reply_form::{ReplyForm, reply_array};

/// A page of keys and folders.
#[derive(Debug, PartialEq)]
pub struct BrowsePage {
    /// Where the next page begins; `None`: this was the last page.
    pub next: Option<Bytes>,
    /// The keys and folders, in ascending order.
    pub rows: Vec<BrowseRow>,
}
reply_array! { BrowsePage: next, rows }

/// A key or a folder.
#[derive(Debug, PartialEq)]
pub struct BrowseRow {
    /// Its name, without the prefix of the database.
    pub name: Bytes,
    /// The data type of a key; `None` for a folder.
    pub kind: Option<Kind>,
    /// When the key expires; 0: never.
    pub expires_ms: u64,
    /// The size of its value.
    pub bytes: u64,
    /// The value of a string, if the read has asked for values.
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
