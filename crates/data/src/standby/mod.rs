//! The state and the steps of a standby's partition, which applies the archived log of the
//! corresponding partition in another cluster, the source (docs/internals/backup-design.md).
//! [`apply`](crate::apply) executes the steps.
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
//!    +--> Demoted -----+
//!            |         |
//!       Supersede      |
//!            v         |
//!        Superseded ---+
//! ```
//!
//! A promoted partition can be demoted too. `Resume` leads from `Demoted` to `Promoted`, and only
//! `ForceResume` does the same for `Superseded`.
//!
//! The invariant is that **only a standby's own steps change its rows, and each step ends its
//! run.** As a result, nested entries see the same state on every replica that they saw in the
//! source.

mod entry;
mod operation;
mod role;

pub use entry::{ArchivedEntry, UnreadableEntry};
pub use operation::{StandbyStatus, StandbyWrite};
pub use role::{Role, StagedLog, Standby, StandbyPhase};
