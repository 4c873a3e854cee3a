//! The record edits that a run adds to a write batch.

use bytes::{Bytes, BytesMut};

use crate::keys::{EngineKey, Record};
use flin_storage::engine::{Edit, IndexEntry, WriteBatch};
use flin_storage::ids::PartitionId;

/// The maximum size of the allocation that short edits share. The limit exists because the engine
/// may retain a long value, which keeps everything else in the same allocation alive.
const BLOCK_BYTES_MAX: usize = 32 << 10;

/// A builder for edits whose keys and values share allocations.
pub(super) struct RecordEdits<'o> {
    buffer: BytesMut,
    out: &'o mut WriteBatch,
}

impl<'o> RecordEdits<'o> {
    /// Creates a builder that expects about `bytes` of keys and values.
    pub fn new(bytes: usize, out: &'o mut WriteBatch) -> Self {
        RecordEdits { buffer: BytesMut::with_capacity(bytes.min(BLOCK_BYTES_MAX)), out }
    }

    /// Sets or removes the record of the user key `key`.
    pub fn record(
        &mut self,
        partition: PartitionId,
        key: &[u8],
        record: Option<&Record>,
        replaced: IndexEntry,
    ) {
        let key = self.key(partition, &EngineKey::Data(key));
        let value = record.map(|record| {
            record.write(&mut self.buffer);
            self.buffer.split().freeze()
        });
        self.out.edits.push(Edit::Record { key, value, replaced });
    }

    /// Adds or removes an index row, which has no value.
    pub fn index(&mut self, partition: PartitionId, key: &EngineKey<'_>, exists: bool) {
        let key = self.key(partition, key);
        self.out.edits.push(Edit::of(key, exists.then(Bytes::new)));
    }

    fn key(&mut self, partition: PartitionId, key: &EngineKey<'_>) -> Bytes {
        key.write(partition, &mut self.buffer);
        self.buffer.split().freeze()
    }
}
