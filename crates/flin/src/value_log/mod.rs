//! The value log. Long strings stay where the log wrote them, and the engine stores pointers to
//! them (docs/internals/embedded.md).
//!
//! RocksDB would rewrite each value in a flush and again in every compaction. With pointers, its
//! rows are small, and each value is written only once unless the [collector](crate::collector)
//! moves it. The idea comes from Lu et al., *WiscKey* (FAST 2016).
//!
//! ```text
//!   batch -> log entry -> record with a pointer -> row cache -> RocksDB
//!                |                                   |
//!                v                                   v
//!        segment, mapped ----------------------> resolver -> reads, scans, backups
//! ```
//!
//! For example, the log entry for `set(k, v)` contains `v` at some offset, and the record for `k`
//! stores that offset. A later `expire(k)` copies the pointer as it would any other value. After a
//! crash, the replay stores `v` directly in the record, which is always correct.
//!
//! Invariants:
//! - **A pointer never becomes durable before its value.** Every flush of the row cache syncs the
//!   log first.
//! - **No write creates a pointer into an old segment, or copies a pointer to another key.** A file
//!   is therefore unused once the keys that point to it in a snapshot have been rewritten.
//! - **A file is released only after a flush that leaves no pointers to it.** A crash therefore
//!   cannot bring such a pointer back.
//! - **Every value is verified against its checksum before it is returned.** A snapshot keeps its
//!   files readable, even if they are removed.
//! - **A file is overwritten only if no reader holds it.**

mod file;
mod resolver;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use flin_engine::log::{LogOptions, SharedLog};
use flin_storage::ids::{GroupId, LogIndex};
use flin_storage::log::LogError;

pub(crate) use self::file::{ValueDisk, ValueFile};
pub(crate) use self::resolver::{Resolver, block_of};

/// A database's log, together with the segments that contain values.
pub(crate) struct ValueLog<D: ValueDisk> {
    pub log: Arc<SharedLog<D>>,
    disk: D,
    dir: PathBuf,
    files: ArcSwap<Files>,
}

/// The set of value files at one point in time.
#[derive(Clone, Default)]
pub(crate) struct Files {
    pub by_segment: BTreeMap<u64, Arc<dyn ValueFile>>,
    /// The total size of the files.
    pub bytes: u64,
    /// The number of files released since the database was opened.
    pub released: u64,
}

impl Files {
    fn insert(&mut self, segment: u64, file: Arc<dyn ValueFile>) {
        self.bytes += file.size_bytes();
        self.by_segment.insert(segment, file);
    }
}

impl<D: ValueDisk> ValueLog<D> {
    /// Opens the log in `dir`, or creates it.
    pub fn open(disk: D, dir: &Path, options: LogOptions) -> Result<Self, LogError> {
        let (log, kept) = SharedLog::open_with_kept(disk.clone(), dir, options)?;
        let mut files = Files::default();
        for (segment, path) in kept {
            let act = format!("map {} into memory", path.display());
            files
                .insert(segment, disk.map(&path).map_err(|source| LogError::Disk { act, source })?);
        }
        let files = ArcSwap::from_pointee(files);
        Ok(ValueLog { log: Arc::new(log), disk, dir: dir.to_owned(), files })
    }

    pub fn files(&self) -> Guard<Arc<Files>> {
        self.files.load()
    }

    /// Returns the free space on the disk. If it cannot be measured, it is assumed to be unlimited,
    /// and writes find out when the disk is full.
    pub fn free_bytes(&self) -> u64 {
        self.disk.free_bytes(&self.dir).unwrap_or(u64::MAX)
    }

    /// Keeps the segment that contains an entry, so that pointers can refer to the entry. Returns
    /// the segment and the entry's offset, or `None` if the segment is short or the operating
    /// system cannot map it. Only one thread may call this at a time.
    pub fn keep(&self, group: GroupId, index: LogIndex) -> Option<(u64, u32)> {
        let (segment, offset) = self.log.position_of(group, index)?;
        if !self.files().by_segment.contains_key(&segment) {
            let file = self.disk.map(&self.log.path_of(segment)).ok()?;
            self.log.keep(segment);
            self.change_files(|files| files.insert(segment, file.clone()));
        }
        Some((segment, offset))
    }

    /// Releases a file that the log has dropped and that no record points to, not even after a
    /// crash. The file is removed unless `may_be_reused` is set and no reader holds it. Returns
    /// whether the file was removed.
    pub fn release(&self, segment: u64, may_be_reused: bool) -> Result<bool, LogError> {
        let Some(mut file) = self.files().by_segment.get(&segment).cloned() else {
            return Ok(false);
        };
        self.change_files(|files| {
            files.by_segment.remove(&segment);
            files.bytes -= file.size_bytes();
            files.released += 1;
        });

        let has_no_reader = Arc::get_mut(&mut file).is_some();
        self.log
            .release_kept(segment, may_be_reused && has_no_reader)
            .inspect_err(|_| self.change_files(|files| files.insert(segment, file.clone())))
    }

    fn change_files(&self, change: impl Fn(&mut Files)) {
        self.files.rcu(|files| {
            let mut files = Files::clone(files);
            change(&mut files);
            files
        });
    }
}
