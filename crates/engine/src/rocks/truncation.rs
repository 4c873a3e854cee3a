//! Frees the space of deleted tables in small steps.
//!
//! A file system that discards freed blocks takes about a millisecond per megabyte, and log syncs
//! are blocked during that time. RocksDB [paces](super::deletion) the deletion of whole files, but
//! its C API cannot make the steps any smaller. A thread therefore holds the newest tables open,
//! since compactions delete those most often. Deleting an open table frees no space, and the thread
//! then truncates it step by step.
//!
//! Invariant: **a file is only truncated once it has been unlinked.** Both the directory listing
//! and the link count must confirm this, because some file systems do not maintain link counts. A
//! crash leaves nothing to clean up.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use std::{io, mem};

/// The maximum number of files that are kept open.
const FILES_MAX: usize = 32;
/// The approximate amount of space that the open files can occupy. With less free space than this,
/// deleted tables are freed immediately.
const FREE_BYTES_MIN: u64 = 2 << 30;
/// How often the thread checks for new and deleted tables.
const SCAN_INTERVAL: Duration = Duration::from_millis(500);
const STEP_BYTES: u64 = 2 << 20;
/// The pause after each step. The actual pause is this value divided by the number of files waiting
/// to be truncated. Pausing frees a compaction's input files gradually over several seconds, so
/// that new tables can reuse their pages in the page cache.
const PAUSE: Duration = Duration::from_millis(256);

/// A handle to the truncation thread, which stops when the handle is dropped.
#[derive(Debug)]
pub(super) struct Truncator {
    has_space: Arc<AtomicBool>,
    thread: Option<(SyncSender<()>, JoinHandle<()>)>,
}

#[derive(Default)]
struct OpenTables {
    /// The live tables by file number. Newer tables have higher numbers.
    live: BTreeMap<u64, File>,
    deleted: VecDeque<File>,
    /// The highest file number seen so far.
    newest: u64,
}

impl Truncator {
    /// Starts a thread that watches the tables of the database in `dir`.
    pub(super) fn start(dir: PathBuf) -> io::Result<Self> {
        let (stop, stopped) = mpsc::sync_channel(0);
        let has_space = Arc::new(AtomicBool::new(true));
        let shared = has_space.clone();
        let thread = thread::Builder::new().name("flin-truncate".to_owned());
        let thread = thread.spawn(move || run(&dir, &shared, &stopped))?;
        Ok(Truncator { has_space, thread: Some((stop, thread)) })
    }

    pub(super) fn set_free_space(&self, bytes: u64) {
        self.has_space.store(bytes >= FREE_BYTES_MIN, Ordering::Relaxed);
    }
}

impl Drop for Truncator {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.thread.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}

fn run(dir: &Path, has_space: &AtomicBool, stopped: &Receiver<()>) {
    let mut tables = OpenTables::default();
    let mut next_scan = Instant::now();
    loop {
        if Instant::now() >= next_scan {
            // It is safe to close all files, because a table that is not open here is freed when
            // RocksDB deletes it.
            if !has_space.load(Ordering::Relaxed) || tables.scan(dir).is_err() {
                tables = OpenTables::default();
            }
            next_scan = Instant::now() + SCAN_INTERVAL;
        }

        let pause = tables.step().unwrap_or(SCAN_INTERVAL);
        if stopped.recv_timeout(pause) != Err(RecvTimeoutError::Timeout) {
            return;
        }
    }
}

impl OpenTables {
    /// Opens the new tables in `dir` and queues the deleted tables for truncation.
    fn scan(&mut self, dir: &Path) -> io::Result<()> {
        let mut listed = BTreeMap::new();
        for entry in dir.read_dir()? {
            let path = entry?.path();
            listed.extend(table_number(&path).map(|number| (number, path)));
        }

        for (number, file) in mem::take(&mut self.live) {
            if listed.contains_key(&number) {
                self.live.insert(number, file);
            } else if file.metadata()?.nlink() == 0 {
                self.deleted.push_back(file);
            }
        }

        for (&number, path) in listed.range(self.newest.saturating_add(1)..).rev().take(FILES_MAX) {
            self.newest = self.newest.max(number);
            // The file may have been deleted since it was listed.
            let Ok(file) = File::options().write(true).open(path) else { continue };
            if file.metadata()?.nlink() > 0 {
                self.live.insert(number, file);
            }
            if self.live.len() + self.deleted.len() > FILES_MAX {
                self.live.pop_first();
            }
        }
        Ok(())
    }

    /// Truncates a deleted table by one step and returns the pause before the next step. Returns
    /// `None` if there is no deleted table.
    fn step(&mut self) -> Option<Duration> {
        let file = self.deleted.front()?;
        let pause = PAUSE / self.deleted.len() as u32;

        // Truncate to an aligned length. If the file ended in the middle of a block, the kernel
        // would have to read and rewrite that block.
        let length = file.metadata().map_or(0, |metadata| metadata.len());
        let rest = length.next_multiple_of(STEP_BYTES).saturating_sub(STEP_BYTES);
        if rest == 0 || file.set_len(rest).is_err() {
            self.deleted.pop_front();
        }
        Some(pause)
    }
}

/// Parses the number from a `<number>.sst` file name, even if the file has been renamed to trash
/// and is awaiting deletion.
fn table_number(path: &Path) -> Option<u64> {
    let name = path.file_name()?.to_str()?;
    name.trim_end_matches(".trash").strip_suffix(".sst")?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::{fs, iter};

    use super::*;

    const TABLE_BYTES: u64 = 2 * STEP_BYTES + 100;

    fn create(dir: &Path, number: usize) -> (PathBuf, File) {
        let path = dir.join(format!("{number:06}.sst"));
        let file = File::create(&path).expect("a file");
        file.set_len(TABLE_BYTES).expect("a length");
        (path, file)
    }

    fn length(file: &File) -> u64 {
        file.metadata().expect("it is open").len()
    }

    #[test]
    fn deleted_table_is_truncated_step_by_step() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut tables = OpenTables::default();
        let (path, file) = create(dir.path(), 7);
        tables.scan(dir.path()).unwrap();
        fs::rename(&path, path.with_extension("sst.trash")).unwrap();
        tables.scan(dir.path()).unwrap();
        assert_eq!(tables.step(), None);

        fs::remove_file(path.with_extension("sst.trash")).unwrap();
        tables.scan(dir.path()).unwrap();
        let lengths: Vec<_> = iter::from_fn(|| tables.step().map(|_| length(&file))).collect();
        assert_eq!(lengths, [2 * STEP_BYTES, STEP_BYTES, STEP_BYTES]);
    }

    #[test]
    fn table_file_that_still_has_a_link_is_not_truncated() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut tables = OpenTables::default();
        let [live, renamed, linked, replaced] =
            [1, 2, 3, 4].map(|number| create(dir.path(), number));
        tables.scan(dir.path()).unwrap();

        fs::rename(&renamed.0, dir.path().join(".nfs0001")).unwrap();
        fs::hard_link(&linked.0, dir.path().join("backup")).unwrap();
        fs::remove_file(&linked.0).unwrap();
        fs::copy(&replaced.0, dir.path().join("copy")).unwrap();
        fs::rename(dir.path().join("copy"), &replaced.0).unwrap();
        tables.scan(dir.path()).unwrap();

        assert_eq!(tables.step(), None);
        let lengths = [live, renamed, linked, replaced].map(|(_, file)| length(&file));
        assert_eq!(lengths, [TABLE_BYTES; 4]);
        assert!(tables.live.into_keys().eq([1, 4]), "the others must not stay open");
    }

    #[test]
    fn only_the_newest_tables_stay_open() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut tables = OpenTables::default();
        for numbers in [1..=40, 41..=45] {
            numbers.for_each(|number| drop(create(dir.path(), number)));
            tables.scan(dir.path()).unwrap();
        }
        assert!(tables.live.into_keys().eq(46 - FILES_MAX as u64..=45));
    }
}
