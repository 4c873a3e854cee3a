//! The lookups that an optimistic transaction performs in its write buffer.

use flin_storage::ids::PartitionId;

use super::{Name, WriteBuffer};

impl WriteBuffer {
    /// Returns whether the buffer contains `key`. This is only valid for an optimistic transaction,
    /// which never flushes a partition.
    pub fn contains(&self, partition: PartitionId, key: &[u8]) -> bool {
        self.keys.contains_key(&Name { partition, generation: 0, key })
    }

    /// Returns whether an optimistic transaction has changed the record of `key`.
    pub fn has_changed(&self, partition: PartitionId, key: &[u8]) -> bool {
        let buffered = self.keys.get(&Name { partition, generation: 0, key });
        buffered.is_some_and(|buffered| buffered.changed)
    }
}
