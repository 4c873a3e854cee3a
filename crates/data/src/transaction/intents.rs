//! Write intents, which store a prepared transaction's changes until its outcome is known.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::codec::{self, Decoder};
use crate::keys::{EngineKey, unreadable_record};
use crate::transaction::change::KeyChange;
use crate::transaction::table::TransactionId;
use flin_storage::engine::{Edit, Reader, Result, WriteBatch};
use flin_storage::ids::PartitionId;

/// The maximum size of one row, which ensures that every row fits in a snapshot frame.
const ROW_BYTES_MAX: usize = 1 << 20;

/// A partition's intents while a run of entries is being applied.
pub(crate) struct Intents {
    partition: PartitionId,
    /// The rows that the run has written (`Some`) or removed (`None`).
    changed: BTreeMap<Bytes, Option<Bytes>>,
}

impl Intents {
    pub fn new(partition: PartitionId) -> Self {
        Intents { partition, changed: BTreeMap::new() }
    }

    /// Stores a transaction's changes, and returns the number of rows used.
    pub fn store(&mut self, id: TransactionId, changes: &Vec<KeyChange>) -> u32 {
        if changes.is_empty() {
            return 0;
        }
        let bytes = codec::encode(changes);
        let mut rows = 0;
        for row in bytes.chunks(ROW_BYTES_MAX) {
            self.changed.insert(self.key(id, rows), Some(bytes.slice_ref(row)));
            rows += 1;
        }
        rows
    }

    /// Removes a transaction's stored changes and returns them.
    pub fn remove(
        &mut self,
        reader: &dyn Reader,
        id: TransactionId,
        rows: u32,
    ) -> Result<Vec<KeyChange>> {
        if rows == 0 {
            return Ok(Vec::new());
        }

        let mut bytes = Vec::new();
        for row in 0..rows {
            let key = self.key(id, row);
            let value = match self.changed.insert(key.clone(), None) {
                Some(value) => value,
                None => reader.get(&key)?,
            };
            bytes.extend_from_slice(&value.ok_or_else(|| unreadable_record(self.partition))?);
        }

        Decoder::new(bytes.into()).take().map_err(|_| unreadable_record(self.partition))
    }

    /// Adds the edits that bring the engine up to date.
    pub fn finish(&mut self, out: &mut WriteBatch) {
        let changed = std::mem::take(&mut self.changed);
        out.edits.extend(changed.into_iter().map(|(key, value)| Edit::of(key, value)));
    }

    fn key(&self, id: TransactionId, row: u32) -> Bytes {
        EngineKey::Intent(&codec::encode(&(id, row))).to_bytes(self.partition)
    }
}
