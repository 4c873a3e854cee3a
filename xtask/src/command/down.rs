//! `cargo xtask down`: removes everything that `up` created, except for the caches.

use anyhow::Result;
use clap::Args;

use crate::cluster;
use crate::docker::{self, docker};
use crate::gotools;
use crate::images::{self, E2E, NODE, OPERATOR};
use crate::loaded_images;
use crate::network;
use crate::nodeimage;
use crate::packages::is_docker_reachable;
use crate::progress::{Progress, format_duration};
use crate::released;
use crate::workspace::Workspace;

/// Options of `down`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Also remove the caches, so that the next build starts from scratch
    #[arg(long)]
    caches: bool,
}

pub(crate) fn down(workspace: &Workspace, options: Options) -> Result<()> {
    let progress = Progress::start(workspace);
    if is_docker_reachable() {
        if workspace.tool("kind").is_file() && cluster::exists(workspace) {
            progress.step("kind cluster", |_| cluster::delete(workspace))?;
        }
        progress.step("images", |step| {
            let mut names: Vec<String> =
                [NODE, OPERATOR, E2E].iter().map(|program| program.image(workspace)).collect();
            for release in released::list(workspace)? {
                names.extend(
                    [NODE, OPERATOR].map(|program| program.image_for_version(&release.version)),
                );
            }
            names.extend(images::all_tags(nodeimage::NAME));
            names.extend(images::all_tags("etcd"));
            names.retain(|name| docker().args(["image", "inspect", name]).succeeds());
            images::remove(&names);
            images::remove_dangling();
            step.note(names.join(" "));
            Ok(())
        })?;
    }

    loaded_images::forget(workspace)?;
    progress.step("network isolation", |_| network::remove_isolation(workspace))?;
    progress.step("docker daemon", |step| {
        let stopped = docker::stop(workspace)?;
        step.note(if stopped { "ended" } else { "not started by xtask" });
        Ok(())
    })?;

    if options.caches {
        progress.step("caches", |_| remove_caches(workspace))?;
    }

    println!("{:>8}  down", format_duration(progress.elapsed()));
    if !options.caches {
        println!("kept: the caches in {} and Debian's packages", workspace.cache.display());
    }
    Ok(())
}

/// Removes everything in the cache directory. Go makes its cache directories read-only, so
/// `go clean` has to run first.
fn remove_caches(workspace: &Workspace) -> Result<()> {
    gotools::go(workspace).args(["clean", "-cache"]).succeeds();
    for entry in std::fs::read_dir(&workspace.cache)? {
        let path = entry?.path();
        if path.is_dir() { std::fs::remove_dir_all(&path)? } else { std::fs::remove_file(&path)? }
    }
    Ok(())
}
