//! The standby and demotion state that is stored in a partition's record.

use bytes::Bytes;
use flin_storage::ids::ClusterId;

use crate::codec::wire;
use crate::refusal::Refusal;

/// A partition's role, which determines whether it serves clients or follows another cluster. The
/// role is persisted in the partition's record.
#[wire]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// The partition serves clients and has never had another role.
    #[default]
    Primary = 0,
    /// The partition preserves its data so that a standby can take over. `token` is unique to this
    /// demotion.
    Demoted { token: u64 } = 1,
    /// The partition follows another cluster.
    Standby(Box<Standby>) = 2,
    /// The partition serves clients again. A nonzero `token` identifies a demotion of the source,
    /// and means that this partition has all the data that the source had when it was demoted.
    Promoted { token: u64 } = 3,
    /// The partition was demoted with `token`, and has since allowed the standby `successor` to
    /// take over. Only an administrator can make it serve clients again. Requires feature level 5.
    Superseded { token: u64, successor: ClusterId } = 4,
}

/// The progress of a standby's partition.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Standby {
    /// The id of the backup that the standby started from.
    pub id: u64,
    /// The current phase, which determines the steps that the partition accepts.
    pub phase: StandbyPhase,
    /// The number of the last decided round. Only the first partition counts rounds.
    pub round: u64,
    /// The entries that are waiting to be applied.
    pub log: StagedLog,
    /// The source's partition record as of the last entry applied here. It is kept encoded so that
    /// records do not nest indefinitely.
    pub source: Bytes,
}

/// The phase of a standby's partition.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StandbyPhase {
    /// The partition is loading the rows of a snapshot.
    Loading = 0,
    /// The partition is receiving and applying the source's log.
    Following = 1,
    /// The partition is finishing the source's transactions.
    Promoting = 2,
    /// An entry produced a different result than it did in the source. The only way forward is to
    /// start over.
    Diverged = 3,
}

/// Byte offsets into a partition's staged log.
#[wire]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StagedLog {
    /// The offset of the first row.
    pub(crate) first_row: u64,
    /// The offset of the next entry to apply.
    pub(crate) applied: u64,
    /// The offset of the next byte to store.
    pub end: u64,
}

impl Role {
    /// Returns the error that client requests are rejected with, or `None` if the partition serves
    /// clients.
    pub fn refusal(&self) -> Option<Refusal> {
        match self {
            Role::Primary | Role::Promoted { .. } => None,
            Role::Demoted { .. } | Role::Superseded { .. } => Some(Refusal::Demoted),
            Role::Standby(_) => Some(Refusal::Standby),
        }
    }

    /// Returns the token of the demotion, if the partition is demoted or superseded.
    pub fn demotion_token(&self) -> Option<u64> {
        match self {
            Role::Demoted { token } | Role::Superseded { token, .. } => Some(*token),
            _ => None,
        }
    }

    /// Returns the standby that the partition has allowed to take over, if any.
    pub fn successor(&self) -> Option<ClusterId> {
        match self {
            Role::Superseded { successor, .. } => Some(*successor),
            _ => None,
        }
    }
}
