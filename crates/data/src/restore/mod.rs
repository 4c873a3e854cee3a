//! The rows that a backup takes from a partition, and how a restore puts them into another (ADR-0042).
//!
//! Between [`RestoreWrite::Begin`] and [`RestoreWrite::Finish`] a partition refuses the writes of clients, so all that it holds
//! belongs to the restore. The elements of a collection come before its record: no reader sees a part of a key.

pub(crate) mod apply;
pub(crate) mod operation;
mod row;
pub(crate) mod state;

pub use operation::{RestoreStatus, RestoreWrite};
pub use row::{Row, read_pages};
pub use state::RestoreState;
