//! A file with the last known cluster state, for a restart without a meta quorum.

use std::path::Path;
use std::{fs, io};

use flin_engine::disk::replace_file;
use flin_meta::ClusterState;

/// The state in `path`; `None` if there is no file or it is damaged, for it is only a hint.
pub(crate) fn load(path: &Path) -> Option<ClusterState> {
    serde_json::from_slice(&fs::read(path).ok()?).ok()
}

/// Replaces the state in `path`; a crash leaves the old one or the new one.
pub(crate) fn store(path: &Path, state: &ClusterState) -> io::Result<()> {
    replace_file(path, &serde_json::to_vec(state)?)
}
