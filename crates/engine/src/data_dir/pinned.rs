//! Paths that keep referring to a directory after it is renamed.
//!
//! The log and RocksDB open and delete their files by path. If the directory is moved or deleted
//! while in use and another database takes its place, they would overwrite that database's files.
//! On Linux, a path through `/proc/self/fd` always refers to the directory that was originally
//! opened.

use std::fs::{self, File};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

const PREFIX: &str = "/proc/self/fd/";

/// Opens the directory at `path` and returns the handle along with a path that refers to the
/// directory until the handle is closed. Returns `None` if the system does not support such paths.
pub(super) fn pin(path: &Path) -> Option<(File, PathBuf)> {
    let directory = File::open(path).ok()?;
    let pinned = PathBuf::from(format!("{PREFIX}{}", directory.as_raw_fd()));

    let opened = directory.metadata().ok()?;
    let found = fs::metadata(pinned.join(".")).ok()?;
    let is_same = found.dev() == opened.dev() && found.ino() == opened.ino();
    is_same.then_some((directory, pinned))
}

/// Replaces each pinned path in `message` with the current path of its directory. The directories
/// must still be open.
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
