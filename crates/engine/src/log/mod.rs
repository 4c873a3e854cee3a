//! The log that all Raft groups on a node share. A round takes one write and one `fdatasync`, no
//! matter how many groups write in it.
//!
//! # Segments
//! The log is a chain of files called segments. When a segment is full, the log syncs it and
//! creates a new one. The new segment's header records the previous segment's sequence number and
//! the offset at which its records end. As a result, only the newest segment can have a torn tail
//! after a crash.
//!
//! Every segment begins with a checkpoint that contains the metadata of all groups, which is
//! everything except their entries. An old segment is therefore needed only for its live entries.
//! Segments are dropped oldest first, and [`Log::reclaim`] moves the few live entries that prevent
//! the oldest segments from being dropped.
//!
//! # Recovery
//! Each record stores the offset up to which its segment was durable when the record was written.
//! [`SharedLog::open`] truncates the newest segment at the first invalid record, because a crash
//! may have torn that record. However, if a later record proves that the invalid record was once
//! durable, then acknowledged data has been corrupted and opening fails. Opening also fails if the
//! newest segment is missing, or if it has lost records that [`SharedLog::mark_end`] recorded as
//! durable.
//!
//! # Failures
//! After a failed write or sync, the state of the disk is unknown, so every call returns an error
//! until the log is reopened. The one exception is a failure to create a new segment, for example
//! because the disk is full. Nothing has been written in that case, so the same write can be
//! retried.

mod end_marker;
mod format;
mod index;
mod kept;
mod locations;
mod metadata;
mod page_cache;
mod payload;
mod read;
mod reclaim;
mod recovery;
mod replay;
mod segment;
mod segment_pool;
mod write;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, RwLock, RwLockReadGuard, RwLockWriteGuard};

use flin_storage::disk::{Disk, DiskFile};
use flin_storage::ids::{GroupId, LogIndex, Term};
use flin_storage::log::{Entry, GroupRecord, HardState, Log, LogEdit, LogError, Result};
use flin_storage::mutant::{Bug, is_active};

use self::end_marker::{EndMarker, Position};
use self::index::Index;
use self::page_cache::PageCache;
use self::segment::Segment;
use self::segment_pool::{SegmentPool, Sizing};
use self::write::Writer;

pub use self::format::{RECORD_BYTES_MAX, records_end};

/// The allowed values of [`LogOptions::segment_bytes`].
const SEGMENT_BYTES: std::ops::RangeInclusive<u64> = 4_096..=1 << 30;

/// The disk and memory settings of a [`SharedLog`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogOptions {
    /// The length of a segment file, from 4 KiB to 1 GiB. A record that does not fit is given a
    /// longer segment. If the disk is nearly full, the log opens with a shorter segment.
    pub segment_bytes: u64,
    /// The total file size above which [`Log::reclaim`] moves entries to free old segments. It must
    /// be at least the size of four segments.
    pub budget_bytes: u64,
    /// The memory budget for caching recent entries. Each entry counts as its data size plus 64
    /// bytes. The index uses another 24 bytes for every entry in the log.
    pub cache_bytes: u64,
    /// Whether background threads fill the next segment with zeros ahead of time, and remove,
    /// prefetch and evict old segments. Simulations turn this off because they must be
    /// deterministic.
    pub prefill: bool,
}

impl Default for LogOptions {
    fn default() -> Self {
        LogOptions {
            segment_bytes: 16 << 20,
            budget_bytes: 512 << 20,
            cache_bytes: 32 << 20,
            prefill: true,
        }
    }
}

impl LogOptions {
    fn validate(&self) -> Result<()> {
        let LogOptions { segment_bytes, budget_bytes, .. } = self;
        if !SEGMENT_BYTES.contains(segment_bytes) {
            let (min, max) = SEGMENT_BYTES.into_inner();
            let what = format!("log segment size {segment_bytes} is outside {min} to {max}");
            return Err(LogError::Refused(what));
        }
        if *budget_bytes < 4 * segment_bytes {
            let what =
                format!("log budget {budget_bytes} is less than four segments of {segment_bytes}");
            return Err(LogError::Refused(what));
        }
        Ok(())
    }
}

/// A node's shared log, stored on a [`Disk`]. See the module documentation for details.
///
/// Only one thread writes at a time. [`Log::sync`] does not block writes, and readers are not
/// blocked by writes or syncs.
#[derive(Debug)]
pub struct SharedLog<D: Disk> {
    disk: D,
    dir: PathBuf,
    budget_bytes: u64,
    index: RwLock<Index<D::File>>,
    writer: Mutex<Writer<D::File>>,
    /// A lock that serializes syncs, because the kernel reports an error to only one of two
    /// concurrent callers.
    syncing: Mutex<()>,
    pool: SegmentPool<D>,
    /// The page cache manager, or `None` if background threads are disabled.
    page_cache: Option<PageCache<D::File>>,
    end_marker: EndMarker,
    /// The first failure. Once it is set, the log only returns errors.
    stopped: OnceLock<String>,
}

impl<D: Disk> SharedLog<D> {
    /// Opens the log in `dir`, creating it if necessary. The caller must ensure that no other
    /// process is using the log (see [`crate::data_dir::DataDir`]).
    ///
    /// # Errors
    /// Returns [`LogError::Corrupt`] if durable data is corrupted or missing, [`LogError::Disk`] if
    /// the disk fails or a newer version of Flin wrote the log, and [`LogError::Refused`] if the
    /// options are invalid.
    pub fn open(disk: D, dir: &Path, options: LogOptions) -> Result<Self> {
        recovery::open(disk, dir, &options, Sizing::Fixed, D::remove)
    }

    /// Tells the active segment and all future segments to [expect unsynced
    /// writes](DiskFile::expect_unsynced_writes).
    pub fn expect_unsynced_writes(&self) {
        let mut writer = self.writer();
        writer.is_rarely_synced = true;
        writer.active.file.expect_unsynced_writes();
    }

    /// Returns the number of bytes that have been written but not yet synced.
    pub fn unsynced_bytes(&self) -> u32 {
        let writer = self.writer();
        writer.position.saturating_sub(writer.active.synced())
    }

    /// Records the log's durable end outside the segments, so that the next open detects any loss
    /// of durable data. New segments are recorded automatically. This only renames a file and does
    /// not sync anything.
    pub fn mark_end(&self) {
        let active = self.writer().active.clone();
        self.mark_end_of(&active);
    }

    /// Returns true if [`SharedLog::mark_end`] is certain to have nothing to do. Returns false
    /// instead of waiting if a write is in progress.
    pub fn is_end_marked(&self) -> bool {
        let end = self.writer.try_lock().map(|writer| Self::synced_end(&writer.active));
        end.is_ok_and(|end| self.end_marker.position() >= Some(end))
    }

    fn mark_end_of(&self, segment: &Segment<D::File>) {
        self.end_marker.advance(&self.disk, &self.dir, Self::synced_end(segment));
    }

    fn synced_end(segment: &Segment<D::File>) -> Position {
        Position { sequence: segment.sequence, offset: segment.synced() }
    }

    fn writer(&self) -> MutexGuard<'_, Writer<D::File>> {
        self.writer.lock().expect("no thread panicked while it wrote the log")
    }

    fn index(&self) -> RwLockReadGuard<'_, Index<D::File>> {
        self.index.read().expect("no thread panicked while it changed the log's index")
    }

    fn index_mut(&self) -> RwLockWriteGuard<'_, Index<D::File>> {
        self.index.write().expect("no thread panicked while it changed the log's index")
    }

    /// Returns an error if the log has stopped.
    fn check(&self) -> Result<()> {
        let Some(failed) = self.stopped.get() else { return Ok(()) };
        let act = "use the log, which stopped after an error; restart the node".to_owned();
        let source = io::Error::other(format!("an earlier attempt to {failed} failed"));
        Err(LogError::Disk { act, source })
    }

    /// Stops the log because of `error`, and returns the error.
    fn stop(&self, error: LogError) -> LogError {
        // Keep the first failure, because later failures are only its consequences.
        let _ = self.stopped.set(error.to_string());
        error
    }

    /// Makes `segment` durable up to `position`, unless it already is.
    fn sync_segment(&self, segment: &Segment<D::File>, position: u32) -> Result<()> {
        let _one_at_a_time = self.syncing.lock().expect("no thread panicked in a sync");
        self.check()?;
        if segment.synced() >= position || is_active(Bug::SkipSync) {
            return Ok(());
        }

        let synced = segment.file.sync_data();
        let synced = if is_active(Bug::IgnoreSyncError) { Ok(()) } else { synced };
        synced.map_err(|source| {
            let act = format!("sync the log segment {}", segment.path.display());
            self.stop(LogError::Disk { act, source })
        })?;

        segment.mark_synced(position);
        Ok(())
    }
}

impl<D: Disk> Log for SharedLog<D> {
    fn write(&self, edits: &[LogEdit]) -> Result<()> {
        self.write_edits(edits)
    }

    fn sync(&self) -> Result<()> {
        let (segment, position) = {
            let writer = self.writer();
            (Arc::clone(&writer.active), writer.position)
        };
        self.sync_segment(&segment, position)?;
        assert!(segment.synced() >= position, "a sync must cover everything written before it");
        Ok(())
    }

    fn groups(&self) -> Vec<(GroupId, GroupRecord)> {
        let index = self.index();
        index.groups.iter().map(|(id, group)| (*id, group.metadata.record)).collect()
    }

    fn hard_state(&self, group: GroupId) -> HardState {
        self.index().metadata(group).map(|metadata| metadata.hard_state).unwrap_or_default()
    }

    fn first_index(&self, group: GroupId) -> LogIndex {
        self.index().base(group).next()
    }

    fn last_index(&self, group: GroupId) -> LogIndex {
        self.index().metadata(group).map_or(LogIndex(0), |metadata| metadata.last)
    }

    fn term(&self, group: GroupId, index: LogIndex) -> Result<Term> {
        self.check()?;
        let log = self.index();
        log.check_range(group, log.base(group), index)?;
        // For a group that was never hosted here, only index zero is in range, and its term is
        // zero.
        Ok(log.groups.get(&group).and_then(|group| group.term(index)).unwrap_or_default())
    }

    fn entries(
        &self,
        group: GroupId,
        from: LogIndex,
        to: LogIndex,
        bytes_max: u64,
    ) -> Result<Vec<Entry>> {
        self.check()?;
        let sources = self.index().locate_range(group, from, to, bytes_max)?;
        read::fetch(group, &sources)
    }

    fn prefetched_entries(
        &self,
        group: GroupId,
        from: LogIndex,
        to: LogIndex,
        bytes_max: u64,
    ) -> Result<Vec<Entry>> {
        self.check()?;
        let index = self.index();
        let mut sources = index.locate_range(group, from, to, bytes_max)?;
        if let Some(page_cache) = &self.page_cache {
            page_cache.truncate_at_cold_segment(&index, &mut sources);
        }
        drop(index);
        read::fetch(group, &sources)
    }

    fn size_bytes(&self) -> u64 {
        self.index().segments_bytes() + self.pool.size_bytes()
    }

    fn reclaim_within(&self, bytes_max: u64) -> Result<()> {
        self.reclaim_segments(bytes_max)
    }

    fn older_than(&self, kept_bytes: u64) -> Vec<(GroupId, LogIndex)> {
        self.index().older_than(kept_bytes)
    }

    fn reclaim(&self) -> Result<()> {
        self.reclaim_segments(self.budget_bytes)
    }
}
