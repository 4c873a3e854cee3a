//! The steps of a restore in one partition.

use crate::codec::wire;
use crate::reply::Reply;
use crate::restore::row::Row;
use crate::standby::StandbyWrite;

/// A step of a restore. Every step is safe to retry and returns the resulting [`RestoreStatus`].
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestoreWrite {
    /// Queries the status without changing anything.
    Inquire = 1,
    /// Like `Inquire`, but for a backup that may contain format 3 rows. A cluster below that
    /// feature level rejects it immediately.
    InquireFormat3 = 5,
    /// Like `InquireFormat3`, but for format 4.
    InquireFormat4 = 6,
    /// Like `InquireFormat3`, but for format 5.
    InquireFormat5 = 8,
    /// Like `InquireFormat3`, but for format 6.
    InquireFormat6 = 9,
    /// Claims a partition that contains no client keys, or only the keys of an unfinished restore.
    /// `index_offset` is at least the highest log index from which any id or version in the rows
    /// was derived.
    Begin { index_offset: u64 } = 2,
    /// Stores records and elements, if this restore is running.
    Rows(Vec<Row>) = 3,
    /// Opens the partition for clients, if this restore is running.
    Finish = 4,
    /// A step of a standby, which is a restore that continues until promotion. Standby steps have
    /// their own status type.
    Standby(StandbyWrite) = 7,
}

/// The status of a partition from the perspective of one restore. The discriminants are sent over
/// the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreStatus {
    /// The restore can begin.
    Free = 0,
    /// The partition contains keys that do not belong to this restore.
    Occupied = 1,
    /// The restore is running.
    Running = 2,
    /// The restore has finished, and the partition has keys.
    Finished = 3,
    /// The restore has finished, and the partition has no keys.
    FinishedEmpty = 4,
}

impl RestoreStatus {
    /// Parses the status from a reply. Returns `None` if the reply is not a status.
    pub fn from_reply(reply: &Reply) -> Option<RestoreStatus> {
        let all = [Self::Free, Self::Occupied, Self::Running, Self::Finished, Self::FinishedEmpty];
        all.into_iter().find(|status| status.into_reply() == *reply)
    }

    pub(super) fn into_reply(self) -> Reply {
        Reply::Int(self as i64)
    }
}

impl RestoreWrite {
    /// Returns whether this step is rejected when a disk is nearly full.
    pub(crate) fn grows(&self) -> bool {
        match self {
            RestoreWrite::Rows(rows) => !rows.is_empty(),
            RestoreWrite::Standby(write) => write.grows(),
            _ => false,
        }
    }
}
