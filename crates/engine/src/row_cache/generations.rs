//! The two generations of dirty rows: the active rows, which receive writes, and the sealed rows,
//! which are being flushed.

use std::mem;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use flin_data::keys::{PartitionState, may_hold_user_records};
use flin_storage::engine::{Edit, WriteBatch};
use flin_storage::ids::PartitionId;

use super::dirty::{DirtyRows, History, Writer};
use super::index::{Index, KeyHash, PREFETCHED_KEYS};
use super::row::{Row, Sequence};

/// How long a flush can run before writers start to pause for it. An engine that is keeping up
/// takes about this long.
const FLUSH_TIME: Duration = Duration::from_millis(500);
/// The longest that a writer pauses while the active rows are not yet full.
const PAUSE_MAX: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(super) struct Generations {
    /// The rows that receive writes. Only snapshots hold additional references to them.
    pub(super) active: Arc<DirtyRows>,
    pub(super) sealed: Option<Arc<DirtyRows>>,
    /// The time at which rows were last sealed, or `None` if there is no flusher thread.
    pub(super) sealed_at: Option<Instant>,
    /// The partition's record after the last batch, if that record has no row yet. See
    /// [`super::RowCache::write_with_state`].
    pub(super) state: Option<(PartitionId, PartitionState)>,
    /// Preallocated space for the next generation. The flusher thread allocates it, because
    /// otherwise the allocator would retain this much memory for every thread that has ever sealed
    /// rows.
    pub(super) spare: Vec<History>,
    /// The sequence number of the last edit of the last batch.
    pub(super) last_edit: Sequence,
    /// A scratch buffer for assembling rows.
    scratch: Vec<u8>,
}

impl Generations {
    pub(super) fn newest_first(&self) -> impl Iterator<Item = &Arc<DirtyRows>> {
        [&self.active].into_iter().chain(&self.sealed)
    }

    /// Seals the active rows, whose last edit is `last`, unless they are empty or other rows are
    /// still sealed. Returns whether the rows were sealed.
    pub(super) fn seal(&mut self, last: Sequence) -> bool {
        if self.sealed.is_some() || self.active.read().is_empty() {
            return false;
        }
        assert!(last >= self.last_edit, "sealing must never split a batch");
        let next = Arc::new(self.active.successor(last, mem::take(&mut self.spare)));
        self.sealed = Some(mem::replace(&mut self.active, next));
        self.sealed_at = self.sealed_at.map(|_| Instant::now());
        true
    }

    /// Adds a batch after the edit `last`, and returns the sequence number of the batch's last
    /// edit.
    pub(super) fn write(&mut self, index: &Index, batch: WriteBatch, last: Sequence) -> Sequence {
        assert!(last >= self.last_edit, "a batch must be published before the next one begins");
        let has_snapshots = Arc::strong_count(&self.active) > 1;
        let mut writer = Writer { index, last, has_snapshots };
        let mut edits = batch.edits.into_iter();

        while edits.len() > 0 {
            // Process the edits in chunks, prefetching each chunk's slots so that the cache misses
            // overlap.
            let mut hashes = [KeyHash::default(); PREFETCHED_KEYS];
            let hashes = &mut hashes[..edits.len().min(PREFETCHED_KEYS)];
            for (hash, edit) in hashes.iter_mut().zip(edits.as_slice()) {
                *hash = index.hash(edit.key());
            }
            let active = self.active.read();
            index.prefetch(hashes, |position| active.touch(position));
            drop(active);

            for (&hash, edit) in hashes.iter().zip(&mut edits) {
                self.edit(&mut writer, hash, edit);
            }
        }

        self.last_edit = writer.last;
        writer.last
    }

    /// Adds an edit. `hash` is the hash of the edit's key.
    fn edit(&mut self, writer: &mut Writer<'_>, hash: KeyHash, edit: Edit) {
        let (key, value, replaced) = match edit {
            Edit::Record { key, value, replaced } => (key, value, Some(replaced)),
            Edit::Put { key, value } => (key, Some(value), None),
            Edit::Delete { key } => (key, None, None),
            Edit::DeleteRange { from, to } if from >= to => return,
            Edit::DeleteRange { from, to } => return self.delete_range(writer, from..to),
        };

        let mut active = self.active.write();
        let position = active.put(writer, hash, Row::new(&key, value.as_ref(), &mut self.scratch));
        if let Some(replaced) = replaced {
            active.index_record(position, replaced);
        }
    }

    /// Deletes a range. For elements this takes constant time, because the tombstone hides their
    /// dirty rows. Records are deleted one by one, because their index rows are derived from them.
    fn delete_range(&mut self, writer: &mut Writer<'_>, range: Range<Bytes>) {
        if may_hold_user_records(&range.start, &range.end) {
            let records = self.records_in(&range);
            let mut active = self.active.write();
            for key in records {
                let row = Row::new(&key, None, &mut self.scratch);
                let position = active.put(writer, writer.index.hash(&key), row);
                active.unindex(position);
            }

            // Evict all clean rows, because a hash table cannot find the rows in a range without
            // examining every row.
            writer.index.evict_where(|_| true);
        }

        let since = writer.next();
        writer.index.note_range_tombstone(since);
        self.active.write().put_range_tombstone(range, since);
    }

    /// Returns the keys of the dirty records in `range`. Deleted records are included, because they
    /// may still have index rows to delete.
    fn records_in(&self, range: &Range<Bytes>) -> Vec<Bytes> {
        let mut keys = Vec::new();
        for rows in self.newest_first() {
            keys.extend(rows.read().record_keys(range).map(Bytes::copy_from_slice));
        }
        keys
    }

    /// Returns whether writers will soon have to [pause](Generations::pause) if the active rows
    /// keep growing.
    pub(super) fn is_behind(&self, bytes_max: usize) -> bool {
        self.sealed_at.is_some()
            && self.sealed.is_some()
            && self.active.read().size_bytes() >= bytes_max / 4
    }

    /// Returns how long a writer should pause after growing the active rows from `from_bytes` to
    /// their current size. While the engine is slow, the pauses spread writes over the duration of
    /// the flush. Otherwise writers would fill the rows immediately and then all stall for seconds.
    pub(super) fn pause(&self, from_bytes: usize, bytes_max: usize) -> Duration {
        let Some(since) = self.sealed_at.filter(|_| self.sealed.is_some()) else {
            return Duration::ZERO;
        };
        let added = self.active.read().size_bytes().saturating_sub(from_bytes.max(bytes_max / 2));
        let late = since.elapsed().saturating_sub(FLUSH_TIME);
        late.mul_f64(4.0 * added as f64 / bytes_max.max(1) as f64).min(PAUSE_MAX)
    }
}
