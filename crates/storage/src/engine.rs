//! The traits of the engine that stores the state: ordered keys and atomic write batches.
//!
//! `flin-engine` implements them with RocksDB. `flin-fakes` implements them in memory for tests,
//! with a `crash` that loses what was not flushed.

use std::ops::ControlFlow;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;

use crate::blocking::Blocking;

/// The engine failed. The node stops then, because a state machine cannot return a deterministic
/// result.
#[derive(Debug, thiserror::Error)]
#[error("{act}")]
pub struct EngineError {
    /// What was attempted, for example `write a batch of 12 edits`.
    pub act: String,
    /// Why it failed.
    #[source]
    pub source: Box<dyn std::error::Error + Send + Sync>,
}

impl EngineError {
    /// An error with the action that failed.
    pub fn new(
        act: impl Into<String>,
        source: impl Into<Box<dyn std::error::Error + Send + Sync>>,
    ) -> Self {
        EngineError { act: act.into(), source: source.into() }
    }
}

/// The result of everything that touches an engine.
pub type Result<T, E = EngineError> = std::result::Result<T, E>;

/// The keys from the first one on, and before the second one.
pub type KeyRange = (Vec<u8>, Vec<u8>);

/// Whether `key` is in a range.
pub fn contains((from, to): &KeyRange, key: &[u8]) -> bool {
    (&from[..]..&to[..]).contains(&key)
}

/// Called with each pair of a scan until it breaks.
pub type Visit<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>;

/// Called with a snapshot.
pub type ReadView<'a> = &'a mut dyn FnMut(&dyn Reader) -> Result<()>;

/// A consistent view of ordered keys and values.
pub trait Reader {
    /// The value of `key`.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>>;

    /// As [`Reader::get`], but only if the value is in memory; the outer `None`: unknown.
    fn peek(&self, _key: &[u8]) -> Option<Option<Bytes>> {
        None
    }

    /// Visits the pairs with `from <= key < to` in ascending order.
    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()>;

    /// Visits the same pairs in descending order.
    fn scan_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()>;

    /// Whether there is a pair with `from <= key < to`.
    fn has_any(&self, from: &[u8], to: &[u8]) -> Result<bool> {
        let mut is_found = false;
        self.scan(from, to, &mut |_, _| {
            is_found = true;
            ControlFlow::Break(())
        })?;
        Ok(is_found)
    }
}

/// One change in a write batch. Keys are whole engine keys.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants explain their fields")]
pub enum Edit {
    /// Sets `key` to `value`.
    Put { key: Bytes, value: Bytes },
    /// Removes `key`; removing an absent key is no error.
    Delete { key: Bytes },
    /// Removes every key with `from <= key < to`. A batch that removes records in this way removes
    /// their indexes too.
    DeleteRange { from: Bytes, to: Bytes },
    /// Sets or removes the record of a user key. The engine changes the indexes for `SCAN` and
    /// expiry to match. `replaced` is what they have for the old record, so that the engine need
    /// not read it.
    Record { key: Bytes, value: Option<Bytes>, replaced: IndexEntry },
}

/// What the indexes store of a record. The default is that of an absent one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IndexEntry {
    bytes: [u8; IndexEntry::BYTES_MAX],
    length: u8,
}

impl IndexEntry {
    /// The length of the longest entry.
    pub const BYTES_MAX: usize = 13;

    /// What a [blind write](Engine::allows_blind_write) replaces.
    pub const UNKNOWN: IndexEntry = IndexEntry { bytes: [0; IndexEntry::BYTES_MAX], length: 1 };

    /// An entry of one to [`IndexEntry::BYTES_MAX`] bytes.
    pub fn new(bytes: &[u8]) -> Self {
        let mut entry = IndexEntry { length: bytes.len() as u8, ..IndexEntry::default() };
        entry.bytes[..bytes.len()].copy_from_slice(bytes);
        entry
    }

    /// Its bytes; `None` for an absent record.
    pub fn get(&self) -> Option<&[u8]> {
        (self.length > 0).then(|| &self.bytes[..self.length.into()])
    }
}

/// A change of exactly the rows that it names. The variants are those of [`Edit`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "as in `Edit`")]
pub enum RowEdit<'a> {
    Put { key: &'a [u8], value: &'a [u8] },
    Delete { key: &'a [u8] },
    DeleteRange { from: &'a [u8], to: &'a [u8] },
}

impl<'a> RowEdit<'a> {
    /// Sets `key` to `value`, or removes it if there is none.
    pub fn of(key: &'a [u8], value: Option<&'a [u8]>) -> Self {
        value.map_or(RowEdit::Delete { key }, |value| RowEdit::Put { key, value })
    }

    /// The same edit with a copy of the bytes.
    pub fn to_edit(self) -> Edit {
        let copy = Bytes::copy_from_slice;
        match self {
            RowEdit::Put { key, value } => Edit::Put { key: copy(key), value: copy(value) },
            RowEdit::Delete { key } => Edit::Delete { key: copy(key) },
            RowEdit::DeleteRange { from, to } => {
                Edit::DeleteRange { from: copy(from), to: copy(to) }
            }
        }
    }
}

/// A batch that is too large to be copied into a [`WriteBatch`].
pub trait Rows {
    /// About how many edits it has, and how many bytes of keys and values.
    fn size(&self) -> (usize, usize);

    /// Visits the edits, first to last.
    fn for_each(&self, visit: &mut dyn FnMut(RowEdit<'_>));
}

impl Edit {
    /// Sets `key` to `value`, or removes it if there is none.
    pub fn of(key: Bytes, value: Option<Bytes>) -> Edit {
        match value {
            Some(value) => Edit::Put { key, value },
            None => Edit::Delete { key },
        }
    }

    /// Removes every key of a range.
    pub fn delete_range((from, to): KeyRange) -> Edit {
        Edit::DeleteRange { from: from.into(), to: to.into() }
    }

    /// Its key, or the first one of its range.
    pub fn key(&self) -> &[u8] {
        match self {
            Edit::Put { key, .. } | Edit::Delete { key } | Edit::Record { key, .. } => key,
            Edit::DeleteRange { from, .. } => from,
        }
    }

    /// The bytes of its keys and its value.
    pub fn size_bytes(&self) -> usize {
        match self {
            Edit::Put { key, value } => key.len() + value.len(),
            Edit::Delete { key } => key.len(),
            Edit::DeleteRange { from, to } => from.len() + to.len(),
            Edit::Record { key, value, .. } => key.len() + value.as_ref().map_or(0, Bytes::len),
        }
    }
}

/// Edits that take effect together, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteBatch {
    /// The edits, applied first to last.
    pub edits: Vec<Edit>,
}

/// The space of a range on the disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskBytes {
    /// Its rows.
    pub rows: u64,
    /// What all ranges have together, and this one perhaps a part of: large values, and writes that
    /// are not flushed.
    pub shared: u64,
}

/// The storage of all groups of a node. Shared by threads; every method may block on a disk.
pub trait Engine: Reader + Send + Sync + 'static {
    /// Makes a batch visible at once. It is not durable before the next [`Engine::flush`]; what
    /// survives a crash is always a prefix of the batches written, never a part of one.
    fn write(&self, batch: WriteBatch) -> Result<()>;

    /// As [`Engine::write`], for an event loop: it waits for a disk that is behind only within
    /// `blocking`.
    fn write_on_loop(&self, batch: WriteBatch, _blocking: Blocking) -> Result<()> {
        self.write(batch)
    }

    /// As [`Engine::write`], but does not wait while the disk is behind. It is for the few small
    /// batches that Raft waits for.
    fn write_at_once(&self, batch: WriteBatch) -> Result<()> {
        self.write(batch)
    }

    /// As [`Engine::write`], for a batch that the caller keeps.
    fn write_rows(&self, rows: &dyn Rows) -> Result<()> {
        let mut edits = Vec::new();
        rows.for_each(&mut |edit| edits.push(edit.to_edit()));
        self.write(WriteBatch { edits })
    }

    /// How long the writer of so many bytes should pause, so that the engine keeps up. It is for a
    /// cache in front of the engine.
    fn write_pause(&self, _bytes: usize) -> Duration {
        Duration::ZERO
    }

    /// Pending while it is about to slow down all writers. A write that can wait should do so then.
    fn poll_caught_up(&self, _: &mut Context<'_>) -> Poll<()> {
        Poll::Ready(())
    }

    /// Returns once everything written before the call is on stable storage.
    fn flush(&self) -> Result<()>;

    /// The value of `key` that would survive a power failure now.
    fn get_persisted(&self, key: &[u8]) -> Result<Option<Bytes>>;

    /// Announces reads of `keys`, so that their memory is fetched at the same time. Returns how
    /// many are known to be on the disk only.
    fn prefetch(&self, _keys: &mut dyn Iterator<Item = &[u8]>) -> usize {
        0
    }

    /// The values of `keys`, which are looked up together. They need not be of one moment.
    fn get_many(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        keys.iter().map(|key| self.get(key)).collect()
    }

    /// Whether some stored value may be longer than a few kilobytes.
    fn has_large_values(&self) -> bool {
        true
    }

    /// Takes the memory that the indexes and filters of its files need, up to `bytes_max`, in place
    /// of an earlier loan. Returns how much.
    fn borrow_cache(&self, _bytes_max: usize) -> usize {
        0
    }

    /// Brings the short records at `keys` from the disk into the cache, so that [`Reader::peek`] is
    /// likely to know them.
    fn preload(&self, _keys: &mut dyn Iterator<Item = &[u8]>) -> Result<()> {
        Ok(())
    }

    /// Whether the record at `key` would have to be read from the disk, and is sure to have no
    /// expiry and no elements. A *blind write* replaces it without that read, and counts the key as
    /// new. The engine counts later how often that was wrong.
    fn allows_blind_write(&self, _key: &[u8]) -> bool {
        false
    }

    /// When the record at `key` was last looked up, for a read or a write. Later is greater, and 0
    /// is unknown. Scans do not count.
    fn last_use(&self, _key: &[u8]) -> u64 {
        0
    }

    /// Makes the [last use](Engine::last_use) of the record at `key` unknown, after a lookup that
    /// is not to count.
    fn forget_use(&self, _key: &[u8]) {}

    /// Calls `read` with a view that later writes do not change.
    fn with_snapshot(&self, read: ReadView<'_>) -> Result<()>;

    /// As [`Engine::with_snapshot`], for a view that stays open for seconds or longer. It may take
    /// as long to open, and then holds no recent writes in memory. A read of it may fail in a range
    /// that [`Engine::install`] has replaced meanwhile.
    fn with_lasting_snapshot(&self, read: ReadView<'_>) -> Result<()> {
        self.with_snapshot(read)
    }

    /// As [`Engine::with_snapshot`], but never waits for a disk. Returns false if `read` needed
    /// something that is not in memory; its results are invalid then.
    fn with_memory(&self, read: ReadView<'_>) -> Result<bool>;

    /// Compacts the range `from <= key < to` to free the space of deleted keys. It can take long
    /// and needs some disk space meanwhile; what cannot be compacted now is skipped.
    fn reclaim(&self, from: &[u8], to: &[u8]);

    /// Whether installs have left space that only a [reclaim](Engine::reclaim) of all partitions
    /// frees. The caller then does that.
    fn take_reclaim_request(&self) -> bool {
        false
    }

    /// About how much of the disk a range takes, with rows that are deleted or overwritten and not
    /// compacted yet.
    fn disk_bytes(&self, range: &KeyRange) -> DiskBytes;

    /// The memory of the rows that the next flush writes.
    fn unflushed_bytes(&self) -> u64 {
        0
    }

    /// Reads about `bytes` of rows from the key `from` on, only so that their checksums are
    /// checked. Returns where to go on, or `None` after the last row. A pass begins with an empty
    /// key.
    fn scrub(&self, _from: &[u8], _bytes: usize) -> Result<Option<Vec<u8>>> {
        Ok(None)
    }

    /// Says how much of the disk is free, so that compactions do not copy more than there is room
    /// for.
    fn set_free_space(&self, _bytes: u64) {}

    /// Begins to write the content of a range to a file that is invisible until it is installed. An
    /// earlier stage of the same name is discarded. The name is a file name: `[a-z0-9-]+`.
    fn stage(&self, name: &str) -> Result<Box<dyn Stage + Send>>;

    /// Replaces everything in `ranges`, which ascend and do not overlap, by the finished stage, and
    /// frees the space of the old rows. It is durable and atomic: after a crash anywhere inside,
    /// opening the engine completes it.
    ///
    /// It can take seconds, in which other ranges are used as always. Meanwhile `ranges` must not
    /// be written, single rows of them may be absent, and scans of them are undefined. Views that
    /// are open may see the new rows. Calls must not overlap.
    fn install(&self, name: &str, ranges: &[KeyRange]) -> Result<()>;

    /// Deletes a stage, finished or not. A missing one is not an error.
    fn discard_stage(&self, name: &str) -> Result<()>;
}

/// A range being staged by [`Engine::stage`].
pub trait Stage {
    /// Adds a pair; keys come in strictly ascending order.
    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()>;

    /// Makes the stage durable. Without it the stage is lost, which is safe.
    fn finish(self: Box<Self>) -> Result<()>;
}
