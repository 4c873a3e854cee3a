//! The steps of a standby in one partition.

use bytes::Bytes;
use flin_storage::ids::{ClusterId, FeatureLevel};

use crate::codec::{self, wire};
use crate::reply::Reply;
use crate::restore::Row;
use crate::standby::Role;
use crate::transaction::TransactionId;

/// A step of a standby. Steps require feature level 4. Each step may be retried or delayed, and
/// returns the resulting [`StandbyStatus`]. The steps from `Load` through `Open` only take effect
/// if the standby's id matches the id in their
/// [`Write::Restore`](crate::operation::Write::Restore).
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StandbyWrite {
    /// Queries the status without changing anything.
    Inquire = 1,
    /// Clears the partition and starts loading. `replaces` must be the id of the current standby,
    /// the token of the current demotion, or 0 for a primary without keys.
    Begin { replaces: u64 } = 2,
    /// Stores rows of the snapshot.
    Load(Vec<Row>) = 3,
    /// Finishes loading the snapshot. The value is the partition record that the snapshot starts
    /// with.
    Start(Bytes) = 4,
    /// Stores a piece of the [log](super::StagedLog).
    Stage { offset: u64, bytes: Bytes } = 5,
    /// Stores the cursor for the next `round`, once all partitions have their entries for that
    /// round.
    Decide { round: u64, cursor: Bytes } = 6,
    /// Applies a batch of staged entries, stopping at or before the source's log index `until`.
    Apply { until: u64 } = 7,
    /// Prevents any further rounds after `round`.
    Close { round: u64 } = 8,
    /// Makes progress on finishing all of the source's transactions. Transactions that are not
    /// listed in `committed` are aborted.
    Resolve { committed: Vec<TransactionId> } = 9,
    /// Opens the partition for clients. See
    /// [`RestoreState::index_offset`](crate::restore::RestoreState::index_offset).
    Open { index_offset: u64 } = 10,
    /// Closes a partition that is serving clients. Transactions that are already prepared continue.
    Demote = 11,
    /// Reverses a demotion, unless the partition has been superseded.
    Resume = 12,
    /// Allows `successor` to take over, if the partition is still demoted with `token` and has no
    /// successor yet. Requires feature level 5.
    Supersede { token: u64, successor: ClusterId } = 13,
    /// Reverses a demotion even if the partition has been superseded. Requires feature level 5.
    ForceResume = 14,
}

/// The status of a partition after a standby step.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StandbyStatus {
    /// The partition's role.
    pub role: Role,
    /// Whether the partition has no client keys and no running restore.
    pub is_empty: bool,
    /// The cursor of the last round, which is only set in replies to `Inquire` and `Decide`. The
    /// cursor is retained after a promotion.
    pub cursor: Option<Bytes>,
}

impl StandbyStatus {
    /// Parses the status from a reply. Returns `None` if the reply is not a status.
    pub fn from_reply(reply: Reply) -> Option<StandbyStatus> {
        let Reply::Bytes(bytes) = reply else { return None };
        codec::decode(bytes).ok()
    }

    pub(crate) fn into_reply(self) -> Reply {
        Reply::Bytes(codec::encode(&self))
    }
}

impl StandbyWrite {
    /// Returns the feature level that introduced this step.
    pub fn feature_level(&self) -> FeatureLevel {
        match self {
            StandbyWrite::Supersede { .. } | StandbyWrite::ForceResume => FeatureLevel::FIFTH,
            _ => FeatureLevel::FOURTH,
        }
    }

    /// Returns whether this step is rejected when a disk is nearly full. A promotion does not need
    /// any such step.
    pub(crate) fn grows(&self) -> bool {
        matches!(self, StandbyWrite::Load(_) | StandbyWrite::Stage { .. })
    }
}
