//! Records which images the nodes of the cluster have, and which pods may run an older one of the
//! same name.
//!
//! Images keep their names when their content changes, so Kubernetes does not see that pods are out
//! of date. This remembers it across a run that was ended half way.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::workspace::Workspace;

/// The record, kept in the cache as JSON.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Loaded {
    /// By the image's name, the key of what it was made from.
    keys: BTreeMap<String, String>,
    /// Images that were replaced while pods may have run them.
    outdated: BTreeSet<String>,
}

/// Records that the nodes get these images, by name and key.
pub(crate) fn record(workspace: &Workspace, images: &[(String, String)]) -> Result<()> {
    let mut record = read(workspace);
    for (name, key) in images {
        if record.keys.insert(name.clone(), key.clone()).is_some_and(|old| old != *key) {
            record.outdated.insert(name.clone());
        }
    }
    write(workspace, &record)
}

/// Whether pods may run an older image under this name.
pub(crate) fn is_outdated(workspace: &Workspace, name: &str) -> bool {
    read(workspace).outdated.contains(name)
}

/// Notes that no pod runs an older image under this name any more.
pub(crate) fn is_current_now(workspace: &Workspace, name: &str) -> Result<()> {
    let mut record = read(workspace);
    record.outdated.remove(name);
    write(workspace, &record)
}

/// Forgets all images, because the nodes are new or gone.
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
