//! Keeps the data from before a repair in case the other replicas fail too. The data is kept only
//! while there is enough free space.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::{CLUSTER_STATE_FILE, DataDir, IDENTITY, LOG, Result, STATE, io_error};
use crate::disk::{if_exists, sync_dir};

/// The subdirectory that holds the old data. It has the same layout as a data directory.
pub(super) const SET_ASIDE: &str = "set-aside";

/// The space that must remain free once the new copy is complete. It equals the largest default
/// reserve.
const MARGIN_BYTES: u64 = 1 << 30;

impl DataDir {
    /// Returns the path of the directory that holds the data from before a repair.
    pub fn set_aside_dir(&self) -> PathBuf {
        self.path.join(SET_ASIDE)
    }

    /// Returns whether any data has been set aside.
    pub fn has_set_aside(&self) -> bool {
        self.set_aside_dir().exists()
    }

    /// Returns whether there is enough free space for the new data to grow `extra_bytes` larger
    /// than the data that was set aside.
    pub fn has_space_for_set_aside(&self, extra_bytes: u64) -> io::Result<bool> {
        let missing_bytes =
            data_bytes(&self.set_aside_dir())?.saturating_sub(data_bytes(&self.path)?);
        has_free_space(&self.path, missing_bytes.saturating_add(extra_bytes))
    }

    /// Deletes the data from before a repair. Succeeds even if there is no such data.
    pub fn delete_set_aside(&self) -> Result<()> {
        let dir = self.set_aside_dir();
        if_exists(fs::remove_dir_all(&dir)).map(drop).map_err(io_error("delete", &dir))
    }
}

/// Sets aside the data in the directory at `path` if the disk has space for a second copy. It is
/// safe to call this repeatedly.
///
/// # Errors
/// Returns I/O errors that may be transient. If the data can never be moved, the call succeeds
/// without moving it.
pub(super) fn set_aside_if_space(path: &Path) -> io::Result<()> {
    use ErrorKind::{CrossesDevices, QuotaExceeded, ResourceBusy, StorageFull};

    let permanent = [StorageFull, QuotaExceeded, CrossesDevices, ResourceBusy];
    match try_move(path) {
        Err(error) if permanent.contains(&error.kind()) => Ok(()),
        moved => moved,
    }
}

fn try_move(path: &Path) -> io::Result<()> {
    if !has_free_space(path, data_bytes(path)?)? {
        return Ok(());
    }

    let aside = path.join(SET_ASIDE);
    fs::create_dir_all(&aside)?;
    for name in [LOG, STATE, CLUSTER_STATE_FILE, IDENTITY] {
        if_exists(fs::rename(path.join(name), aside.join(name)))?;
    }
    sync_dir(&aside)
}

fn has_free_space(path: &Path, bytes: u64) -> io::Result<bool> {
    let volume = rustix::fs::statvfs(path)?;
    Ok(volume.f_bavail.saturating_mul(volume.f_frsize) > bytes.saturating_add(MARGIN_BYTES))
}

/// Returns the combined size of the log and the engine state in the directory at `path`.
fn data_bytes(path: &Path) -> io::Result<u64> {
    Ok(size(&path.join(LOG))? + size(&path.join(STATE))?)
}

/// Returns the size of a file or directory tree. Tolerates files that disappear during the
/// traversal.
fn size(path: &Path) -> io::Result<u64> {
    let Some(metadata) = if_exists(fs::symlink_metadata(path))? else { return Ok(0) };
    if !metadata.is_dir() {
        return Ok(metadata.len());
    }

    let entries = if_exists(fs::read_dir(path))?.into_iter().flatten();
    entries.map(|entry| size(&entry?.path())).sum()
}
