//! A pool of preallocated and recycled segment files, which saves the writer from waiting when it
//! needs a new segment.
//!
//! - A file whose blocks have been written before syncs several times faster than a newly allocated
//!   file, because the file system does not have to commit its journal on every sync. The pool
//!   therefore recycles the files of dropped segments, and a background thread fills new files with
//!   zeros ahead of time.
//! - The same thread removes the files that are not recycled, pausing after each one. On a file
//!   system that discards freed blocks, removing a file takes tens of milliseconds and blocks syncs
//!   during that time. The pauses matter because the log can drop a gigabyte in one go when a
//!   follower catches up.
//!
//! An embedded database's log [grows](Sizing::Growing) instead, because most embedded databases are
//! small and are opened for only a few writes.
//!
//! A free file is named `spare-<number>` and is renamed when it becomes a segment. Recycled files
//! are not erased. A record's checksum covers its segment's sequence number, so old records cannot
//! be mistaken for new ones.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::Duration;
use std::{io, mem};

use flin_storage::disk::{Disk, DiskFile};
use flin_storage::log::bytes_to_compact;

use super::LogOptions;
use super::segment::Segment;
use crate::disk::if_exists;

/// The number of zero bytes written to a new file between two syncs. The value is small so that
/// these syncs do not delay the log's own syncs for long.
const FILL_BYTES: usize = 128 << 10;

/// The rate at which the background thread removes segments, unless the log is growing faster than
/// that.
const REMOVED_BYTES_PER_SECOND: f64 = (128 << 20) as f64;

/// The length of the first segment of a growing log, or of any log on a nearly full disk. Segments
/// this short are never [kept](super::kept), so raising this length would cause stored values to be
/// deleted.
pub(super) const SHORT_SEGMENT_BYTES: u64 = 256 << 10;
/// The factor by which each segment of a growing log is longer than the previous one.
const GROWTH_FACTOR: u64 = 8;

/// The policy for choosing the length of a log's segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sizing {
    /// All segments have the usual length.
    Fixed,
    /// The log starts with a short segment each time it is opened, and its segments then grow to
    /// the usual length. It keeps no free files until its segments reach that length, and leaves
    /// none behind when it is closed.
    Growing,
}

/// A file that can become a segment. Its content is irrelevant.
#[derive(Debug)]
pub(super) struct FreeFile<F> {
    pub path: PathBuf,
    pub file: F,
}

/// The free files, which all have the usual segment length, and the thread that maintains them.
#[derive(Debug)]
pub(super) struct SegmentPool<D: Disk> {
    shared: Arc<Shared<D>>,
    /// The background thread, or `None` if the caller removes retired files itself, as in a
    /// simulation.
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug)]
struct Shared<D: Disk> {
    disk: D,
    dir: PathBuf,
    segment_bytes: u64,
    sizing: Sizing,
    /// The maximum number of free files, which matches the number of segments that one compaction
    /// drops. Every file that is not recycled has to be replaced by a newly filled one.
    free_files_max: usize,
    state: Mutex<State<D::File>>,
    /// The condition variable that wakes the thread when there is work to do.
    changed: Condvar,
}

#[derive(Debug)]
struct State<F> {
    free: Vec<FreeFile<F>>,
    /// The files that were [released](SegmentPool::release). They also have the usual length.
    released: Vec<PathBuf>,
    /// The number to use in the name of the next free file.
    next_number: u64,
    /// Whether the thread should prepare a new file when no file is free.
    refill: bool,
    /// The dropped segments whose files the thread still has to recycle or remove, oldest first.
    retired: Vec<Arc<Segment<F>>>,
    /// The maximum total size of the free files, which is the part of the budget that the segments
    /// do not use.
    free_bytes_max: u64,
    /// See [`SegmentPool::limit_length`].
    length_max: u64,
    /// An error from the background thread, which the next call to [`SegmentPool::retire`] returns.
    failed: Option<io::Error>,
    closed: bool,
}

impl<D: Disk> SegmentPool<D> {
    /// Opens the free files listed in `names`. Files that must not be recycled or have the wrong
    /// length are removed.
    pub fn open(
        disk: &D,
        dir: &Path,
        options: &LogOptions,
        sizing: Sizing,
        names: &[String],
        recycle: bool,
    ) -> io::Result<Self> {
        let LogOptions { segment_bytes, budget_bytes, prefill, .. } = *options;
        let free_files_max = (bytes_to_compact(budget_bytes) / segment_bytes).max(2) as usize;
        let recycle = recycle && sizing == Sizing::Fixed;
        let mut state = State {
            free: Vec::new(),
            released: Vec::new(),
            next_number: 1,
            refill: sizing == Sizing::Fixed,
            retired: Vec::new(),
            free_bytes_max: 0,
            length_max: u64::MAX,
            failed: None,
            closed: false,
        };

        for name in names {
            let Some(number) = parse_free_file_name(name) else { continue };
            state.next_number = state.next_number.max(number + 1);
            let path = dir.join(name);
            let file = disk.open(&path)?;
            if recycle && state.free.len() < free_files_max && file.len()? == segment_bytes {
                state.free.push(FreeFile { path, file });
            } else {
                disk.remove(&path)?;
            }
        }

        let shared = Arc::new(Shared {
            disk: disk.clone(),
            dir: dir.to_path_buf(),
            segment_bytes,
            sizing,
            free_files_max,
            state: Mutex::new(state),
            changed: Condvar::new(),
        });
        let thread = if prefill { Some(spawn(shared.clone())?) } else { None };
        Ok(SegmentPool { shared, thread })
    }

    /// Returns the usual segment length.
    pub fn segment_bytes(&self) -> u64 {
        self.shared.segment_bytes
    }

    /// Returns the length of a short segment, capped at the usual length.
    pub fn short_bytes(&self) -> u64 {
        SHORT_SEGMENT_BYTES.min(self.shared.segment_bytes)
    }

    /// Returns the length of the segment that follows a segment of `previous_bytes`. Pass zero to
    /// get the length of the first segment.
    pub fn length_after(&self, previous_bytes: u64) -> u64 {
        let usual = self.shared.segment_bytes;
        if self.shared.sizing == Sizing::Fixed {
            return usual;
        }

        let grown = previous_bytes.saturating_mul(GROWTH_FACTOR);
        grown.min(self.shared.state().length_max).clamp(self.short_bytes(), usual)
    }

    /// Limits the new segments of a growing log to about `bytes`, and removes any free files that
    /// exceed the limit.
    pub fn limit_length(&self, bytes: u64) {
        let length_max = bytes.checked_ilog2().map_or(0, |exponent| 1 << exponent);
        self.shared.state().length_max = length_max;
        if length_max < self.shared.segment_bytes {
            self.shared.remove_free_files();
        }
    }

    /// Returns the total size of the free files.
    pub fn size_bytes(&self) -> u64 {
        self.shared.state().free.len() as u64 * self.shared.segment_bytes
    }

    /// Returns a file of `length` bytes. Reuses a free file of that length if there is one, and
    /// otherwise creates a new file.
    pub fn take(&self, length: u64) -> io::Result<FreeFile<D::File>> {
        if length != self.shared.segment_bytes {
            // If the next segment will have the usual length, start preparing a file for it.
            let reaches_usual_length = self.length_after(length) == self.shared.segment_bytes;
            if self.shared.sizing == Sizing::Growing && reaches_usual_length {
                self.shared.state().refill = true;
                self.shared.changed.notify_all();
            }
            return self.shared.create(length);
        }

        let open = |path: &Path| {
            self.shared.disk.open(path).map(|file| FreeFile { path: path.to_owned(), file })
        };
        if let Some(free) = self.use_released(open)? {
            return Ok(free);
        }

        let free = {
            let mut state = self.shared.state();
            state.refill = true;
            state.free_bytes_max = state.free_bytes_max.saturating_sub(length);
            self.shared.changed.notify_all();
            state.free.pop()
        };
        free.map_or_else(|| self.shared.create(length), Ok)
    }

    /// Offers the file at `path` for reuse as a segment, ahead of any free file. The file does not
    /// count towards the budget.
    pub fn release(&self, path: PathBuf) {
        self.shared.state().released.push(path);
    }

    /// Returns the total size of the released files.
    pub fn released_bytes(&self) -> u64 {
        self.shared.state().released.len() as u64 * self.shared.segment_bytes
    }

    /// Takes a released file out of the pool and calls `act` on it. The file is put back if `act`
    /// fails.
    pub fn use_released<T>(
        &self,
        act: impl FnOnce(&Path) -> io::Result<T>,
    ) -> io::Result<Option<T>> {
        let Some(path) = self.shared.state().released.pop() else { return Ok(None) };
        if_exists(act(&path)).inspect_err(|_| self.release(path))
    }

    /// Recycles the files of dropped segments as long as the free files total at most
    /// `free_bytes_max`, and removes the rest. The background thread does this asynchronously.
    /// Without a thread, the work is done before the call returns.
    ///
    /// # Errors
    /// Fails if the work fails, or if the thread failed on files that were retired earlier.
    pub fn retire(
        &self,
        dropped: Vec<Arc<Segment<D::File>>>,
        free_bytes_max: u64,
    ) -> io::Result<()> {
        let mut state = self.shared.state();
        state.free_bytes_max = free_bytes_max;
        if self.thread.is_none() {
            drop(state);
            return self.shared.recycle_or_remove(dropped);
        }

        state.retired.extend(dropped);
        self.shared.changed.notify_all();
        state.failed.take().map_or(Ok(()), Err)
    }
}

impl<D: Disk> Drop for SegmentPool<D> {
    fn drop(&mut self) {
        self.shared.state().closed = true;
        self.shared.changed.notify_all();
        if let Some(thread) = self.thread.take() {
            // The thread only panics if the lock is poisoned, and the thread that poisoned the lock
            // has already reported its own panic.
            let _ = thread.join();
        }
        if self.shared.sizing == Sizing::Growing {
            self.shared.remove_free_files();
        }
    }
}

impl<D: Disk> Shared<D> {
    fn state(&self) -> MutexGuard<'_, State<D::File>> {
        self.state.lock().expect("nothing panics while it holds the list of free files")
    }

    fn next_path(&self, state: &mut State<D::File>) -> PathBuf {
        state.next_number += 1;
        self.dir.join(format!("spare-{}", state.next_number - 1))
    }

    fn create(&self, length: u64) -> io::Result<FreeFile<D::File>> {
        let path = self.next_path(&mut self.state());
        let file = self.disk.create(&path)?;
        // If the removal also fails, the file is removed the next time the log is opened.
        file.allocate(length).inspect_err(|_| drop(self.disk.remove(&path)))?;
        Ok(FreeFile { path, file })
    }

    fn remove_free_files(&self) {
        let free = mem::take(&mut self.state().free);
        for FreeFile { path, .. } in free {
            // If this fails, the file is removed the next time the log is opened.
            let _ = self.disk.remove(&path);
        }
    }

    /// Runs the background thread until the pool is closed. If filling a file fails, the thread
    /// does not retry until the next segment is needed. Such a failure means that the disk is full
    /// or broken, which the writer will report.
    fn run(&self) {
        loop {
            let retired = {
                let woken = self.changed.wait_while(self.state(), |state| !state.has_work());
                let mut state = woken.expect("as in `state`");
                let due = self.due(&state);
                state.retired.drain(..due).collect::<Vec<_>>()
            };

            if !retired.is_empty() {
                if let Err(error) = self.recycle_or_remove(retired) {
                    self.state().failed = Some(error);
                }
                self.pause();
                continue;
            }

            if self.state().closed {
                return;
            }

            // There is nothing to retire, so the thread was woken to prepare a free file.
            self.state().refill = false;
            let Ok(free) = self.create(self.segment_bytes) else { continue };
            match self.fill(&free.file) {
                Ok(true) => self.state().free.push(free),
                Ok(false) | Err(_) => {
                    let _ = self.disk.remove(&free.path);
                }
            }
        }
    }

    /// Returns the number of retired segments to process now: all the segments that can be
    /// recycled, plus one to remove. Segments of an unusual length do not count towards this limit.
    /// They are never recycled, so pacing their removal would let them pile up.
    fn due(&self, state: &State<D::File>) -> usize {
        let lengths = state.retired.iter().map(|segment| segment.length).enumerate();
        let mut usual = lengths.filter(|(_, length)| *length == self.segment_bytes);
        match usual.nth(self.remaining_capacity(state) + 1) {
            Some((at, _)) if !state.closed => at,
            _ => state.retired.len(),
        }
    }

    /// Pauses before the next removal. The pause ends early if the writer takes a file.
    fn pause(&self) {
        let state = self.state();
        if !state.retired.is_empty() && !state.closed {
            let seconds = self.segment_bytes as f64 / REMOVED_BYTES_PER_SECOND;
            drop(self.changed.wait_timeout(state, Duration::from_secs_f64(seconds)));
        }
    }

    /// Turns the files of dropped segments into free files while the pool has capacity for them,
    /// and removes the rest.
    fn recycle_or_remove(&self, dropped: Vec<Arc<Segment<D::File>>>) -> io::Result<()> {
        let mut recycled = Vec::new();
        for segment in dropped {
            let path = segment.path.clone();
            let length = segment.length;
            // A reader may still hold the segment, in which case its file must not be overwritten.
            match Arc::into_inner(segment) {
                Some(segment)
                    if length == self.segment_bytes
                        && recycled.len() < self.remaining_capacity(&self.state()) =>
                {
                    let free_path = self.next_path(&mut self.state());
                    self.disk.rename(&path, &free_path)?;
                    recycled.push(FreeFile { path: free_path, file: segment.file });
                }
                _ => self.disk.remove(&path)?,
            }
        }

        // The rename must be durable before the file is overwritten. If a crash restored the old
        // name, the new content would look like a corrupted segment.
        self.disk.sync_dir(&self.dir)?;
        self.state().free.append(&mut recycled);
        Ok(())
    }

    /// Returns the number of additional files that the pool can hold.
    fn remaining_capacity(&self, state: &State<D::File>) -> usize {
        let fitting = usize::try_from(state.free_bytes_max / self.segment_bytes);
        self.free_files_max.min(fitting.unwrap_or(usize::MAX)).saturating_sub(state.free.len())
    }

    /// Fills the whole file with zeros. Returns false if the pool was closed before the file was
    /// complete.
    fn fill(&self, file: &D::File) -> io::Result<bool> {
        let zeros = vec![0; FILL_BYTES];
        for at in (0..self.segment_bytes).step_by(FILL_BYTES) {
            if self.state().closed {
                return Ok(false);
            }
            let length = (self.segment_bytes - at).min(FILL_BYTES as u64);
            file.write_at(&zeros[..length as usize], at)?;
            file.sync_data()?;
        }
        Ok(true)
    }
}

impl<F> State<F> {
    fn has_work(&self) -> bool {
        self.closed || !self.retired.is_empty() || self.refill && self.free.is_empty()
    }
}

fn spawn<D: Disk>(shared: Arc<Shared<D>>) -> io::Result<JoinHandle<()>> {
    std::thread::Builder::new().name("log-segments".to_owned()).spawn(move || shared.run())
}

fn parse_free_file_name(name: &str) -> Option<u64> {
    name.strip_prefix("spare-")?.parse().ok()
}

#[cfg(test)]
mod tests {
    use flin_fakes::MemoryDisk;

    use super::*;

    const USUAL: u64 = 4_096;
    const OTHER: u64 = 2 * USUAL;

    /// Returns how many retired segments with these lengths are due when the pool has capacity for
    /// two files.
    fn due(lengths: &[u64], closed: bool) -> usize {
        let disk = MemoryDisk::new();
        let dir = Path::new("/log");
        disk.create_dir(dir).expect("a directory");
        let options = LogOptions { segment_bytes: USUAL, prefill: false, ..LogOptions::default() };
        let pool = SegmentPool::open(&disk, dir, &options, Sizing::Fixed, &[], true).expect("open");

        let segments = lengths.iter().zip(1..).map(|(&length, sequence)| {
            let FreeFile { path, file } = pool.take(length).expect("a file");
            Arc::new(Segment::new(sequence, path, file, length, 0))
        });
        let retired = segments.collect();

        let mut state = pool.shared.state();
        state.retired = retired;
        state.free_bytes_max = 2 * USUAL;
        state.closed = closed;
        pool.shared.due(&state)
    }

    #[test]
    fn one_segment_is_removed_at_a_time() {
        assert_eq!(due(&[USUAL; 10], false), 3);
        assert_eq!(due(&[USUAL; 2], false), 2);
    }

    #[test]
    fn segments_that_cannot_be_recycled_do_not_pile_up() {
        assert_eq!(due(&[OTHER; 10], false), 10);
        assert_eq!(due(&[USUAL, OTHER, USUAL, USUAL, OTHER, USUAL, OTHER], false), 5);
    }

    #[test]
    fn closed_pool_leaves_no_segment_behind() {
        assert_eq!(due(&[USUAL; 10], true), 10);
    }
}
