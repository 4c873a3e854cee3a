//! The edits of records and their indexes that a run adds to a write batch.

use bytes::{Bytes, BytesMut};

use crate::keys::{EngineKey, Record};
use flin_storage::engine::{Edit, WriteBatch};
use flin_storage::ids::PartitionId;

/// Adds edits whose keys and values share one allocation.
pub(super) struct RecordEdits<'o> {
    partition: PartitionId,
    buffer: BytesMut,
    out: &'o mut WriteBatch,
}

impl<'o> RecordEdits<'o> {
    /// Reserves `bytes` for keys and values.
    pub fn new(partition: PartitionId, bytes: usize, out: &'o mut WriteBatch) -> Self {
        RecordEdits { partition, buffer: BytesMut::with_capacity(bytes), out }
    }

    /// Puts a record, or an empty value for an index entry.
    pub fn put(&mut self, key: &EngineKey<'_>, record: Option<&Record>) {
        let key = self.key(key);
        let value = record.map(|record| {
            record.write(&mut self.buffer);
            self.buffer.split().freeze()
        });
        self.out.edits.push(Edit::Put { key, value: value.unwrap_or_default() });
    }

    pub fn delete(&mut self, key: &EngineKey<'_>) {
        let key = self.key(key);
        self.out.edits.push(Edit::Delete { key });
    }

    fn key(&mut self, key: &EngineKey<'_>) -> Bytes {
        key.write(self.partition, &mut self.buffer);
        self.buffer.split().freeze()
    }
}
