//! Tests that run a database in a child process, so that they can kill it, change its working
//! directory and its limits, and control its clock.

mod environment;
mod program;
mod short_runs;
mod small_disk;

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

const MIB: u64 = 1 << 20;

/// Returns the disk usage of a file or directory tree, as `du` reports it.
fn used_bytes(path: &Path) -> u64 {
    let Ok(metadata) = fs::metadata(path) else { return 0 };
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    metadata.blocks() * 512 + entries.map(|entry| used_bytes(&entry.path())).sum::<u64>()
}
