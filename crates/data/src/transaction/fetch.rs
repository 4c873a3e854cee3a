//! How a coordinator asks a replica for the rows of a key.

use bytes::Bytes;

use crate::codec::wire;
use crate::keys::Record;
use crate::reply::{PairPage, Reply};
use flin_storage::ids::{LogIndex, Timestamp};
use flin_storage::merge::Direction;

/// Which rows of a key are wanted besides its record.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fetch {
    /// None.
    Record = 1,
    /// This element.
    Element(Bytes) = 2,
    /// A page of at most `limit` elements with `from <= element < to`, or without `to` up to the
    /// last one. `direction` says at which end the page begins.
    Range { from: Bytes, to: Option<Bytes>, direction: Direction, limit: u32 } = 3,
}

/// The reply to a [`Fetch`], all of one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rows {
    /// The last entry that the replica has applied.
    pub applied: LogIndex,
    pub(super) index_offset: u64,
    pub(super) time: Timestamp,
    pub(super) record: Option<Record>,
    /// The elements. If others may follow, `next` is the last of these.
    pub(super) page: PairPage,
    /// Only from a partition whose entries are all of feature level 3 from now on: the mark of the
    /// key if it is absent, else 0.
    pub(super) absent_mark: Option<u64>,
}

impl Rows {
    pub(super) fn into_reply(self) -> Reply {
        let parts = [
            Reply::of_count(self.applied.0),
            Reply::of_count(self.index_offset),
            Reply::of_count(self.time.0),
            Reply::of_value(self.record.as_ref().map(Record::encode)),
            Reply::Pairs(self.page),
        ];
        let mark = self.absent_mark.map(|mark| Reply::Int(mark.cast_signed()));
        Reply::Array(parts.into_iter().chain(mark).collect())
    }

    /// The rows in a reply; `None` if it has another form.
    pub fn from_reply(reply: Reply) -> Option<Rows> {
        let Reply::Array(mut parts) = reply else { return None };
        let mark = parts.pop_if(|last| matches!(last, Reply::Int(_)));
        let absent_mark = mark.and_then(|mark| mark.to_integer().ok()).map(i64::cast_unsigned);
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
        Some(Rows { applied, index_offset: offset.unsigned_abs(), time, record, page, absent_mark })
    }
}
