//! Implements a standby's partition, which applies the archived log of the corresponding partition
//! in another cluster, the source (docs/internals/backup-design.md).
//!
//! The source's log entries are nested inside the partition's own entries. While a nested entry is
//! applied, the source's partition record temporarily replaces the standby's own record, so the
//! entry sees the source's indexes, time, locks and ids. Both records share the same rows.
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
//! The invariant is that **only a standby's own steps change its rows, and each step ends its
//! run.** As a result, nested entries see the same state on every replica that they saw in the
//! source.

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
