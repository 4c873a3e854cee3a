//! Builds a node's base file system: a minimal Debian with systemd and containerd.

use std::path::PathBuf;

use anyhow::Result;

use super::mounts::WorkDir;
use crate::archive;
use crate::progress::Step;
use crate::shell::run;
use crate::versions::Versions;
use crate::workspace::{Key, Workspace, remove_older};

/// The directories whose contents a node never reads.
const UNUSED_DIRS: [&str; 6] = [
    "var/cache/apt/archives",
    "var/lib/apt/lists",
    "usr/share/doc",
    "usr/share/man",
    "usr/share/locale",
    "usr/share/info",
];

pub(super) fn key(versions: &Versions) -> String {
    Key::default().add(&versions.debian.suite).add(versions.debian.packages.join(" ")).short()
}

/// Returns the path of the base system's tar file, building it first if it is not cached.
pub(super) fn ensure(workspace: &Workspace, step: &Step) -> Result<PathBuf> {
    let versions = Versions::read(workspace)?;
    let dir = workspace.cache.join("nodeimage");
    let file = dir.join(format!("base-{}.tar", key(&versions)));
    if file.is_file() {
        step.note("cached");
        return Ok(file);
    }

    let work = WorkDir::make(&dir, "base")?;
    let root = work.path().join("root");
    run("debootstrap")
        .args(["--variant=minbase", &format!("--include={}", versions.debian.packages.join(","))])
        .arg(&versions.debian.suite)
        .arg(&root)
        .logged(step.log())?;

    for unused in UNUSED_DIRS {
        let unused = root.join(unused);
        std::fs::remove_dir_all(&unused).ok();
        std::fs::create_dir_all(&unused)?;
    }

    let unfinished = work.path().join("base.tar");
    archive::layer_with_owners(&root, &unfinished)?;
    std::fs::rename(&unfinished, &file)?;
    remove_older(&dir, "base-", &file)?;
    Ok(file)
}
