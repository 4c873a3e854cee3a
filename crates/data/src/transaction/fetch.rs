//! The request and reply with which a coordinator fetches a key's rows from a replica.

use bytes::Bytes;

use crate::codec::wire;
use crate::keys::Record;
use crate::reply::{PairPage, Reply};
use flin_storage::ids::{LogIndex, Timestamp};
use flin_storage::merge::Direction;

/// The rows to fetch in addition to a key's record.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fetch {
    /// No additional rows.
    Record = 1,
    /// A single element.
    Element(Bytes) = 2,
    /// A page of up to `limit` elements with `from <= element < to`. Without `to`, the range
    /// extends through the last element. `direction` determines which end of the range the page
    /// starts from.
    Range { from: Bytes, to: Option<Bytes>, direction: Direction, limit: u32 } = 3,
    /// Like `Record`, but a long string or document is returned without its value. Needs feature
    /// level 6.
    Header = 4,
}

/// The reply to a [`Fetch`]. All fields are read at the same point in time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rows {
    /// The index of the last entry that the replica has applied.
    pub applied: LogIndex,
    pub(super) index_offset: u64,
    pub(super) time: Timestamp,
    pub(super) record: Option<Record>,
    /// The fetched elements. If more may follow, `next` is the last element in this page.
    pub(super) page: PairPage,
    /// The key's version if it cannot be computed from `record`, because the key is absent or its
    /// value is omitted, and 0 otherwise. This is only set by a partition whose future entries will
    /// all be at feature level 3 or higher.
    pub(super) mark: Option<u64>,
}

impl Rows {
    pub(super) fn into_reply(self) -> Reply {
        let parts = [
            Reply::from_count(self.applied.0),
            Reply::from_count(self.index_offset),
            Reply::from_count(self.time.0),
            Reply::from_value(self.record.as_ref().map(Record::encode)),
            Reply::Pairs(self.page),
        ];
        let mark = self.mark.map(|mark| Reply::Int(mark.cast_signed()));
        Reply::Array(parts.into_iter().chain(mark).collect())
    }

    /// Parses the rows from a reply. Returns `None` if the reply has a different format.
    pub fn from_reply(reply: Reply) -> Option<Rows> {
        let Reply::Array(mut parts) = reply else { return None };
        let mark = parts.pop_if(|last| matches!(last, Reply::Int(_)));
        let mark = mark.and_then(|mark| mark.to_integer().ok()).map(i64::cast_unsigned);
        let [Reply::Int(applied), Reply::Int(offset), Reply::Int(time), record, Reply::Pairs(page)] =
            Reply::Array(parts).into_parts().ok()?
        else {
            return None;
        };

        let record = match record {
            Reply::Bytes(record) => Some(Record::parse(&record)?),
            _ => None,
        };
        let applied = LogIndex(applied.unsigned_abs());
        let time = Timestamp(time.unsigned_abs());
        Some(Rows { applied, index_offset: offset.unsigned_abs(), time, record, page, mark })
    }
}
