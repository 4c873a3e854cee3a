//! Emulates the hash index. An embedded database does not store that index, because it has no
//! `SCAN` command and its records are small.

use bytes::Bytes;
use flin_data::keys::indexes;
use flin_storage::engine::{Reader, Result, Visit};

/// A reader that answers the state machine's hash index lookups by reading the records.
pub(crate) struct WithHashRows<'a>(pub &'a dyn Reader);

impl Reader for WithHashRows<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        match indexes::record_key_of(key) {
            Some(record_key) => Ok(indexes::value_at(key, self.0.get(&record_key)?.as_deref())),
            None => self.0.get(key),
        }
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.0.scan(from, to, visit)
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.0.scan_back(from, to, visit)
    }
}
