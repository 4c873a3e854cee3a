//! Installs the changes that a transaction has computed.

use std::mem;

use bytes::Bytes;

use crate::apply::write_buffer::PartitionBuffer;
use crate::collection::Stored as _;
use crate::keys::{Kind, Record};
use crate::stream::layout::StreamState;
use crate::transaction::change::KeyChange;
use flin_storage::engine::Result;
use flin_storage::ids::{FeatureLevel, Timestamp};

impl PartitionBuffer<'_> {
    /// Applies a change to a key that is still in the state in which the transaction read it.
    pub fn install(&mut self, change: KeyChange, now: Timestamp) -> Result<()> {
        let bytes = change.size_bytes();
        let KeyChange { key, record, clears, elements } = change;

        // The key may have expired since it was read, but the transaction is ordered before that
        // expiry.
        let mut entry = self.entry(&key, Timestamp(0))?;
        let Some(record) = record.filter(|record| !record.is_due(now)) else {
            if entry.remove().is_none() {
                // The transaction created the key and then removed it again.
                self.ledger.note_removal(&key, None);
            }
            return Ok(());
        };

        if entry.ledger.level >= FeatureLevel::SIXTH
            && entry.record().is_some_and(|old| old.is_due(now))
        {
            // A client may have watched the key as expired, and expects that removal in the log.
            entry.ledger.note_removal(&key, None);
        }
        if clears && entry.record().is_some_and(|old| is_another_stream(old, &record)) {
            entry.note_deleted_stream();
        }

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

    /// Removes `from` and transfers its elements to `to` without rewriting them. The record of `to`
    /// must already describe those elements.
    pub fn move_elements(&mut self, from: &Bytes, to: &Bytes, now: Timestamp) -> Result<()> {
        // Swap the elements of the two keys, so that the target's old elements are removed along
        // with the source.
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

/// Returns whether the stream `new`, which keeps no element of the stream `old`, has replaced it.
/// The alternative is that the transaction has trimmed `old` completely and then added entries, in
/// which case `new` counts all entries of `old` as removed.
fn is_another_stream(old: &Record, new: &Record) -> bool {
    let (Some(old), Some(new)) = (stream_state(old), stream_state(new)) else { return false };
    new.last < old.last || new.added.saturating_sub(new.entries) < old.added
}

fn stream_state(record: &Record) -> Option<StreamState> {
    if record.kind != Kind::Stream {
        return None;
    }
    StreamState::decode(record.metadata()?).ok()
}
