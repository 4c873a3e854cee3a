//! The two generations of dirty rows: the active ones, which take writes, and the sealed ones,
//! which are being drained.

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

/// Writers do not wait for a drain that is younger than this: an engine that keeps up needs about
/// as long.
const DRAIN_TIME: Duration = Duration::from_millis(500);
/// The longest pause of a writer before the rows are full.
const PAUSE_MAX: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(super) struct Generations {
    /// Only snapshots hold further references.
    pub(super) active: Arc<DirtyRows>,
    pub(super) sealed: Option<Arc<DirtyRows>>,
    /// When they were sealed; `None` without a flusher.
    pub(super) sealed_at: Option<Instant>,
    /// The record of a partition after the last batch, if that has no row yet. See
    /// [`super::Table::write_with_state`].
    pub(super) state: Option<(PartitionId, PartitionState)>,
    /// Room for the next rows. The flusher allocates it, or the allocator would keep as much for
    /// each thread that has sealed some.
    pub(super) spare: Vec<History>,
    /// Where rows are put together.
    scratch: Vec<u8>,
}

impl Generations {
    pub(super) fn newest_first(&self) -> impl Iterator<Item = &Arc<DirtyRows>> {
        [&self.active].into_iter().chain(&self.sealed)
    }

    /// Seals the active rows, whose last edit is `last`, unless they are empty or others are
    /// sealed. Returns whether it did.
    pub(super) fn seal(&mut self, last: Sequence) -> bool {
        if self.sealed.is_some() || self.active.read().is_empty() {
            return false;
        }
        let next = Arc::new(self.active.successor(last, mem::take(&mut self.spare)));
        self.sealed = Some(mem::replace(&mut self.active, next));
        self.sealed_at = self.sealed_at.map(|_| Instant::now());
        true
    }

    /// Adds a batch after the edit `last`, and returns its own last edit.
    pub(super) fn write(&mut self, index: &Index, batch: WriteBatch, last: Sequence) -> Sequence {
        let has_snapshots = Arc::strong_count(&self.active) > 1;
        let mut writer = Writer { index, last, has_snapshots };
        let mut edits = batch.edits.into_iter();
        while edits.len() > 0 {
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
        writer.last
    }

    /// Adds an edit, whose key has this `hash`.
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

    /// For elements that is constant work: the tombstone hides their dirty rows. Records are
    /// deleted one by one, because their rows in the indexes follow from them.
    fn delete_range(&mut self, writer: &mut Writer<'_>, range: Range<Bytes>) {
        if may_hold_user_records(&range.start, &range.end) {
            let records = self.records_in(&range);
            let mut active = self.active.write();
            for key in records {
                let row = Row::new(&key, None, &mut self.scratch);
                let position = active.put(writer, writer.index.hash(&key), row);
                active.unindex(position);
            }
            // A hash table cannot tell which rows are in a range without a look at each.
            writer.index.evict_where(|_| true);
        }

        let since = writer.next();
        writer.index.note_range_tombstone(since);
        self.active.write().put_range_tombstone(range, since);
    }

    /// The keys of the dirty records in `range`, deleted ones too: they may have left rows of their
    /// indexes to delete.
    fn records_in(&self, range: &Range<Bytes>) -> Vec<Bytes> {
        let mut keys = Vec::new();
        for rows in self.newest_first() {
            keys.extend(rows.read().record_keys(range).map(Bytes::copy_from_slice));
        }
        keys
    }

    /// Whether writers will soon [pause](Generations::pause) if the active rows go on growing.
    pub(super) fn is_behind(&self, bytes_max: usize) -> bool {
        self.sealed_at.is_some()
            && self.sealed.is_some()
            && self.active.read().size_bytes() >= bytes_max / 4
    }

    /// How long a writer waits that has made the active rows grow `from` that size. While the
    /// engine is slow, writes are spread over the time of its drain; otherwise they would fill the
    /// rows at once, and then all stop for seconds.
    pub(super) fn pause(&self, from_bytes: usize, bytes_max: usize) -> Duration {
        let Some(since) = self.sealed_at.filter(|_| self.sealed.is_some()) else {
            return Duration::ZERO;
        };
        let added = self.active.read().size_bytes().saturating_sub(from_bytes.max(bytes_max / 2));
        let late = since.elapsed().saturating_sub(DRAIN_TIME);
        late.mul_f64(4.0 * added as f64 / bytes_max.max(1) as f64).min(PAUSE_MAX)
    }
}
