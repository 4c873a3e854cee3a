//! Segment files and their names.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, Ordering};

/// The extension of a [kept](super::kept) segment that the log has dropped.
pub(super) const KEPT_EXTENSION: &str = "values";

/// An open segment file.
#[derive(Debug)]
pub(super) struct Segment<F> {
    /// The sequence number, which also appears in the file's name and header.
    pub sequence: u64,
    pub path: PathBuf,
    pub file: F,
    /// The file's length, which is fixed when the segment is created.
    pub length: u64,
    /// The offset up to which the segment is durable.
    synced: AtomicU32,
    prefetch: AtomicU8,
    /// Whether the segment is kept (see [`super::kept`]). The flag is set while holding the index
    /// lock.
    pub is_kept: AtomicBool,
}

/// The progress of loading a segment into the page cache.
#[derive(Clone, Copy, Debug)]
pub(super) enum Prefetch {
    NotRequested,
    Queued,
    Done,
}

impl<F> Segment<F> {
    pub fn new(sequence: u64, path: PathBuf, file: F, length: u64, synced: u32) -> Self {
        let prefetch = AtomicU8::new(Prefetch::NotRequested as u8);
        let synced = AtomicU32::new(synced);
        let is_kept = AtomicBool::new(false);
        Segment { sequence, path, file, length, synced, prefetch, is_kept }
    }

    pub fn is_kept(&self) -> bool {
        self.is_kept.load(Ordering::Relaxed)
    }

    pub fn is_prefetched(&self) -> bool {
        self.prefetch.load(Ordering::Relaxed) == Prefetch::Done as u8
    }

    /// Advances the prefetch state to `to`. Returns false if the segment had already reached that
    /// state.
    pub fn advance_prefetch(&self, to: Prefetch) -> bool {
        self.prefetch.fetch_max(to as u8, Ordering::Relaxed) < to as u8
    }

    pub fn reset_prefetch(&self) {
        self.prefetch.store(Prefetch::NotRequested as u8, Ordering::Relaxed);
    }

    /// Returns the offset up to which the segment is durable.
    pub fn synced(&self) -> u32 {
        self.synced.load(Ordering::Acquire)
    }

    /// Records that the segment is durable up to `offset`.
    pub fn mark_synced(&self, offset: u32) {
        self.synced.fetch_max(offset, Ordering::AcqRel);
    }

    /// Formats an offset in this segment as `<path>:<offset>` for error messages.
    pub fn display_offset(&self, offset: u64) -> String {
        format!("{}:{offset}", self.path.display())
    }
}

/// Returns the path of the segment with the given sequence number.
pub(super) fn segment_path(dir: &Path, sequence: u64) -> PathBuf {
    dir.join(format!("{sequence:016}.log"))
}

/// Parses the sequence number from a file name. Returns `None` if the name is not a segment name.
pub(super) fn parse_segment_name(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(".log").filter(|digits| digits.len() == 16)?;
    digits.parse().ok().filter(|sequence| *sequence > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segment_name_round_trips_and_other_names_do_not_parse() {
        let path = segment_path(Path::new("/log"), 42);
        let name = path.file_name().and_then(|name| name.to_str()).expect("a plain name");
        assert_eq!(parse_segment_name(name), Some(42));
        for other in ["0000000000000000.log", "42.log", "spare-1", "000000000000002a.log", "x"] {
            assert_eq!(parse_segment_name(other), None, "{other}");
        }
    }
}
