//! Programs for tests that Debian lacks, or has only in too old a version. They come from conda-forge.

use std::path::PathBuf;

use anyhow::Result;

use crate::progress::Step;
use crate::shell::{find, run};
use crate::workspace::Workspace;

/// The variable by which tests find the servers. Without it they are skipped.
pub(crate) const SERVERS_VARIABLE: &str = "TEST_SERVERS";

/// What the user has to do when the programs are missing.
pub(crate) const REMEDY: &str = "install micromamba, with which `cargo xtask` fetches it";

/// The packages, each named like its program: the newest Redis whose files Flin reads, an S3 server, and two linters.
const PACKAGES: [(&str, &str); 4] = [
    ("redis-server", "=8.8"),
    ("rclone", ">=1.65"),
    ("cargo-deny", "=0.19"),
    ("actionlint", "=1.7"),
];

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
        step.note("micromamba is missing, so the tests that need these programs are skipped");
        return Ok(());
    };
    run(micromamba)
        .args(["create", "--yes", "--override-channels", "--channel", "conda-forge", "--prefix"])
        .arg(workspace.cache.join("conda"))
        .args(PACKAGES.map(|(name, version)| format!("{name}{version}")))
        .logged(step.log())
}
