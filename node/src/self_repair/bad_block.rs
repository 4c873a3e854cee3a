//! Distinguishes a bad block from a disk that is temporarily unavailable.
//!
//! Both make reads fail with `EIO`. A block only counts as bad if it keeps failing for minutes
//! while the disk continues to serve other reads.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::fs::Advice;

/// How long a block must keep failing to count as bad. Paths to network disks recover or fail over
/// in less time.
const BAD_BLOCK_THRESHOLD: Duration = Duration::from_secs(120);

/// The size of one read.
const BLOCK_BYTES: usize = 256 << 10;

/// The conclusion from reading a suspect file so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The file is readable, or the error does not name a file.
    Readable,
    /// A block is failing, but either it has not been failing for long enough, or other reads are
    /// failing too.
    Failing,
    /// One block has failed for minutes while other reads succeeded, and has just failed again.
    Bad,
}

/// A tracker for the read errors in one data directory.
#[derive(Clone, Debug)]
pub(crate) struct BadBlockWatch {
    data_dir: PathBuf,
    /// The block that fails while other blocks are readable, and the time when it started failing.
    suspect: Option<(Block, Instant)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Block {
    file: PathBuf,
    offset: u64,
}

impl BadBlockWatch {
    pub(crate) fn new(data_dir: &Path) -> Self {
        Self { data_dir: data_dir.to_owned(), suspect: None }
    }

    /// Reads the file named in the I/O `error` message and returns a verdict. Call this again after
    /// each failure.
    pub(crate) async fn check(&mut self, error: &str) -> Verdict {
        let Some(file) = path_in_error(error, &self.data_dir) else {
            return self.judge(None, Instant::now());
        };

        let suspect = self.suspect.as_ref().filter(|(block, _)| block.file == file);
        let from = suspect.map_or(0, |(block, _)| block.offset);
        let read = move || {
            let offset = first_failure(&file, from)?;
            Some((is_disk_readable(&file, offset), Block { file, offset }))
        };

        let failure = tokio::task::spawn_blocking(read).await.ok().flatten();
        self.judge(failure, Instant::now())
    }

    /// Resets the state after a successful read.
    pub(crate) fn forget(&mut self) {
        self.suspect = None;
    }

    /// Updates the state and returns the verdict. `failure` is `None` if no block fails. Otherwise,
    /// it is `(other_reads_succeed, failing_block)`.
    fn judge(&mut self, failure: Option<(bool, Block)>, now: Instant) -> Verdict {
        let earlier = self.suspect.take();
        let Some((is_disk_readable, block)) = failure else { return Verdict::Readable };
        if !is_disk_readable {
            return Verdict::Failing;
        }

        let since =
            earlier.filter(|(suspect, _)| *suspect == block).map_or(now, |(_, since)| since);
        self.suspect = Some((block, since));
        if now >= since + BAD_BLOCK_THRESHOLD { Verdict::Bad } else { Verdict::Failing }
    }
}

/// Returns the last path under `data_dir` that appears in an error message.
fn path_in_error(error: &str, data_dir: &Path) -> Option<PathBuf> {
    let prefix = data_dir.join("").display().to_string();
    let is_path_character =
        |character: char| character.is_ascii_alphanumeric() || "/.-_".contains(character);

    let names = error
        .split(&prefix)
        .skip(1)
        .filter_map(|rest| rest.split(|c| !is_path_character(c)).next());
    let paths = names.map(|name| data_dir.join(name));
    paths.filter(|path| path.extension().is_some() || path.is_file()).last()
}

/// Returns the offset of the first unreadable block at or after `from`.
fn first_failure(path: &Path, from: u64) -> Option<u64> {
    let file = File::open(path).ok()?;
    let mut buffer = vec![0; BLOCK_BYTES];
    let mut offset = from;
    loop {
        match file.read_at(&mut buffer, offset) {
            Ok(0) => return None,
            Ok(bytes) => offset += bytes as u64,
            Err(_) => return Some(offset),
        }
    }
}

/// Returns whether the disk can read another block, either from the same file or from a file of the
/// same type.
fn is_disk_readable(failing: &Path, offset: u64) -> bool {
    let entries = failing.parent().and_then(|parent| fs::read_dir(parent).ok());
    let mut siblings = entries.into_iter().flatten().flatten().map(|entry| entry.path());
    let is_alike = |path: &PathBuf| path != failing && path.extension() == failing.extension();

    let other_offset = if offset == 0 { BLOCK_BYTES as u64 } else { 0 };
    read_uncached(failing, other_offset).is_ok()
        || siblings.any(|path| is_alike(&path) && read_uncached(&path, 0).is_ok())
}

/// Reads one byte from the disk, bypassing the page cache, which would serve the read even while
/// the disk is unavailable.
fn read_uncached(path: &Path, offset: u64) -> io::Result<()> {
    let file = File::open(path)?;
    file.sync_data()?;
    rustix::fs::fadvise(&file, 0, None, Advice::DontNeed)?;
    file.read_exact_at(&mut [0], offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the verdict after a series of observations one minute apart. Each observation
    /// contains the failing offset and whether other reads succeed.
    fn verdict(observations: &[Option<(u64, bool)>]) -> Verdict {
        let mut watch = BadBlockWatch::new(Path::new("/data"));
        let start = Instant::now();
        let judge = |(minute, failure): (u64, &Option<(u64, bool)>)| {
            let block = |offset| Block { file: "7.sst".into(), offset };
            let failure = failure.map(|(offset, others)| (others, block(offset)));
            watch.judge(failure, start + Duration::from_secs(60 * minute))
        };
        (0..).zip(observations).map(judge).collect::<Vec<_>>().pop().unwrap()
    }

    #[test]
    fn block_is_bad_only_if_it_fails_for_minutes_while_the_disk_works() {
        let fails = Some((8, true));
        assert_eq!(verdict(&[fails, fails]), Verdict::Failing);
        assert_eq!(verdict(&[fails, fails, fails]), Verdict::Bad);
        assert_eq!(verdict(&[fails, fails, fails, None]), Verdict::Readable);

        for interruption in [None, Some((8, false)), Some((16, true))] {
            assert_eq!(verdict(&[fails, interruption, fails, fails]), Verdict::Failing);
        }
        assert_eq!(verdict(&[Some((8, false)); 60]), Verdict::Failing, "the disk is unavailable");
    }

    #[test]
    fn file_is_found_in_errors_of_the_engine_and_of_the_log() {
        let file = |error| path_in_error(error, Path::new("/my data"));
        let engine_error = "open the engine /my data/state: IO error: While pread offset 9 len 4: \
                         /my data/state/db/000007.sst: Input/output error";
        let log_error =
            "read 64 bytes of the log at /my data/log/0001.log:4096: Input/output error";

        assert_eq!(file(engine_error), Some("/my data/state/db/000007.sst".into()));
        assert_eq!(file(log_error), Some("/my data/log/0001.log".into()));
        assert_eq!(file("list /my data/log: Too many open files"), None);
    }
}
