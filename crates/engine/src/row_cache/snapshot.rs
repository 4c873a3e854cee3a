//! Point-in-time reads of the row cache.

use std::ops::Range;

use bytes::Bytes;
use flin_data::keys::indexes::is_index_row;
use flin_data::keys::{PartitionState, Space, is_user_record};
use flin_storage::engine::{Reader, Result, Visit};
use flin_storage::merge::{Cursor, Direction};
use flin_storage::overlay::{Changes, Overlay, overlaps};

use super::cursor::DirtyCursor;
use super::dirty::DirtyRows;
use super::index::{Epoch, Index, Reuse, Slot};
use super::last_uses::LastUses;
use super::row::{Sequence, Version};

/// A view of the dirty rows layered on top of an engine snapshot.
pub(super) struct Snapshot<'a> {
    pub(super) index: &'a Index,
    pub(super) last_uses: Option<&'a LastUses>,
    pub(super) active: &'a DirtyRows,
    pub(super) sealed: Option<&'a DirtyRows>,
    /// See [`super::RowCache::write_with_state`].
    pub(super) state: Option<&'a PartitionState>,
    pub(super) engine: &'a dyn Reader,
    pub(super) as_of: Sequence,
    /// The index's epoch from before the engine snapshot was taken.
    pub(super) epoch: Epoch,
}

impl Snapshot<'_> {
    /// Calls `read` with a reader that bypasses the index.
    fn merged<T>(&self, read: impl FnOnce(&dyn Reader) -> T) -> T {
        let Snapshot { active, sealed, engine, as_of, .. } = *self;
        let older = sealed.map(|rows| Overlay { changes: RowsAsOf { rows, as_of }, below: engine });
        let below = older.as_ref().map_or(engine, |older| older);
        if active.read().is_empty() {
            read(below)
        } else {
            read(&Overlay { changes: RowsAsOf { rows: active, as_of }, below })
        }
    }

    fn hides(&self, version: &Version) -> bool {
        let hides = |rows: &DirtyRows| rows.read().hides_version(version, self.as_of);
        self.index.may_be_hidden(version) && self.sealed.into_iter().chain([self.active]).any(hides)
    }

    fn is_in_deleted_range(&self, key: &[u8]) -> bool {
        self.sealed.into_iter().chain([self.active]).any(|rows| rows.read().hides(key, self.as_of))
    }
}

impl Reader for Snapshot<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        if let Some(state) = self.state.filter(|_| Space::Meta.has(key)) {
            return Ok(Some(state.encode()));
        }
        if is_index_row(key) {
            return self.merged(|rows| rows.get(key));
        }

        let hash = self.index.hash(key);
        if let Some(uses) = self.last_uses.filter(|_| is_user_record(key)) {
            uses.note(hash, self.as_of);
        }

        let position = match self.index.read(hash, key) {
            Some(Slot { version, .. }) if version.since <= self.as_of => {
                return Ok(if self.hides(&version) { None } else { version.row.into_value() });
            }
            slot => slot.and_then(|slot| slot.position),
        };

        // A hot key is usually rewritten within the same generation of active rows. Looking up its
        // earlier version by position avoids sorting those rows.
        let earlier = |at| self.active.read().row_at(at, key, self.as_of).cloned();
        if let Some(row) = position.and_then(earlier) {
            return Ok(row.into_value());
        }

        // A row that was dirty when the snapshot was taken stays dirty until the epoch ends.
        if position.is_some() || self.index.epoch() != self.epoch || self.is_in_deleted_range(key) {
            return self.merged(|rows| rows.get(key));
        }

        let value = self.engine.get(key)?;
        self.index.fill(hash, key, value.as_ref(), (self.as_of, self.epoch), Reuse::Unknown);
        Ok(value)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.merged(|rows| rows.scan(from, to, visit))
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.merged(|rows| rows.scan_back(from, to, visit))
    }
}

/// The edits in a generation of dirty rows, up to a given sequence number.
struct RowsAsOf<'a> {
    rows: &'a DirtyRows,
    as_of: Sequence,
}

impl Changes for RowsAsOf<'_> {
    fn get(&self, key: &[u8]) -> Option<Option<Bytes>> {
        self.rows.read().search(key, self.as_of)
    }

    fn range<'a>(&'a self, from: &'a [u8], to: &'a [u8], direction: Direction) -> impl Cursor {
        DirtyCursor::new(self.rows, (from, to), direction, self.as_of)
    }

    fn deleted_ranges(&self, from: &[u8], to: &[u8]) -> Vec<Range<Bytes>> {
        let content = self.rows.read();
        let ranges = content.range_tombstones(self.as_of);
        ranges.filter(|range| overlaps(range, from, to)).cloned().collect()
    }
}
