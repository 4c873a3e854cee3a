//! Records which images are loaded into the cluster's nodes, and which pods may be running an older
//! image with the same name.
//!
//! Images keep their names when their content changes, so Kubernetes cannot tell that pods are out
//! of date. The record preserves this information even if a run is interrupted.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::workspace::Workspace;

/// The record, kept in the cache as JSON.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Loaded {
    /// The key (content hash) of each image's inputs, by image name.
    keys: BTreeMap<String, String>,
    /// The images that were replaced while pods may have been running them.
    outdated: BTreeSet<String>,
}

/// Records that the given images, as pairs of name and key, are being loaded into the nodes.
pub(crate) fn record(workspace: &Workspace, images: &[(String, String)]) -> Result<()> {
    let mut record = read(workspace);
    for (name, key) in images {
        if record.keys.insert(name.clone(), key.clone()).is_some_and(|old| old != *key) {
            record.outdated.insert(name.clone());
        }
    }
    write(workspace, &record)
}

/// Returns whether pods may be running an older version of the image `name`.
pub(crate) fn is_outdated(workspace: &Workspace, name: &str) -> bool {
    read(workspace).outdated.contains(name)
}

/// Records that no pod is still running an older version of the image `name`.
pub(crate) fn mark_current(workspace: &Workspace, name: &str) -> Result<()> {
    let mut record = read(workspace);
    record.outdated.remove(name);
    write(workspace, &record)
}

/// Clears the record. Called when the nodes are recreated or deleted.
pub(crate) fn forget(workspace: &Workspace) -> Result<()> {
    write(workspace, &Loaded::default())
}

fn read(workspace: &Workspace) -> Loaded {
    let text = std::fs::read(path(workspace)).unwrap_or_default();
    serde_json::from_slice(&text).unwrap_or_default()
}

fn write(workspace: &Workspace, record: &Loaded) -> Result<()> {
    let path = path(workspace);
    std::fs::write(&path, serde_json::to_vec_pretty(record)?)
        .with_context(|| format!("write {}", path.display()))
}

fn path(workspace: &Workspace) -> PathBuf {
    workspace.cache.join("docker/loaded.json")
}
