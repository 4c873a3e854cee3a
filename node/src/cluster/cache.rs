//! A file with the last known cluster state, for a restart without a meta quorum.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use flin_meta::ClusterState;

/// The state in `path`; `None` if there is no file or it is damaged, for it is only a hint.
pub(crate) fn load(path: &Path) -> Option<ClusterState> {
    serde_json::from_slice(&fs::read(path).ok()?).ok()
}

/// Replaces the state in `path`; a crash leaves the old one or the new one.
pub(crate) fn store(path: &Path, state: &ClusterState) -> io::Result<()> {
    let fresh = path.with_extension("new");
    let mut file = File::create(&fresh)?;
    file.write_all(&serde_json::to_vec(state)?)?;
    file.sync_data()?;
    fs::rename(&fresh, path)
}
