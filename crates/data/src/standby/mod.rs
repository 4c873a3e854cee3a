//! A partition of a standby, which applies the archived log of the same partition of another
//! cluster (ADR 69).
//!
//! The entries of the source are nested in the partition's own. While one is applied, the record
//! that the partition has in the source takes the place of its own, so that indexes, time, locks
//! and ids are those of the source. The rows are shared.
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
//! The invariant: **only its own steps change the rows of a standby, and each of them ends its
//! run.** So the nested entries find what they found in the source, on every replica.

pub(crate) mod apply;
mod entry;
mod operation;
mod replay;
mod role;
mod staged;

pub use entry::{ArchivedEntry, UnreadableEntry};
pub use operation::{StandbyStatus, StandbyWrite};
pub use replay::finishing_writes;
pub use role::{Role, StagedLog, Standby, StandbyPhase};
pub use staged::append_staged_entry;
