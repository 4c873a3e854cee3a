//! Defines the rows that a backup reads from a partition, and how a restore writes them to another
//! partition (docs/internals/backup-design.md).
//!
//! Between [`RestoreWrite::Begin`] and [`RestoreWrite::Finish`], a partition rejects clients, so
//! all of its data belongs to the restore, and no read mistakes a key that has yet to arrive for a
//! missing one.

pub(crate) mod apply;
pub(crate) mod operation;
mod row;

pub use operation::{RestoreStatus, RestoreWrite};
pub use row::{Row, read_pages};

use crate::codec::wire;

/// The state of the most recent restore into a partition. It is persisted in the partition's
/// record.
#[wire]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RestoreState {
    /// The id of the restored data, or 0 if there has been no restore or the partition has since
    /// been flushed.
    pub id: u64,
    /// Whether the restore has started but not finished.
    pub is_running: bool,
    /// The offset that is added to the log index when deriving ids and versions from it, so that
    /// new ids and versions are greater than all restored ones.
    pub index_offset: u64,
}
