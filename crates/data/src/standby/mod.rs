//! A partition of a standby, which applies the archived log of the same partition of another cluster (ADR 69).
//!
//! The entries of the source are nested in the partition's own. While one is applied, the record that the partition has in the source
//! takes the place of its own, so that indexes, time, locks and ids are those of the source. The rows are shared.
//!
//! ```text
//!            Begin            Start              Resolve              Open
//! Primary ---------> Loading -------> Following ---------> Promoting ------> Promoted
//!    |                 ^  Load          |  Stage, Decide, Apply                 |
//!    |                 +----- Begin ----+                                       |
//!    |                 |                                                        |
//!    +--> Demoted -----+       Demoted is also reached from Promoted, and Resume leads back there
//! ```
//!
//! The invariant: **only its own steps change the rows of a standby, and each of them ends its run.** So the nested entries find
//! what they found in the source, on every replica.

pub(crate) mod apply;
mod entry;
mod operation;
mod replay;
mod staged;

use bytes::Bytes;

use crate::codec::{Malformed, wire};
use crate::keys::PartitionState;
use crate::refusal::Refusal;
pub use entry::{ArchivedEntry, UnreadableEntry};
pub use operation::{StandbyStatus, StandbyWrite};
pub use staged::{StagedLog, append_staged_entry};

/// Whether a partition serves clients, or follows another cluster. It is persisted in the partition's record.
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
    /// It serves clients again. With a `token` other than 0 it has all that its source had at that demotion.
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
    /// See [`Standby::source`]. It stays encoded, so that records do not nest without end.
    source: Bytes,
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

impl Standby {
    /// The record that the partition had in the source after the last entry that is applied here.
    ///
    /// # Errors
    /// [`Malformed`] if the record of the standby is damaged.
    pub fn source(&self) -> Result<PartitionState, Malformed> {
        PartitionState::decode(self.source.clone())
    }
}
