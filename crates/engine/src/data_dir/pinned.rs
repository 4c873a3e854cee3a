//! Paths that follow a directory when it is renamed.
//!
//! The log and RocksDB open and delete their files by path. If the directory is moved or deleted
//! while it is in use, and another database takes its place, they would overwrite the files of that
//! database. On Linux, a path through `/proc/self/fd` always leads to the directory that was
//! opened.

use std::fs::{self, File};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

const PREFIX: &str = "/proc/self/fd/";

/// Opens the directory at `path`, and returns a path that leads to it until the file is closed.
/// Returns `None` on a system without such paths.
pub(super) fn pin(path: &Path) -> Option<(File, PathBuf)> {
    let directory = File::open(path).ok()?;
    let pinned = PathBuf::from(format!("{PREFIX}{}", directory.as_raw_fd()));

    let opened = directory.metadata().ok()?;
    let found = fs::metadata(pinned.join(".")).ok()?;
    let is_same = found.dev() == opened.dev() && found.ino() == opened.ino();
    is_same.then_some((directory, pinned))
}

/// Replaces the pinned paths in a `message` with the current paths of their directories, which must
/// still be open.
pub fn with_real_paths(message: &str) -> String {
    let mut pieces = message.split(PREFIX);
    let mut text = pieces.next().unwrap_or_default().to_owned();

    for piece in pieces {
        let rest = piece.trim_start_matches(|character: char| character.is_ascii_digit());
        let pinned = format!("{PREFIX}{}", &piece[..piece.len() - rest.len()]);
        match fs::read_link(&pinned) {
            Ok(real) => text += &real.to_string_lossy(),
            Err(_) => text += &pinned,
        }
        text += rest;
    }
    text
}
