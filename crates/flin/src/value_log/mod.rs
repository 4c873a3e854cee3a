//! The value log: long strings stay where the log has written them, and the engine gets pointers
//! (ADR 66).
//!
//! RocksDB would write each value again in a flush, and again in each compaction. With pointers its
//! rows are small, and a value is written once, unless the [collector](crate::collector) moves it.
//! The idea is that of Lu et al., *WiscKey* (FAST 2016).
//!
//! ```text
//!   batch -> log entry -> record with a pointer -> table -> RocksDB
//!                |                                   |
//!                v                                   v
//!        segment, mapped ----------------------> resolver -> reads, scans, backups
//! ```
//!
//! Take `set(k, v)`: the entry has `v` at some offset, and the record of `k` gets that offset. A
//! later `expire(k)` copies the pointer like any value. After a crash the replay stores `v` in the
//! record, which is always right.
//!
//! Invariants:
//! - **No pointer is durable before its value.** Each drain of the table first syncs the log.
//! - **A pointer stays with its key, and only the newest entries make new ones.** So a snapshot
//!   shows all keys that can ever need an older segment.
//! - **A file is released only after a flush without pointers to it.** A crash brings none back
//!   then.
//! - **No value is returned without a check of its checksum.** A snapshot holds its files, even if
//!   they are removed.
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

/// The log of a database, and its segments that have values.
pub(crate) struct ValueLog<D: ValueDisk> {
    pub log: Arc<SharedLog<D>>,
    disk: D,
    dir: PathBuf,
    files: ArcSwap<Files>,
}

/// The files with values at one moment.
#[derive(Clone, Default)]
pub(crate) struct Files {
    pub by_segment: BTreeMap<u64, Arc<dyn ValueFile>>,
    /// The size of all.
    pub bytes: u64,
    /// How many were released since the database was opened.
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

    /// The room on the disk. If that is unknown, writes find out.
    pub fn free_bytes(&self) -> u64 {
        self.disk.free_bytes(&self.dir).unwrap_or(u64::MAX)
    }

    /// Lets pointers lead into an entry, and returns its segment and its offset; `None` if the
    /// segment is short, or the system refuses to map it. One thread calls it at a time.
    pub fn keep(&self, group: GroupId, index: LogIndex) -> Option<(u64, u32)> {
        let (segment, offset) = self.log.position_of(group, index)?;
        if !self.files().by_segment.contains_key(&segment) {
            let file = self.disk.map(&self.log.path_of(segment)).ok()?;
            self.log.keep(segment);
            self.change_files(|files| files.insert(segment, file.clone()));
        }
        Some((segment, offset))
    }

    /// Gives up a file that the log has dropped, and to which no record points, not even after a
    /// crash. It is removed unless it `may_be_reused`. Returns whether it was removed.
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
