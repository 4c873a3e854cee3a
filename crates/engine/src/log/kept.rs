//! Segments that outlive their entries, because an embedded database reads values from them (ADR
//! 66).
//!
//! When the log drops a *kept* segment, it renames `<sequence>.log` to `<sequence>.values`, and
//! forgets it. After a crash the file has one of both names. Which segments were kept is not
//! stored, so all that are found at opening count as kept. Short segments are the exception: they
//! are never kept, so a process that writes little leaves no file behind.
//!
//! A file whose values are no longer needed can become a new segment. That spares the kernel
//! freeing its pages and blocks, and finding others. It keeps its name until then, so after a crash
//! it is a kept segment that nobody reads.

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
    /// As [`SharedLog::open`], for a log that starts with a short segment and may have kept
    /// segments. Also returns the sequence numbers and files of the kept segments.
    ///
    /// # Errors
    /// As [`SharedLog::open`].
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
        let sealed: Vec<u64> = (log.index().segments.values().rev().skip(1))
            .filter(|usage| log.may_keep(&usage.segment))
            .map(|usage| usage.segment.sequence)
            .collect();
        sealed.iter().for_each(|sequence| log.keep(*sequence));
        let sealed = sealed.into_iter().map(|sequence| (sequence, log.path_of(sequence)));
        let kept = dropped.chain(sealed).collect();
        Ok((log, kept))
    }

    /// The segment that has an entry, and the offset of the entry's data in it. Returns `None` if
    /// the segment is too short to be kept.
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

    /// The path that a segment has until it is dropped.
    pub fn path_of(&self, sequence: u64) -> PathBuf {
        segment_path(&self.dir, sequence)
    }

    /// Keeps a segment.
    ///
    /// # Panics
    /// If it was dropped.
    pub fn keep(&self, sequence: u64) {
        self.index().segments[&sequence].segment.is_kept.store(true, Ordering::Relaxed);
    }

    /// The sequence number of the segment that is being written.
    pub fn active_segment(&self) -> u64 {
        self.writer().active.sequence
    }

    /// Begins a new short segment, so that the last one can be dropped.
    ///
    /// # Errors
    /// As a write.
    pub fn begin_segment(&self) -> Result<()> {
        self.rotate(&mut self.writer(), SegmentLength::of(self.pool.short_bytes()))
    }

    /// Makes the names of the dropped segments durable. With its old name and new content a file
    /// would look like a damaged segment.
    ///
    /// # Errors
    /// Those of the file system.
    pub fn sync_kept_names(&self) -> io::Result<()> {
        self.disk.sync_dir(&self.dir)
    }

    /// Releases a kept segment that the log has dropped, and returns whether it was removed. If it
    /// `may_be_overwritten`, which needs [`SharedLog::sync_kept_names`] before, the file waits for
    /// the next new segment or for [`SharedLog::remove_released`]. After a power failure it may be
    /// there again.
    ///
    /// # Errors
    /// Those of the file system.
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

    /// The size of the released files that wait.
    pub fn released_bytes(&self) -> u64 {
        self.pool.released_bytes()
    }

    /// Removes one of them.
    ///
    /// # Errors
    /// Those of the file system.
    pub fn remove_released(&self) -> Result<()> {
        let act = format!("remove a released file in {}", self.dir.display());
        let removed = self.pool.use_released(|path| self.disk.remove(path));
        removed.map(drop).map_err(|source| LogError::Disk { act, source })
    }
}

/// Takes the segment at `path` out of the log, and keeps its content.
pub(super) fn set_aside<D: Disk>(disk: &D, path: &Path) -> io::Result<()> {
    disk.rename(path, &path.with_extension(KEPT_EXTENSION))
}
