//! The rows that a backup takes from a partition, and how a restore puts them into another
//! (ADR-0042).
//!
//! Between [`RestoreWrite::Begin`] and [`RestoreWrite::Finish`] a partition refuses the writes of
//! clients, so all that it holds belongs to the restore. The elements of a collection come before
//! its record: no reader sees a part of a key.

pub(crate) mod apply;
pub(crate) mod operation;
mod row;

pub use operation::{RestoreStatus, RestoreWrite};
pub use row::{Row, read_pages};

use crate::codec::wire;

/// The last restore into a partition. It is persisted in the partition's record.
#[wire]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RestoreState {
    /// Identifies the restored data; 0 if there was no restore, or the partition was emptied since.
    pub id: u64,
    /// Whether it has begun and not finished.
    pub is_running: bool,
    /// Added to the log index where ids and versions are made of it, so that they are greater than
    /// all restored ones.
    pub index_offset: u64,
}
