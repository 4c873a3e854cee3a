//! What a partition keeps of its last restore. It is persisted in the partition's record.

use crate::codec::{Decoder, Malformed, put_varint};

/// The last restore into a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RestoreState {
    /// Identifies the restored data; 0 if there was no restore, or the partition was emptied since.
    pub id: u64,
    /// Whether it has begun and not finished.
    pub is_running: bool,
    /// Added to the log index where ids and versions are made of it, so that they are greater than all restored ones.
    pub index_offset: u64,
}

impl RestoreState {
    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        put_varint(out, self.id);
        out.push(u8::from(self.is_running));
        put_varint(out, self.index_offset);
    }

    pub(crate) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        Ok(RestoreState {
            id: input.varint()?,
            is_running: input.flag()?,
            index_offset: input.varint()?,
        })
    }
}
