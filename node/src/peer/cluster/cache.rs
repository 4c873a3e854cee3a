//! Caches the last known cluster state in a file, so that a node can restart without a meta quorum.

use std::path::Path;
use std::{fs, io};

use flin_engine::disk::{if_exists, replace_file, sync_dir};
use flin_meta::ClusterState;

/// Returns the state stored in `path`. The state is only a hint, so a missing or corrupted file
/// yields `None`.
pub(crate) fn load(path: &Path) -> Option<ClusterState> {
    try_load(path).ok()?
}

/// Loads the state like [`load`], but fails if the file exists and cannot be read.
pub(crate) fn try_load(path: &Path) -> io::Result<Option<ClusterState>> {
    Ok(if_exists(fs::read(path))?.and_then(|json| serde_json::from_slice(&json).ok()))
}

/// Atomically replaces the state in `path`. A crash leaves either the old state or the new one.
pub(crate) fn store(path: &Path, state: &ClusterState) -> io::Result<()> {
    replace_file(path, &serde_json::to_vec(state)?)?;

    // Make the replacement durable. A node that lost this state in a crash would route keys by the
    // standby's old key families.
    match path.parent() {
        Some(directory) if state.has_unconfirmed_families => sync_dir(directory),
        _ => Ok(()),
    }
}
