//! The steps of a restore in one partition.

use crate::codec::wire;
use crate::reply::Reply;
use crate::restore::row::Row;
use crate::standby::StandbyWrite;

/// A step of a restore. Each may be repeated, and returns the [`RestoreStatus`] after it.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestoreWrite {
    /// Changes nothing.
    Inquire = 1,
    /// The same for a backup that may have rows of format 3, so that a cluster below that level
    /// refuses it at once.
    InquireFormat3 = 5,
    /// The same for format 4.
    InquireFormat4 = 6,
    /// Takes a partition that has no keys of clients, or only those of an unfinished restore.
    /// `index_offset` is at least the greatest index that an id or a version in the rows was made
    /// of.
    Begin { index_offset: u64 } = 2,
    /// Stores records and elements, if this restore is running.
    Rows(Vec<Row>) = 3,
    /// Opens the partition for the writes of clients, if this restore is running.
    Finish = 4,
    /// A restore that does not end before a promotion. Its steps have their own status.
    Standby(StandbyWrite) = 7,
}

/// A partition, as one restore sees it. The numbers are sent over the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreStatus {
    /// The restore can begin.
    Free = 0,
    /// It has other keys.
    Occupied = 1,
    /// The restore is running.
    Running = 2,
    /// The restore has finished, and the partition has keys.
    Finished = 3,
    /// The restore has finished, and the partition has no keys.
    FinishedEmpty = 4,
}

impl RestoreStatus {
    /// The status in a reply; `None` if it has another form.
    pub fn from_reply(reply: &Reply) -> Option<RestoreStatus> {
        let all = [Self::Free, Self::Occupied, Self::Running, Self::Finished, Self::FinishedEmpty];
        all.into_iter().find(|status| status.into_reply() == *reply)
    }

    pub(super) fn into_reply(self) -> Reply {
        Reply::Int(self as i64)
    }
}

impl RestoreWrite {
    /// Whether a disk that is nearly full refuses it.
    pub(crate) fn grows(&self) -> bool {
        match self {
            RestoreWrite::Rows(rows) => !rows.is_empty(),
            RestoreWrite::Standby(write) => write.grows(),
            _ => false,
        }
    }
}
