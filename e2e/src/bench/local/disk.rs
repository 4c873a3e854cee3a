//! The disk under the data: what it needs for a durable write, which no store can undercut, and
//! what it has written.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result};

/// How often it is tried.
const TRIES: usize = 201;
/// The unit in which the kernel counts what disks do, whatever the disk.
const SECTOR_BYTES: u64 = 512;
/// One page.
const PAGE: [u8; 4_096] = [7; 4_096];

/// Writes the first page of `probe`, and waits until that is on stable storage.
pub(super) fn sync_page(probe: &File) -> io::Result<()> {
    probe.write_all_at(&PAGE, 0)?;
    probe.sync_data()
}

/// The median time to write one page and have it on stable storage, microseconds.
///
/// # Errors
/// When the folder cannot be written to.
pub(super) fn sync_us(folder: &Path) -> Result<u64> {
    let path = folder.join("sync");
    let measure = || {
        let file = File::create(&path)?;
        sync_page(&file)?;
        let mut times = Vec::with_capacity(TRIES);
        for _ in 0..TRIES {
            let began = Instant::now();
            sync_page(&file)?;
            times.push(began.elapsed());
        }
        times.sort_unstable();
        std::fs::remove_file(&path)?;
        io::Result::Ok(times[TRIES / 2])
    };
    let median = measure().with_context(|| format!("measure the disk in {}", folder.display()))?;
    Ok(u64::try_from(median.as_micros())?)
}

/// What the disk that `folder` is on has written since the machine started, for any process; `None`
/// if it is no disk of this machine. What the kernel counts for processes is no use here: a byte
/// written to a large part of a file that is in memory as a whole counts as all of it.
pub(super) fn written_bytes(folder: &Path) -> Option<u64> {
    let device = rustix::fs::stat(folder).ok()?.st_dev;
    let major = rustix::fs::major(device);
    let minor = rustix::fs::minor(device);
    let counts = std::fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat")).ok()?;
    sectors_written(&counts).map(|sectors| sectors * SECTOR_BYTES)
}

/// The seventh of the numbers that the kernel counts for a disk (`Documentation/block/stat.rst`).
fn sectors_written(counts: &str) -> Option<u64> {
    counts.split_whitespace().nth(6)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_counts_of_a_disk_are_understood() {
        let counts = "  201 12 5544 98 4178 911 77640 1205 0 2100 1303 0 0 0 0 0 0";
        assert_eq!(sectors_written(counts), Some(77_640));
    }
}
