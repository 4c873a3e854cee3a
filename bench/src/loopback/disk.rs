//! Measures the data disk: the latency of a durable write, which no store can beat, and the number
//! of bytes written.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result};

/// The number of syncs to time.
const SAMPLES: usize = 201;
/// The unit of the kernel's disk statistics, regardless of the disk's actual sector size.
const SECTOR_BYTES: u64 = 512;
/// One page of data.
const PAGE: [u8; 4_096] = [7; 4_096];

/// Writes the first page of `probe` and waits until it is on stable storage.
pub(super) fn sync_page(probe: &File) -> io::Result<()> {
    probe.write_all_at(&PAGE, 0)?;
    probe.sync_data()
}

/// Returns the median time to write one page to stable storage, in microseconds.
///
/// # Errors
/// Fails if the directory is not writable.
pub(super) fn sync_us(folder: &Path) -> Result<u64> {
    let path = folder.join("sync");
    let measure = || {
        let file = File::create(&path)?;
        sync_page(&file)?;
        let mut times = Vec::with_capacity(SAMPLES);
        for _ in 0..SAMPLES {
            let began = Instant::now();
            sync_page(&file)?;
            times.push(began.elapsed());
        }
        times.sort_unstable();
        std::fs::remove_file(&path)?;
        io::Result::Ok(times[SAMPLES / 2])
    };
    let median = measure().with_context(|| format!("measure the disk in {}", folder.display()))?;
    Ok(u64::try_from(median.as_micros())?)
}

/// Returns the number of bytes that all processes have written since boot to the disk that holds
/// `folder`, or `None` if that is not a local disk. The kernel's per-process counters are useless
/// here: writing one byte to a large part of a file that is cached as a unit counts as writing the
/// whole part.
pub(super) fn written_bytes(folder: &Path) -> Option<u64> {
    let device = rustix::fs::stat(folder).ok()?.st_dev;
    let major = rustix::fs::major(device);
    let minor = rustix::fs::minor(device);
    let counts = std::fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat")).ok()?;
    sectors_written(&counts).map(|sectors| sectors * SECTOR_BYTES)
}

/// Parses the number of sectors written, which is the seventh field of the kernel's disk statistics
/// (`Documentation/block/stat.rst`).
fn sectors_written(counts: &str) -> Option<u64> {
    counts.split_whitespace().nth(6)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_counters_are_parsed() {
        let counts = "  201 12 5544 98 4178 911 77640 1205 0 2100 1303 0 0 0 0 0 0";
        assert_eq!(sectors_written(counts), Some(77_640));
    }
}
