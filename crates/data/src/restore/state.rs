//! What a partition keeps of its last restore. It is persisted in the partition's record.

use crate::codec::wire;

/// The last restore into a partition.
#[wire]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RestoreState {
    /// Identifies the restored data; 0 if there was no restore, or the partition was emptied since.
    pub id: u64,
    /// Whether it has begun and not finished.
    pub is_running: bool,
    /// Added to the log index where ids and versions are made of it, so that they are greater than all restored ones.
    pub index_offset: u64,
}
