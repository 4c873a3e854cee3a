//! Defines the traits for the storage engine, which stores the state as ordered keys and supports
//! atomic write batches.
//!
//! `flin-engine` implements these traits with RocksDB. `flin-fakes` implements them in memory for
//! tests, with a `crash` method that discards unflushed writes.

use std::ops::ControlFlow;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;

use crate::blocking::Blocking;

/// A storage engine failure. It stops the node, because a state machine would be unable to return a
/// deterministic result.
#[derive(Debug, thiserror::Error)]
#[error("{act}")]
pub struct EngineError {
    /// The action that failed, for example `write a batch of 12 edits`.
    pub act: String,
    /// The underlying cause.
    #[source]
    pub source: Box<dyn std::error::Error + Send + Sync>,
}

impl EngineError {
    /// Creates an error from the action that failed and its cause.
    pub fn new(
        act: impl Into<String>,
        source: impl Into<Box<dyn std::error::Error + Send + Sync>>,
    ) -> Self {
        EngineError { act: act.into(), source: source.into() }
    }
}

/// The result of an engine operation.
pub type Result<T, E = EngineError> = std::result::Result<T, E>;

/// A key range with an inclusive start and an exclusive end.
pub type KeyRange = (Vec<u8>, Vec<u8>);

/// Returns whether `key` is in the range.
pub fn contains((from, to): &KeyRange, key: &[u8]) -> bool {
    (&from[..]..&to[..]).contains(&key)
}

/// A callback that receives each key/value pair in a scan, until it returns `Break`.
pub type Visit<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>;

/// A callback that reads from a snapshot.
pub type ReadView<'a> = &'a mut dyn FnMut(&dyn Reader) -> Result<()>;

/// A consistent view of ordered keys and values.
pub trait Reader {
    /// Returns the value of `key`, if any.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>>;

    /// Works like [`Reader::get`], but only looks in memory. An outer `None` means that the value
    /// is unknown.
    fn peek(&self, _key: &[u8]) -> Option<Option<Bytes>> {
        None
    }

    /// Returns the index entry of the record at `key`, if the record is so long that a caller who
    /// does not need its value should avoid it. A reader may always return `None`.
    fn entry_if_long(&self, _key: &[u8]) -> Result<Option<Bytes>> {
        Ok(None)
    }

    /// Visits the key/value pairs with `from <= key < to` in ascending order.
    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()>;

    /// Visits the key/value pairs with `from <= key < to` in descending order.
    fn scan_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()>;

    /// Returns whether any key with `from <= key < to` exists.
    fn has_any(&self, from: &[u8], to: &[u8]) -> Result<bool> {
        let mut is_found = false;
        self.scan(from, to, &mut |_, _| {
            is_found = true;
            ControlFlow::Break(())
        })?;
        Ok(is_found)
    }
}

/// A single change in a write batch. All keys are full engine keys.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants explain their fields")]
pub enum Edit {
    /// Sets `key` to `value`.
    Put { key: Bytes, value: Bytes },
    /// Removes `key`. Removing a missing key is not an error.
    Delete { key: Bytes },
    /// Removes every key with `from <= key < to`. A batch that removes records this way must also
    /// remove their index entries.
    DeleteRange { from: Bytes, to: Bytes },
    /// Sets or removes the record for a user key. The engine updates the `SCAN` and expiry indexes
    /// to match. `replaced` is the old record's index entry, which saves the engine from reading
    /// the old record.
    Record { key: Bytes, value: Option<Bytes>, replaced: IndexEntry },
}

/// The data that the indexes store about a record. The default value represents a missing record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IndexEntry {
    bytes: [u8; IndexEntry::BYTES_MAX],
    length: u8,
}

impl IndexEntry {
    /// The maximum length of an entry.
    pub const BYTES_MAX: usize = 13;

    /// A placeholder for the index entry of a record that a [blind
    /// write](Engine::allows_blind_write) replaces without reading it.
    pub const UNKNOWN: IndexEntry = IndexEntry { bytes: [0; IndexEntry::BYTES_MAX], length: 1 };

    /// Creates an entry, which must be between 1 and [`IndexEntry::BYTES_MAX`] bytes long.
    pub fn new(bytes: &[u8]) -> Self {
        let mut entry = IndexEntry { length: bytes.len() as u8, ..IndexEntry::default() };
        entry.bytes[..bytes.len()].copy_from_slice(bytes);
        entry
    }

    /// Returns the entry's bytes, or `None` for a missing record.
    pub fn get(&self) -> Option<&[u8]> {
        (self.length > 0).then(|| &self.bytes[..self.length.into()])
    }
}

/// An edit that changes only the rows that it specifies. The variants match the ones in [`Edit`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "as in `Edit`")]
pub enum RowEdit<'a> {
    Put { key: &'a [u8], value: &'a [u8] },
    Delete { key: &'a [u8] },
    DeleteRange { from: &'a [u8], to: &'a [u8] },
}

impl<'a> RowEdit<'a> {
    /// Returns an edit that sets `key` to `value`, or removes `key` if `value` is `None`.
    pub fn of(key: &'a [u8], value: Option<&'a [u8]>) -> Self {
        value.map_or(RowEdit::Delete { key }, |value| RowEdit::Put { key, value })
    }

    /// Converts this edit to an owned edit by copying its bytes.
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

/// A batch that is too large to copy into a [`WriteBatch`].
pub trait Rows {
    /// Returns the approximate number of edits, and the approximate size of their keys and values
    /// in bytes.
    fn size(&self) -> (usize, usize);

    /// Visits the edits in order.
    fn for_each(&self, visit: &mut dyn FnMut(RowEdit<'_>));
}

impl Edit {
    /// Returns an edit that sets `key` to `value`, or removes `key` if `value` is `None`.
    pub fn of(key: Bytes, value: Option<Bytes>) -> Edit {
        match value {
            Some(value) => Edit::Put { key, value },
            None => Edit::Delete { key },
        }
    }

    /// Returns an edit that removes every key in a range.
    pub fn delete_range((from, to): KeyRange) -> Edit {
        Edit::DeleteRange { from: from.into(), to: to.into() }
    }

    /// Returns the edit's key, or the start of its range.
    pub fn key(&self) -> &[u8] {
        match self {
            Edit::Put { key, .. } | Edit::Delete { key } | Edit::Record { key, .. } => key,
            Edit::DeleteRange { from, .. } => from,
        }
    }

    /// Returns the total size of the edit's keys and value.
    pub fn size_bytes(&self) -> usize {
        match self {
            Edit::Put { key, value } => key.len() + value.len(),
            Edit::Delete { key } => key.len(),
            Edit::DeleteRange { from, to } => from.len() + to.len(),
            Edit::Record { key, value, .. } => key.len() + value.as_ref().map_or(0, Bytes::len),
        }
    }
}

/// A batch of edits that are applied atomically and in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteBatch {
    /// The edits, in the order in which they are applied.
    pub edits: Vec<Edit>,
}

/// The disk space that a key range uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskBytes {
    /// The space that the range's rows use.
    pub rows: u64,
    /// The space that all ranges share, some of which may belong to this range. It covers large
    /// values and unflushed writes.
    pub shared: u64,
}

/// The storage engine for all of a node's Raft groups. It is shared between threads, and every
/// method may block on disk I/O.
pub trait Engine: Reader + Send + Sync + 'static {
    /// Writes a batch and makes it visible immediately. The batch is not durable until the next
    /// [`Engine::flush`]. A crash always preserves a prefix of the written batches, and never a
    /// partial batch.
    fn write(&self, batch: WriteBatch) -> Result<()>;

    /// Works like [`Engine::write`], but is meant for an event loop. If it has to wait for the disk
    /// to catch up, it only does so inside `blocking`.
    fn write_on_loop(&self, batch: WriteBatch, _blocking: Blocking) -> Result<()> {
        self.write(batch)
    }

    /// Works like [`Engine::write`], but does not wait for the disk to catch up. This is meant for
    /// the few small batches that Raft waits for.
    fn write_unthrottled(&self, batch: WriteBatch) -> Result<()> {
        self.write(batch)
    }

    /// Works like [`Engine::write`], but borrows the batch so that the caller can keep it.
    fn write_rows(&self, rows: &dyn Rows) -> Result<()> {
        let mut edits = Vec::new();
        rows.for_each(&mut |edit| edits.push(edit.to_edit()));
        self.write(WriteBatch { edits })
    }

    /// Returns how long a writer should pause after writing the given number of bytes, so that the
    /// engine can keep up. This is meant for a cache in front of the engine.
    fn write_pause(&self, _bytes: usize) -> Duration {
        Duration::ZERO
    }

    /// Returns `Pending` while the engine is close to throttling all writers. Writes that can be
    /// deferred should wait until this is ready.
    fn poll_caught_up(&self, _: &mut Context<'_>) -> Poll<()> {
        Poll::Ready(())
    }

    /// Returns an error if an earlier write has failed in the background, after which the engine
    /// accepts no more writes.
    fn check(&self) -> Result<()> {
        Ok(())
    }

    /// Blocks until everything that was written before the call is on stable storage.
    fn flush(&self) -> Result<()>;

    /// Returns the value that `key` would have after a power failure right now.
    fn get_persisted(&self, key: &[u8]) -> Result<Option<Bytes>>;

    /// Hints that `keys` are about to be read, so that their memory can be prefetched in parallel.
    /// Returns how many of the keys are known to be only on disk.
    fn prefetch(&self, _keys: &mut dyn Iterator<Item = &[u8]>) -> usize {
        0
    }

    /// Looks up several keys together and returns their values. The values need not come from the
    /// same point in time.
    fn get_many(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        keys.iter().map(|key| self.get(key)).collect()
    }

    /// Returns whether any stored value may be longer than a few kilobytes.
    fn has_large_values(&self) -> bool {
        true
    }

    /// Borrows the memory that the engine needs for its files' indexes and filters, up to
    /// `bytes_max`. This replaces any earlier loan. Returns the number of bytes borrowed.
    fn borrow_cache(&self, _bytes_max: usize) -> usize {
        0
    }

    /// Loads the short records at `keys` from disk into the cache, so that [`Reader::peek`] is
    /// likely to find them.
    fn preload(&self, _keys: &mut dyn Iterator<Item = &[u8]>) -> Result<()> {
        Ok(())
    }

    /// Returns whether the record at `key` would have to be read from disk, and is guaranteed to
    /// have no expiry and no elements. A *blind write* replaces such a record without reading it,
    /// and counts the key as new. The engine later counts how often the key already existed.
    fn allows_blind_write(&self, _key: &[u8]) -> bool {
        false
    }

    /// Returns when the record at `key` was last looked up for a read or a write. Higher values are
    /// more recent, and 0 means unknown. Scans do not count as lookups.
    fn last_use(&self, _key: &[u8]) -> u64 {
        0
    }

    /// Resets the [last use](Engine::last_use) of the record at `key` to unknown, after a lookup
    /// that should not count.
    fn forget_use(&self, _key: &[u8]) {}

    /// Calls `read` with a snapshot that is unaffected by later writes.
    fn with_snapshot(&self, read: ReadView<'_>) -> Result<()>;

    /// Works like [`Engine::with_snapshot`], but for a snapshot that stays open for seconds or
    /// longer. Opening the snapshot may also take seconds, but it does not pin recent writes in
    /// memory. Reads may fail in a range that [`Engine::install`] has replaced in the meantime.
    fn with_lasting_snapshot(&self, read: ReadView<'_>) -> Result<()> {
        self.with_snapshot(read)
    }

    /// Works like [`Engine::with_snapshot`], but never waits for the disk. Returns false if `read`
    /// needed data that is not in memory, in which case its results are invalid.
    fn with_memory(&self, read: ReadView<'_>) -> Result<bool>;

    /// Compacts the range `from <= key < to` to free the space that deleted keys use. This can take
    /// a long time and temporarily needs extra disk space. Anything that cannot be compacted right
    /// now is skipped.
    fn reclaim(&self, from: &[u8], to: &[u8]);

    /// Returns whether the engine is running a compaction, or is about to start one. The free space
    /// on the disk may drop until that compaction has removed its input files.
    fn is_compacting(&self) -> bool {
        false
    }

    /// Returns whether installs have left behind space that can only be freed by a
    /// [reclaim](Engine::reclaim) of all partitions. If so, the caller must run that reclaim.
    fn take_reclaim_request(&self) -> bool {
        false
    }

    /// Estimates the disk space that a range uses, including deleted and overwritten rows that have
    /// not been compacted yet.
    fn disk_bytes(&self, range: &KeyRange) -> DiskBytes;

    /// Returns the memory used by the rows that the next flush will write.
    fn unflushed_bytes(&self) -> u64 {
        0
    }

    /// Reads about `bytes` of rows starting at the key `from`, only to verify their checksums.
    /// Returns the key to continue from, or `None` after the last row. A full pass starts with an
    /// empty key.
    fn scrub(&self, _from: &[u8], _bytes: usize) -> Result<Option<Vec<u8>>> {
        Ok(None)
    }

    /// Tells the engine how much disk space is free, so that compactions do not copy more data than
    /// fits.
    fn set_free_space(&self, _bytes: u64) {}

    /// Starts a stage, which writes a range's contents to a file that stays invisible until it is
    /// installed. Any earlier stage with the same name is discarded. The name is used as a file
    /// name, and must match `[a-z0-9-]+`.
    fn stage(&self, name: &str) -> Result<Box<dyn Stage + Send>>;

    /// Replaces everything in `ranges` with the finished stage, and frees the space that the old
    /// rows used. The ranges must be in ascending order and must not overlap. The install is
    /// durable and atomic: if the node crashes partway through, opening the engine completes it.
    ///
    /// This can take several seconds, during which other ranges remain fully usable. Until it
    /// returns, the caller must not write to `ranges`, individual rows in them may be missing, and
    /// scans of them are undefined. Open snapshots may see the new rows. Calls must not run
    /// concurrently.
    fn install(&self, name: &str, ranges: &[KeyRange]) -> Result<()>;

    /// Deletes a stage, whether or not it is finished. Succeeds if the stage does not exist.
    fn discard_stage(&self, name: &str) -> Result<()>;
}

/// A range being staged by [`Engine::stage`].
pub trait Stage {
    /// Adds a key/value pair. Keys must be added in strictly ascending order.
    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()>;

    /// Makes the stage durable. If this is not called, the stage is lost, which is safe.
    fn finish(self: Box<Self>) -> Result<()>;
}
