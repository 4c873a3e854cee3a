//! The entries of its source that a standby has stored and not applied yet.
//!
//! They form one sequence of bytes from the snapshot on, each entry behind its length. Its pieces
//! are rows under their offsets, so an entry may be longer than a row or a request.

use bytes::{BufMut, Bytes};
use flin_storage::engine::{Edit, Result};
use flin_storage::ids::PartitionId;

use crate::apply::context::ApplyContext;
use crate::keys::{EngineKey, Space, space_range, unreadable_record};
use crate::standby::StagedLog;

const LENGTH_BYTES: usize = size_of::<u32>();

/// The first rows of a staged log.
pub(super) struct Window {
    /// Their bytes from the next entry on.
    rest: Bytes,
    /// The offsets of their ends.
    ends: Vec<u64>,
}

/// Appends an archived `entry` to a part of a staged log.
pub fn append_staged_entry(log: &mut Vec<u8>, entry: &[u8]) {
    log.put_u32(entry.len() as u32);
    log.extend_from_slice(entry);
}

impl StagedLog {
    /// Stores what it lacks of the `bytes` at `offset`, unless that would leave a gap.
    pub(super) fn append(&mut self, context: &mut ApplyContext<'_>, offset: u64, bytes: &Bytes) {
        let known = self.end.checked_sub(offset).filter(|known| *known < bytes.len() as u64);
        let Some(value) = known.map(|known| bytes.slice(known as usize..)) else { return };
        let key = row_key(context.partition, self.end);
        self.end += value.len() as u64;
        context.buffer.add_edit(Edit::Put { key, value });
    }

    /// Reads as few rows as have the whole next entry.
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

    /// Removes the entries that were taken out of `window`.
    pub(super) fn remove_taken(&mut self, context: &mut ApplyContext<'_>, window: &Window) {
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
    /// The next entry, if it is complete.
    pub(super) fn peek(&self) -> Option<Bytes> {
        entry_bytes(&self.rest).map(|bytes| self.rest.slice(LENGTH_BYTES..bytes))
    }

    /// Takes that entry out.
    pub(super) fn advance(&mut self) {
        self.rest = self.rest.slice(entry_bytes(&self.rest).unwrap_or(0)..);
    }
}

/// The bytes of the first entry in `log` with its length, if all are there.
fn entry_bytes(log: &[u8]) -> Option<usize> {
    let bytes = LENGTH_BYTES + u32::from_be_bytes(*log.first_chunk()?) as usize;
    (bytes <= log.len()).then_some(bytes)
}

/// The row with the cursor of the last round. It comes before those of the log.
pub(super) fn cursor_key(partition: PartitionId) -> Bytes {
    EngineKey::Standby(&[]).to_bytes(partition)
}

/// The edit that removes all rows of the log.
pub(super) fn removal_of_log(partition: PartitionId) -> Edit {
    let (_, to) = space_range(partition, Space::Standby);
    Edit::DeleteRange { from: row_key(partition, 0), to: to.into() }
}

fn row_key(partition: PartitionId, offset: u64) -> Bytes {
    EngineKey::Standby(&offset.to_be_bytes()).to_bytes(partition)
}
