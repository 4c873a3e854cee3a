//! What the record of a partition has of a standby or a demotion.

use bytes::Bytes;

use crate::codec::wire;
use crate::refusal::Refusal;

/// Whether a partition serves clients, or follows another cluster. It is persisted in the
/// partition's record.
#[wire]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// It serves clients, and has never had another role.
    #[default]
    Primary = 0,
    /// It keeps its data for a standby to take over. No other demotion has the same `token`.
    Demoted { token: u64 } = 1,
    /// It follows another cluster.
    Standby(Box<Standby>) = 2,
    /// It serves clients again. With a `token` other than 0 it has all that its source had at that
    /// demotion.
    Promoted { token: u64 } = 3,
}

/// How far a partition of a standby is.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Standby {
    /// Identifies the backup that it has begun with.
    pub id: u64,
    /// Which steps it takes.
    pub phase: StandbyPhase,
    /// The number of the last round that was decided. Only the first partition counts them.
    pub round: u64,
    /// The entries that wait to be applied.
    pub log: StagedLog,
    /// The record that the partition had in the source after the last entry that is applied here.
    /// It stays encoded, so that records do not nest without end.
    pub source: Bytes,
}

/// The phases of a partition of a standby.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StandbyPhase {
    /// It takes the rows of a snapshot.
    Loading = 0,
    /// It takes the log.
    Following = 1,
    /// It ends the transactions of the source.
    Promoting = 2,
    /// An entry gave another result than in the source. It can only begin again.
    Diverged = 3,
}

/// Offsets in the staged log of a partition.
#[wire]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StagedLog {
    /// That of the first row.
    pub(super) first_row: u64,
    /// That of the next entry to apply.
    pub(super) applied: u64,
    /// That of the next byte to store.
    pub end: u64,
}

impl Role {
    /// Why clients are refused, if they are.
    pub fn refusal(&self) -> Option<Refusal> {
        match self {
            Role::Primary | Role::Promoted { .. } => None,
            Role::Demoted { .. } => Some(Refusal::Demoted),
            Role::Standby(_) => Some(Refusal::Standby),
        }
    }
}
