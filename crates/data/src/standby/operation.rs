//! The steps of a standby in one partition.

use bytes::Bytes;

use crate::codec::{self, wire};
use crate::reply::Reply;
use crate::restore::Row;
use crate::standby::Role;
use crate::transaction::TransactionId;

/// A step of a standby, of feature level 4. Each may be repeated or delayed, and returns the
/// [`StandbyStatus`] after it. From `Load` to `Open` they count only in a standby with the id of
/// their [`Write::Restore`](crate::operation::Write::Restore).
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StandbyWrite {
    /// Changes nothing.
    Inquire = 1,
    /// Empties the partition, if it `replaces` the id of this standby or the token of this
    /// demotion; 0 for a primary without keys.
    Begin { replaces: u64 } = 2,
    /// Stores rows of the snapshot.
    Load(Vec<Row>) = 3,
    /// Ends the snapshot, which begins with this record.
    Start(Bytes) = 4,
    /// Stores a piece of the [log](super::StagedLog).
    Stage { offset: u64, bytes: Bytes } = 5,
    /// Stores the cursor of the next `round`, for which all partitions have their entries.
    Decide { round: u64, cursor: Bytes } = 6,
    /// Applies some of the staged entries up to this index of the source.
    Apply { until: u64 } = 7,
    /// Allows no round after this one.
    Close { round: u64 } = 8,
    /// Takes a step towards the end of all transactions of the source. Others than these are
    /// aborted.
    Resolve { committed: Vec<TransactionId> } = 9,
    /// Opens the partition for clients. See
    /// [`RestoreState::index_offset`](crate::restore::RestoreState::index_offset).
    Open { index_offset: u64 } = 10,
    /// Closes a partition that serves clients. Its transactions that are prepared go on.
    Demote = 11,
    /// Undoes that.
    Resume = 12,
}

/// A partition after a step.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StandbyStatus {
    /// Its role.
    pub role: Role,
    /// Whether it has no keys of clients, and no restore is running.
    pub is_empty: bool,
    /// That of the last round, after `Inquire` and `Decide`. It stays after a promotion.
    pub cursor: Option<Bytes>,
}

impl StandbyStatus {
    /// The status in a reply; `None` if it has another form.
    pub fn from_reply(reply: Reply) -> Option<StandbyStatus> {
        let Reply::Bytes(bytes) = reply else { return None };
        codec::decode(bytes).ok()
    }

    pub(super) fn into_reply(self) -> Reply {
        Reply::Bytes(codec::encode(&self))
    }
}

impl StandbyWrite {
    /// Whether a disk that is nearly full refuses it. A promotion needs no such step.
    pub(crate) fn grows(&self) -> bool {
        matches!(self, StandbyWrite::Load(_) | StandbyWrite::Stage { .. })
    }
}
