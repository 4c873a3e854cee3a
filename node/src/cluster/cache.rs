//! A file with the last known cluster state, for a restart without a meta quorum.

use std::path::Path;
use std::{fs, io};

use flin_engine::disk::{if_exists, replace_file, sync_dir};
use flin_meta::ClusterState;

/// The state in `path`; `None` if there is no file or it is damaged, for it is only a hint.
pub(crate) fn load(path: &Path) -> Option<ClusterState> {
    try_load(path).ok()?
}

/// Like [`load`], but fails if the file exists and cannot be read.
pub(crate) fn try_load(path: &Path) -> io::Result<Option<ClusterState>> {
    Ok(if_exists(fs::read(path))?.and_then(|json| serde_json::from_slice(&json).ok()))
}

/// Replaces the state in `path`; a crash leaves the old one or the new one.
pub(crate) fn store(path: &Path, state: &ClusterState) -> io::Result<()> {
    replace_file(path, &serde_json::to_vec(state)?)?;

    // A node that lost this state in a crash would route keys by the old families of a standby.
    match path.parent() {
        Some(directory) if state.has_unconfirmed_families => sync_dir(directory),
        _ => Ok(()),
    }
}
