//! Converts sealed rows into a single batch for the engine.

use flin_data::keys::{EngineKey, Space, indexes};
use flin_storage::engine::{Engine, IndexEntry, Result, RowEdit, Rows};
use flin_storage::ids::PartitionId;
use flin_storage::mutant::{Bug, is_active};

use super::dirty::Content;
use super::order::{head_of, sort_by_heads};
use super::overcount::{OVERCOUNT_KEY, overcount_after};
use super::row::Sequence;

/// The net effect of all edits in a generation of dirty rows. It consists of the range tombstones,
/// then the last version of each key, then the index changes. The last two are sorted, because
/// RocksDB inserts a key several times faster if it is adjacent to the previous key.
pub(super) struct FlushedRows<'a> {
    content: &'a Content,
    /// The concatenated keys and values of the index rows.
    index_bytes: Vec<u8>,
    index_rows: Vec<(u128, IndexRow)>,
    /// The first 16 bytes (the head) of each key, with the position of its row.
    rows: Vec<(u128, usize)>,
    bytes: usize,
    overcount: Option<u64>,
}

/// The location of an index row within `index_bytes`.
struct IndexRow {
    start: usize,
    key_length: usize,
    value_length: Option<u8>,
}

impl<'a> FlushedRows<'a> {
    pub(super) fn of(content: &'a Content) -> Self {
        let mut flushed = FlushedRows {
            content,
            index_bytes: Vec::new(),
            index_rows: Vec::new(),
            rows: Vec::with_capacity(content.histories().len()),
            bytes: 0,
            overcount: None,
        };

        let mut scratch = Vec::new();
        for (position, history) in content.histories().iter().enumerate() {
            let key = history.last().key();
            let value = history.last().value();

            // A key that does not exist in the engine needs no tombstone.
            let is_absent_below = || {
                history.indexed == Some(IndexEntry::default())
                    || content.hides(key, Sequence::LATEST)
            };
            let is_hidden = content.row(history, Sequence::LATEST).is_none();
            if is_hidden || (value.is_none() && is_absent_below()) || is_dropped_by_bug(key) {
                continue;
            }

            flushed.rows.push((head_of(key), position));
            flushed.bytes += key.len() + value.map_or(0, <[u8]>::len);
            if let Some(old) = &history.indexed {
                let add = &mut |edit: RowEdit<'_>| flushed.add_index_row(edit);
                indexes::for_each_change(key, (old, &indexes::entry_of(value)), &mut scratch, add);
            }
        }

        sort_by_heads(&mut flushed.rows, |position| content.histories()[*position].last().key());
        sort_by_heads(&mut flushed.index_rows, |row| row.pair(&flushed.index_bytes).0);
        debug_assert!(flushed.has_newest_values(), "a flush must write each key's newest value");
        flushed
    }

    /// Returns whether the flush writes every value that a reader of the dirty rows can see.
    fn has_newest_values(&self) -> bool {
        let histories = self.content.histories();
        let mut written = vec![None; histories.len()];
        for (_, position) in &self.rows {
            written[*position] = histories[*position].last().value();
        }

        histories.iter().zip(written).all(|(history, value)| {
            value == self.content.row(history, Sequence::LATEST).and_then(|row| row.value())
        })
    }

    /// Adds the [overcount](super::overcount) row. This must be called before the rows are written
    /// to `engine`.
    pub(super) fn count_blind_writes(
        &mut self,
        engine: &dyn Engine,
        partition: PartitionId,
    ) -> Result<()> {
        let sorted = self.rows.iter().map(|(_, position)| &self.content.histories()[*position]);
        self.overcount = overcount_after(engine, (partition, self.content), sorted)?;
        Ok(())
    }

    fn add_index_row(&mut self, edit: RowEdit<'_>) {
        let (key, value) = match edit {
            RowEdit::Put { key, value } => (key, Some(value)),
            RowEdit::Delete { key } => (key, None),
            RowEdit::DeleteRange { .. } => unreachable!("a record only changes individual rows"),
        };
        if self.content.lacks_hash_index && !Space::Expiry.has(key) {
            return;
        }

        let start = self.index_bytes.len();
        let value_length = value.map(|value| value.len() as u8);
        self.index_rows
            .push((head_of(key), IndexRow { start, key_length: key.len(), value_length }));
        self.index_bytes.extend_from_slice(key);
        self.index_bytes.extend_from_slice(value.unwrap_or_default());
    }
}

impl Rows for FlushedRows<'_> {
    fn size(&self) -> (usize, usize) {
        (self.rows.len() + self.index_rows.len(), self.bytes + self.index_bytes.len())
    }

    fn for_each(&self, visit: &mut dyn FnMut(RowEdit<'_>)) {
        for range in self.content.range_tombstones(Sequence::LATEST) {
            visit(RowEdit::DeleteRange { from: &range.start, to: &range.end });
        }
        if let Some(count) = self.overcount {
            visit(RowEdit::Put { key: OVERCOUNT_KEY, value: &count.to_be_bytes() });
        }
        for (_, position) in &self.rows {
            let row = self.content.histories()[*position].last();
            visit(RowEdit::of(row.key(), row.value()));
        }
        for (key, value) in self.index_rows.iter().map(|(_, row)| row.pair(&self.index_bytes)) {
            visit(RowEdit::of(key, value));
        }
    }
}

impl IndexRow {
    fn pair<'b>(&self, bytes: &'b [u8]) -> (&'b [u8], Option<&'b [u8]>) {
        let (key, rest) = bytes[self.start..].split_at(self.key_length);
        (key, self.value_length.map(|length| &rest[..length.into()]))
    }
}

/// Returns whether a deliberate bug drops this row.
fn is_dropped_by_bug(key: &[u8]) -> bool {
    is_active(Bug::FlushWithoutAppliedIndex)
        && matches!(EngineKey::parse(key), Some((_, EngineKey::Meta)))
}
