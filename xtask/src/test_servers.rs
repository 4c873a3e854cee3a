//! Servers for tests that Debian has only in too old a version. They come from conda-forge.

use std::path::PathBuf;

use anyhow::Result;

use crate::progress::Step;
use crate::shell::{find, run};
use crate::workspace::Workspace;

/// The variable by which tests find the programs. Without it they print `NOT TESTED`.
pub(crate) const VARIABLE: &str = "TEST_SERVERS";

/// The packages, each named like its program: the newest Redis whose files Flin reads, and an S3 server.
const PACKAGES: [(&str, &str); 2] = [("redis-server", "=8.8"), ("rclone", ">=1.65")];

/// The folder of the programs, if they are installed.
pub(crate) fn programs(workspace: &Workspace) -> Option<PathBuf> {
    let folder = workspace.cache.join("conda/bin");
    PACKAGES.iter().all(|(name, _)| folder.join(name).is_file()).then_some(folder)
}

/// Installs the programs if the machine has `micromamba`.
pub(crate) fn ensure(workspace: &Workspace, step: &Step) -> Result<()> {
    if programs(workspace).is_some() {
        step.note("cached");
        return Ok(());
    }
    let Some(micromamba) = find("micromamba") else {
        step.note("NOT TESTED without micromamba: S3, and comparisons with Redis 8");
        return Ok(());
    };
    run(micromamba)
        .args(["create", "--yes", "--override-channels", "--channel", "conda-forge", "--prefix"])
        .arg(workspace.cache.join("conda"))
        .args(PACKAGES.map(|(name, version)| format!("{name}{version}")))
        .logged(step.log())
}
