//! Segments that outlive their entries because an embedded database reads values from them
//! (docs/internals/embedded.md).
//!
//! When the log drops a *kept* segment, it renames `<sequence>.log` to `<sequence>.values` and
//! stops tracking the file. After a crash, the file has one of the two names. The log does not
//! persist which segments were kept, so it treats every segment that it finds on opening as kept.
//! The exception is short segments, which are never kept, so that a process that writes little
//! leaves no files behind.
//!
//! A file whose values are no longer needed can be reused as a new segment, which saves the kernel
//! from freeing the file's pages and blocks and allocating new ones. The file keeps its name until
//! it is reused, so after a crash it appears as a kept segment that is never read.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use flin_storage::disk::{Disk, DiskFile};
use flin_storage::ids::{GroupId, LogIndex};
use flin_storage::log::{LogError, Result};

use super::payload::ENTRY_HEADER_BYTES;
use super::segment::{KEPT_EXTENSION, Segment, segment_path};
use super::segment_pool::{SHORT_SEGMENT_BYTES, Sizing};
use super::write::SegmentLength;
use super::{LogOptions, SharedLog, recovery};
use crate::disk::if_exists;

impl<D: Disk> SharedLog<D> {
    /// Opens the log like [`SharedLog::open`], except that the log starts with a short segment and
    /// may have kept segments. Also returns the sequence number and path of each kept segment.
    ///
    /// # Errors
    /// Fails in the same cases as [`SharedLog::open`].
    pub fn open_with_kept(
        disk: D,
        dir: &Path,
        options: LogOptions,
    ) -> Result<(Self, Vec<(u64, PathBuf)>)> {
        let log = recovery::open(disk, dir, &options, Sizing::Growing, set_aside)?;
        let act = format!("list {}", dir.display());
        let names = log.disk.list(dir).map_err(|source| LogError::Disk { act, source })?;

        let dropped = names.iter().filter_map(|name| {
            let sequence = name.strip_suffix(KEPT_EXTENSION)?.strip_suffix('.')?.parse().ok()?;
            Some((sequence, dir.join(name)))
        });

        // The log does not persist which segments were kept, so keep every sealed segment that
        // qualifies.
        let sealed: Vec<u64> = (log.index().segments.values().rev().skip(1))
            .filter(|usage| log.may_keep(&usage.segment))
            .map(|usage| usage.segment.sequence)
            .collect();
        sealed.iter().for_each(|sequence| log.keep(*sequence));

        let sealed = sealed.into_iter().map(|sequence| (sequence, log.path_of(sequence)));
        let kept = dropped.chain(sealed).collect();
        Ok((log, kept))
    }

    /// Returns the sequence number of the segment that contains an entry, and the offset of the
    /// entry's data in that segment. Returns `None` if the segment is too short to be kept.
    pub fn position_of(&self, group: GroupId, index: LogIndex) -> Option<(u64, u32)> {
        let log = self.index();
        let location = *log.groups.get(&group)?.locations.get(index)?;
        let may_keep = self.may_keep(&log.segments.get(&location.segment)?.segment);
        may_keep.then_some((location.segment, location.offset + ENTRY_HEADER_BYTES as u32))
    }

    fn may_keep(&self, segment: &Segment<D::File>) -> bool {
        segment.length > SHORT_SEGMENT_BYTES || segment.length >= self.pool.segment_bytes()
    }

    /// Limits new segments to about `bytes`, so that they fit on a nearly full disk.
    pub fn limit_segments(&self, bytes: u64) {
        self.pool.limit_length(bytes);
    }

    /// Returns the path that a segment has until the log drops it.
    pub fn path_of(&self, sequence: u64) -> PathBuf {
        segment_path(&self.dir, sequence)
    }

    /// Marks a segment as kept.
    ///
    /// # Panics
    /// Panics if the segment has already been dropped.
    pub fn keep(&self, sequence: u64) {
        self.index().segments[&sequence].segment.is_kept.store(true, Ordering::Relaxed);
    }

    /// Returns the sequence number of the active segment.
    pub fn active_segment(&self) -> u64 {
        self.writer().active.sequence
    }

    /// Starts a new short segment so that the current segment can be dropped.
    ///
    /// # Errors
    /// Fails in the same cases as a write.
    pub fn begin_segment(&self) -> Result<()> {
        self.rotate(&mut self.writer(), SegmentLength::of(self.pool.short_bytes()))
    }

    /// Makes the renames of dropped segments durable. Otherwise a reused file could reappear after
    /// a crash with its old name and new content, and would look like a corrupted segment.
    ///
    /// # Errors
    /// Returns any file system error.
    pub fn sync_kept_names(&self) -> io::Result<()> {
        self.disk.sync_dir(&self.dir)
    }

    /// Releases a kept segment that the log has dropped, and returns whether its file was removed.
    ///
    /// If `may_be_overwritten` is set, the file is retained until it is reused for the next new
    /// segment or deleted by [`SharedLog::remove_released`]. In that case the caller must call
    /// [`SharedLog::sync_kept_names`] first. A released file may reappear after a power failure.
    ///
    /// # Errors
    /// Returns any file system error.
    pub fn release_kept(&self, sequence: u64, may_be_overwritten: bool) -> Result<bool> {
        let path = self.path_of(sequence).with_extension(KEPT_EXTENSION);
        let has_usual_length = |file: D::File| file.len().ok() == Some(self.pool.segment_bytes());
        if may_be_overwritten && self.disk.open(&path).is_ok_and(has_usual_length) {
            self.pool.release(path);
            return Ok(false);
        }

        let failed = |source| LogError::Disk { act: format!("remove {}", path.display()), source };
        if_exists(self.disk.remove(&path)).map(|removed| removed.is_some()).map_err(failed)
    }

    /// Returns the total size of the released files that are waiting to be reused or removed.
    pub fn released_bytes(&self) -> u64 {
        self.pool.released_bytes()
    }

    /// Removes one of the released files.
    ///
    /// # Errors
    /// Returns any file system error.
    pub fn remove_released(&self) -> Result<()> {
        let act = format!("remove a released file in {}", self.dir.display());
        let removed = self.pool.use_released(|path| self.disk.remove(path));
        removed.map(drop).map_err(|source| LogError::Disk { act, source })
    }
}

/// Removes the segment at `path` from the log by renaming it, which preserves its content.
pub(super) fn set_aside<D: Disk>(disk: &D, path: &Path) -> io::Result<()> {
    disk.rename(path, &path.with_extension(KEPT_EXTENSION))
}
