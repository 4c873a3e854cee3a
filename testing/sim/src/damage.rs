//! Corrupts a machine's log with bit rot and misdirected writes.

use std::path::Path;

use flin_engine::log::records_end;
use flin_fakes::MemoryDisk;
use flin_storage::disk::Disk;

use crate::prng::Prng;

/// The log's directory.
const LOG: &str = "/log";

/// The number of bytes at the end of the log that are never corrupted. A power failure may truncate
/// or tear them, so corruption there would look like a write that was never acknowledged. If the
/// last record is longer than this, the whole record is spared.
const SPARED_TAIL_BYTES: usize = 16 << 10;

/// Flips a few bits in the log, or overwrites one sector with the contents of another. Returns
/// whether the log had anything to corrupt.
pub fn damage(disk: &MemoryDisk, seed: u64) -> bool {
    let mut prng = Prng::new(seed);
    let names = disk.list(Path::new(LOG)).unwrap_or_default();
    let mut segments: Vec<String> = names.into_iter().filter(|n| n.ends_with(".log")).collect();
    segments.sort_unstable();

    // Find the segments that can be corrupted, along with the length of their eligible part.
    let last = segments.last().cloned();
    let candidate = |name: &String| {
        let path = Path::new(LOG).join(name);
        let bytes = disk.contents(&path)?;
        let is_last = Some(name) == last.as_ref();
        let end = if is_last { records_end(&bytes) } else { bytes.len() };
        let excluded =
            if is_last { SPARED_TAIL_BYTES.max(last_record_bytes(&bytes[..end])) } else { 0 };
        let written = bytes[..end].iter().rposition(|byte| *byte != 0)? + 1;
        Some((path, written.checked_sub(excluded).filter(|length| *length > 0)?))
    };
    let candidates: Vec<_> = segments.iter().filter_map(candidate).collect();
    let Some((path, length)) = prng.pick(&candidates) else { return false };

    let at = usize::try_from(prng.below(*length as u64)).unwrap_or(0);
    let misdirected = prng.percent(30);
    let bits = prng.range(1, 8);
    let source = usize::try_from(prng.below(*length as u64)).unwrap_or(0);
    let flips: Vec<u8> = (0..bits).map(|_| 1 << prng.below(8)).collect();

    disk.damage(path, |bytes| {
        if misdirected {
            // Simulate a sector that was written to the wrong place.
            let sector = bytes[source..(source + 512).min(*length)].to_vec();
            let end = (at + sector.len()).min(*length);
            bytes[at..end].copy_from_slice(&sector[..end - at]);
        } else {
            for (offset, flip) in flips.iter().enumerate() {
                if at + offset < *length {
                    bytes[at + offset] ^= flip;
                }
            }
        }
    });
    true
}

/// Returns the length of the last record in a segment's `records`.
fn last_record_bytes(records: &[u8]) -> usize {
    // Records are padded to a multiple of eight bytes, so dropping eight bytes cuts into the last
    // record's payload and invalidates it.
    records.len() - records_end(&records[..records.len().saturating_sub(8)])
}

#[cfg(test)]
mod tests {
    use flin_engine::log::{LogOptions, SharedLog};

    use super::*;

    #[test]
    fn end_of_the_log_is_spared_although_older_bytes_follow_it() {
        let disk = MemoryDisk::new();
        let dir = Path::new(LOG);
        let options = LogOptions { segment_bytes: 64 << 10, prefill: false, ..Default::default() };
        drop(SharedLog::open(disk.clone(), dir, options).expect("a new log"));
        let segment = dir.join(&disk.list(dir).expect("it exists")[0]);
        disk.damage(&segment, |bytes| bytes[4 << 10..].fill(1));
        assert!(!damage(&disk, 1));
    }

    #[test]
    fn empty_disk_cannot_be_corrupted() {
        assert!(!damage(&MemoryDisk::new(), 1));
    }
}
