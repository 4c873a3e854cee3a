//! Reads without a snapshot, which are cheaper but must not combine a record with other rows.

use std::cell::Cell;

use bytes::Bytes;
use flin_data::keys::is_user_record;
use flin_storage::engine::{EngineError, Reader, Result, Visit};

/// Refuses all rows but the records of keys. A string has others if it was restored from a cluster that kept it in chunks.
pub(crate) struct RecordsOnly<'a> {
    engine: &'a dyn Reader,
    was_refused: Cell<bool>,
}

impl<'a> RecordsOnly<'a> {
    pub fn new(engine: &'a dyn Reader) -> Self {
        RecordsOnly { engine, was_refused: Cell::new(false) }
    }

    /// Whether the read has to be repeated on a snapshot.
    pub fn was_refused(&self) -> bool {
        self.was_refused.get()
    }

    fn engine_for(&self, key: &[u8]) -> Result<&dyn Reader> {
        if is_user_record(key) {
            return Ok(self.engine);
        }
        self.was_refused.set(true);
        Err(EngineError::new("read without a snapshot", "the key has several rows"))
    }
}

impl Reader for RecordsOnly<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.engine_for(key)?.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.engine_for(from)?.scan(from, to, visit)
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.engine_for(from)?.scan_back(from, to, visit)
    }
}
