//! Preallocated and recycled segment files, so that the writer does not wait when it needs a new
//! segment.
//!
//! - A file whose blocks were written before syncs several times faster than a newly allocated one,
//!   because the file system does not have to commit its journal with every sync. So the files of
//!   dropped segments are recycled, and a background thread fills new files with zeros before they
//!   are needed.
//! - The same thread removes the files that are not recycled, with a pause after each. A file
//!   system that discards freed blocks takes tens of milliseconds for one, and holds up syncs
//!   meanwhile. When a follower has caught up, the log drops a gigabyte at once.
//!
//! The log of an embedded database [grows](Sizing::Growing) instead: most such databases are small,
//! and are opened for a few writes.
//!
//! A free file is called `spare-<number>`; it is renamed when it becomes a segment. Recycled files
//! are not erased: the checksum of a record covers the sequence number of its segment, so old
//! records do not pass for new ones.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::Duration;
use std::{io, mem};

use flin_storage::disk::{Disk, DiskFile};
use flin_storage::log::compacted_bytes;

use super::LogOptions;
use super::segment::Segment;
use crate::disk::if_exists;

/// Zeros written between two syncs of a new file. It is small, so that the log's own syncs do not
/// wait long for these.
const FILL_BYTES: usize = 128 << 10;

/// The pace at which the thread removes segments, unless the log grows faster.
const REMOVED_BYTES_PER_SECOND: f64 = (128 << 20) as f64;

/// The length of the first segment of a growing log, and of any log on a nearly full disk. Such
/// segments are never [kept](super::kept), so raising this length would delete values.
pub(super) const SHORT_SEGMENT_BYTES: u64 = 256 << 10;
/// Each segment of a growing log is this many times as long as the previous one.
const GROWTH_FACTOR: u64 = 8;

/// How long the segments of a log are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sizing {
    /// All segments have the usual length.
    Fixed,
    /// Each time the log is opened, it starts with a short segment and grows to the usual length.
    /// It has no free files until then, and leaves none behind.
    Growing,
}

/// A file that can become a segment. What is in it does not matter.
#[derive(Debug)]
pub(super) struct FreeFile<F> {
    pub path: PathBuf,
    pub file: F,
}

/// The free files, all of the usual segment length, and the thread that maintains them.
#[derive(Debug)]
pub(super) struct SegmentPool<D: Disk> {
    shared: Arc<Shared<D>>,
    /// `None` if retired files are removed by the caller, as in a simulation.
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug)]
struct Shared<D: Disk> {
    disk: D,
    dir: PathBuf,
    segment_bytes: u64,
    sizing: Sizing,
    /// The segments that one compaction drops. Each of their files that is not kept has to be
    /// filled anew.
    free_files_max: usize,
    state: Mutex<State<D::File>>,
    /// Tells the thread that there is something to do.
    changed: Condvar,
}

#[derive(Debug)]
struct State<F> {
    free: Vec<FreeFile<F>>,
    /// Files that were [released](SegmentPool::release), of the usual length too.
    released: Vec<PathBuf>,
    /// The number in the name of the next free file.
    next_number: u64,
    /// Whether the thread should fill a file if none is free.
    refill: bool,
    /// Dropped segments whose files the thread has to recycle or remove, oldest first.
    retired: Vec<Arc<Segment<F>>>,
    /// The most bytes that free files may take: what the segments leave of the budget.
    free_bytes_max: u64,
    /// See [`SegmentPool::limit_length`].
    length_max: u64,
    /// An error of the thread, to be returned to the next caller of [`SegmentPool::retire`].
    failed: Option<io::Error>,
    closed: bool,
}

impl<D: Disk> SegmentPool<D> {
    /// Opens the free files among `names`. Those that may not be recycled, or have another length,
    /// are removed.
    pub fn open(
        disk: &D,
        dir: &Path,
        options: &LogOptions,
        sizing: Sizing,
        names: &[String],
        recycle: bool,
    ) -> io::Result<Self> {
        let LogOptions { segment_bytes, budget_bytes, prefill, .. } = *options;
        let free_files_max = (compacted_bytes(budget_bytes) / segment_bytes).max(2) as usize;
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

    /// The usual length of a segment.
    pub fn segment_bytes(&self) -> u64 {
        self.shared.segment_bytes
    }

    /// The length of a short segment, unless the usual length is shorter.
    pub fn short_bytes(&self) -> u64 {
        SHORT_SEGMENT_BYTES.min(self.shared.segment_bytes)
    }

    /// The length of the segment that follows one of `previous_bytes`, which is zero for the first.
    pub fn length_after(&self, previous_bytes: u64) -> u64 {
        let usual = self.shared.segment_bytes;
        if self.shared.sizing == Sizing::Fixed {
            return usual;
        }

        let grown = previous_bytes.saturating_mul(GROWTH_FACTOR);
        grown.min(self.shared.state().length_max).clamp(self.short_bytes(), usual)
    }

    /// Limits the new segments of a growing log to about `bytes`, and removes longer free files.
    pub fn limit_length(&self, bytes: u64) {
        let length_max = bytes.checked_ilog2().map_or(0, |exponent| 1 << exponent);
        self.shared.state().length_max = length_max;
        if length_max < self.shared.segment_bytes {
            self.shared.remove_free_files();
        }
    }

    /// The bytes of all free files.
    pub fn size_bytes(&self) -> u64 {
        self.shared.state().free.len() as u64 * self.shared.segment_bytes
    }

    /// Returns a file of `length` bytes: a free one if it has that length, else a new one.
    pub fn take(&self, length: u64) -> io::Result<FreeFile<D::File>> {
        if length != self.shared.segment_bytes {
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

    /// Lets the file at `path` become a segment before any other. It does not count towards the
    /// budget.
    pub fn release(&self, path: PathBuf) {
        self.shared.state().released.push(path);
    }

    /// The bytes of the released files.
    pub fn released_bytes(&self) -> u64 {
        self.shared.state().released.len() as u64 * self.shared.segment_bytes
    }

    /// Takes out a released file for `act`, unless that fails.
    pub fn use_released<T>(
        &self,
        act: impl FnOnce(&Path) -> io::Result<T>,
    ) -> io::Result<Option<T>> {
        let Some(path) = self.shared.state().released.pop() else { return Ok(None) };
        if_exists(act(&path)).inspect_err(|_| self.release(path))
    }

    /// Recycles the files of dropped segments as long as all free files take at most
    /// `free_bytes_max`, and removes the others. The thread does so later; without one it is done
    /// on return.
    ///
    /// # Errors
    /// If this failed, or the thread failed with files that were retired before.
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
            // It panics only if the lock is poisoned, and then the thread that poisoned it has
            // reported that.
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
        // If the removal fails too, the file is removed when the log is opened.
        file.allocate(length).inspect_err(|_| drop(self.disk.remove(&path)))?;
        Ok(FreeFile { path, file })
    }

    fn remove_free_files(&self) {
        let free = mem::take(&mut self.state().free);
        for FreeFile { path, .. } in free {
            // If this fails, the file is removed when the log is opened.
            let _ = self.disk.remove(&path);
        }
    }

    /// What the thread does until the pool is closed. If filling a file fails, it is not tried
    /// again before the next segment is needed: the disk is full or broken then, and the writer
    /// reports it.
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

    /// How many of the retired segments to take now: those that can be recycled, and one more.
    /// Segments of another length do not count. They are never recycled, so that a pace would let
    /// them pile up.
    fn due(&self, state: &State<D::File>) -> usize {
        let lengths = state.retired.iter().map(|segment| segment.length).enumerate();
        let mut usual = lengths.filter(|(_, length)| *length == self.segment_bytes);
        match usual.nth(self.room(state) + 1) {
            Some((at, _)) if !state.closed => at,
            _ => state.retired.len(),
        }
    }

    /// Waits before the next removal, or until the writer takes a file.
    fn pause(&self) {
        let state = self.state();
        if !state.retired.is_empty() && !state.closed {
            let seconds = self.segment_bytes as f64 / REMOVED_BYTES_PER_SECOND;
            drop(self.changed.wait_timeout(state, Duration::from_secs_f64(seconds)));
        }
    }

    /// Renames the files of dropped segments to free files if they are needed and fit, and removes
    /// the others.
    fn recycle_or_remove(&self, dropped: Vec<Arc<Segment<D::File>>>) -> io::Result<()> {
        let mut recycled = Vec::new();
        for segment in dropped {
            let path = segment.path.clone();
            let length = segment.length;
            // A reader may still hold the segment; its file must not be overwritten then.
            match Arc::into_inner(segment) {
                Some(segment)
                    if length == self.segment_bytes
                        && recycled.len() < self.room(&self.state()) =>
                {
                    let free_path = self.next_path(&mut self.state());
                    self.disk.rename(&path, &free_path)?;
                    recycled.push(FreeFile { path: free_path, file: segment.file });
                }
                _ => self.disk.remove(&path)?,
            }
        }
        // The old name must be gone for good before the file is overwritten: if a crash brought it
        // back, the new content would look like a damaged segment.
        self.disk.sync_dir(&self.dir)?;
        self.state().free.append(&mut recycled);
        Ok(())
    }

    /// How many more files the pool can keep.
    fn room(&self, state: &State<D::File>) -> usize {
        let fitting = usize::try_from(state.free_bytes_max / self.segment_bytes);
        self.free_files_max.min(fitting.unwrap_or(usize::MAX)).saturating_sub(state.free.len())
    }

    /// Writes zeros over the whole file. Returns false if the pool was closed before the end.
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

    /// How many of the segments with these lengths are due, where the pool has room for two.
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
        (state.retired, state.free_bytes_max, state.closed) = (retired, 2 * USUAL, closed);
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
