//! Makes the changes that a transaction has computed.

use std::mem;

use bytes::Bytes;

use crate::apply::write_buffer::PartitionBuffer;
use crate::transaction::change::KeyChange;
use flin_storage::engine::Result;
use flin_storage::ids::Timestamp;

impl PartitionBuffer<'_> {
    /// Changes a key that is as the transaction has read it.
    pub fn install(&mut self, change: KeyChange, now: Timestamp) -> Result<()> {
        let bytes = change.size_bytes();
        let KeyChange { key, record, clears, elements } = change;
        // The key may have expired since, but the transaction comes before that.
        let mut entry = self.entry(&key, Timestamp(0))?;
        let Some(record) = record.filter(|record| !record.is_due(now)) else {
            if entry.remove().is_none() {
                // The transaction has created the key and removed it again.
                self.ledger.note_removal(&key, None);
            }
            return Ok(());
        };
        let header = record.header();
        let had_elements =
            entry.set(record).is_some_and(|old| old.kind == header.kind && old.extent().count > 0);
        if !header.has_elements() {
            return Ok(());
        }
        entry.add_memory_bytes(bytes);
        if clears {
            entry.key.element_changes.clear();
        }
        if clears || !had_elements {
            entry.begin_elements();
        }
        let changes = &mut entry.key.element_changes;
        elements.into_iter().for_each(|(element, value)| _ = changes.set(element, value));
        if let Some(collection) = self.collection(&key, header.kind, now)? {
            collection.touch();
        }
        Ok(())
    }

    /// Removes `from`, and gives its elements to `to` without touching them. The record of `to` has
    /// to describe them already.
    pub fn move_elements(&mut self, from: &Bytes, to: &Bytes, now: Timestamp) -> Result<()> {
        // The keys exchange their elements, and those of the target are removed with the source.
        let moved = mem::take(&mut self.entry(from, now)?.key.element_changes).detached(from);
        let target = self.entry(to, now)?.key;
        let mut replaced = mem::replace(&mut target.element_changes, moved).detached(to);
        replaced.clear();
        let mut source = self.entry(from, now)?;
        source.remove();
        source.key.element_changes = replaced;
        Ok(())
    }
}
