//! The staged log, which contains the source's entries that a standby has stored but not applied
//! yet.
//!
//! The entries since the snapshot form a single byte sequence in which each entry is prefixed with
//! its length. The sequence is stored in pieces, as rows keyed by offset, so an entry may be longer
//! than a row or a request.

use bytes::{BufMut, Bytes};
use flin_storage::engine::{Edit, Result};
use flin_storage::ids::PartitionId;

use crate::apply::context::ApplyContext;
use crate::keys::{EngineKey, Space, space_range, unreadable_record};
use crate::standby::StagedLog;

const LENGTH_BYTES: usize = size_of::<u32>();

/// The first rows of a staged log.
pub(super) struct Window {
    /// The rows' bytes, starting at the next entry.
    rest: Bytes,
    /// The end offset of each row.
    ends: Vec<u64>,
}

/// Appends an archived `entry` to a piece of a staged log.
pub fn append_staged_entry(log: &mut Vec<u8>, entry: &[u8]) {
    log.put_u32(entry.len() as u32);
    log.extend_from_slice(entry);
}

impl StagedLog {
    /// Stores the part of `bytes` that the log does not have yet, given that they start at
    /// `offset`. Does nothing if that would leave a gap.
    pub(super) fn append(&mut self, context: &mut ApplyContext<'_>, offset: u64, bytes: &Bytes) {
        let known = self.end.checked_sub(offset).filter(|known| *known < bytes.len() as u64);
        let Some(value) = known.map(|known| bytes.slice(known as usize..)) else { return };
        let key = row_key(context.partition, self.end);
        self.end += value.len() as u64;
        context.buffer.add_edit(Edit::Put { key, value });
    }

    /// Reads the minimum number of rows that contain the entire next entry.
    pub(super) fn window(&self, context: &ApplyContext<'_>) -> Result<Window> {
        let mut bytes = Vec::new();
        let mut ends = Vec::new();
        let mut end = self.first_row;
        let skipped = (self.applied - self.first_row) as usize;
        while end < self.end && bytes.get(skipped..).and_then(entry_bytes).is_none() {
            let row = context.buffer.reader.get(&row_key(context.partition, end))?;
            let row = row.ok_or_else(|| unreadable_record(context.partition))?;
            end += row.len() as u64;
            bytes.extend_from_slice(&row);
            ends.push(end);
        }
        Ok(Window { rest: Bytes::from(bytes).slice(skipped..), ends })
    }

    /// Removes the entries that have been consumed from `window`.
    pub(super) fn remove_consumed(&mut self, context: &mut ApplyContext<'_>, window: &Window) {
        self.applied =
            window.ends.last().map_or(self.applied, |end| end - window.rest.len() as u64);
        for end in window.ends.iter().take_while(|end| **end <= self.applied) {
            context
                .buffer
                .add_edit(Edit::Delete { key: row_key(context.partition, self.first_row) });
            self.first_row = *end;
        }
    }
}

impl Window {
    /// Returns the next entry if it is complete.
    pub(super) fn peek(&self) -> Option<Bytes> {
        entry_bytes(&self.rest).map(|bytes| self.rest.slice(LENGTH_BYTES..bytes))
    }

    /// Consumes the next entry.
    pub(super) fn advance(&mut self) {
        self.rest = self.rest.slice(entry_bytes(&self.rest).unwrap_or(0)..);
    }
}

/// Returns the size of the first entry in `log`, including its length prefix, or `None` if the
/// entry is incomplete.
fn entry_bytes(log: &[u8]) -> Option<usize> {
    let bytes = LENGTH_BYTES + u32::from_be_bytes(*log.first_chunk()?) as usize;
    (bytes <= log.len()).then_some(bytes)
}

/// Returns the key of the row that stores the last round's cursor. It sorts before the log's rows.
pub fn cursor_key(partition: PartitionId) -> Bytes {
    EngineKey::Standby(&[]).to_bytes(partition)
}

/// Returns the edit that removes all of the log's rows.
pub(super) fn delete_log_edit(partition: PartitionId) -> Edit {
    let (_, to) = space_range(partition, Space::Standby);
    Edit::DeleteRange { from: row_key(partition, 0), to: to.into() }
}

fn row_key(partition: PartitionId, offset: u64) -> Bytes {
    EngineKey::Standby(&offset.to_be_bytes()).to_bytes(partition)
}
