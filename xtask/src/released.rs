//! The programs of released versions, which tests run beside those of this version. They are built once and kept.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use crate::architecture::Architecture;
use crate::cargo::{SELECTION, cargo_without_rocksdb};
use crate::progress::Step;
use crate::rocksdb;
use crate::shell::run;
use crate::workspace::Workspace;

/// A released version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Release {
    pub(crate) version: &'static str,
    /// What it was built from.
    commit: &'static str,
}

/// All releases that tests use, the last one at the end.
pub(crate) const RELEASES: [Release; 1] =
    [Release { version: "0.1.0", commit: "c0c503d58c8aabc07f55fba930b9ffec74aa17e6" }];

/// The programs that are kept.
const PROGRAMS: [&str; 2] = ["flin", "flin-node"];

/// The variable by which tests of nodes find the program of the last release.
pub(crate) const NODE_VARIABLE: &str = "RELEASED_NODE";

impl Release {
    /// The folder of its programs, whether or not they are there yet.
    pub(crate) fn folder(&self, workspace: &Workspace) -> PathBuf {
        workspace.cache.join("released").join(self.version)
    }
}

/// The program `flin-node` of the last release.
pub(crate) fn last_node(workspace: &Workspace) -> PathBuf {
    RELEASES[RELEASES.len() - 1].folder(workspace).join("flin-node")
}

/// Builds the programs of all releases that are not there yet.
pub(crate) fn ensure(workspace: &Workspace, step: &Step) -> Result<()> {
    let mut built = Vec::new();
    for release in RELEASES {
        let folder = release.folder(workspace);
        if PROGRAMS.iter().any(|name| !folder.join(name).is_file()) {
            build(workspace, step, &release, &PROGRAMS)
                .with_context(|| format!("build {}", release.version))?;
            built.push(release.version);
        }
    }
    step.note(if built.is_empty() { "cached".to_owned() } else { built.join(", ") });
    Ok(())
}

/// The chart of the last release, once [`ensure_operator`] has run.
pub(crate) fn last_chart(workspace: &Workspace) -> PathBuf {
    RELEASES[RELEASES.len() - 1].folder(workspace).join("source/charts/flin")
}

/// Makes sure of the operator and the chart of the last release, which only long tests need.
pub(crate) fn ensure_operator(workspace: &Workspace, step: &Step) -> Result<Release> {
    let release = RELEASES[RELEASES.len() - 1];
    let folder = release.folder(workspace);
    if !folder.join("flin-operator").is_file() {
        build(workspace, step, &release, &["flin-operator"])?;
    }
    extract_source(workspace, step, &release, &folder.join("source"))?;
    Ok(release)
}

fn build(workspace: &Workspace, step: &Step, release: &Release, programs: &[&str]) -> Result<()> {
    let work = workspace.cache.join("released/build");
    std::fs::remove_dir_all(&work).ok();
    let (source, target) = (work.join("source"), work.join("target"));
    extract_source(workspace, step, release, &source)?;
    // What the user's environment says about RocksDB is meant for this version.
    let mut cargo = cargo_without_rocksdb(workspace)
        .without_env("ROCKSDB_LIB_DIR")
        .without_env("ROCKSDB_STATIC")
        .dir(&source)
        .env("CARGO_TARGET_DIR", &target)
        // Selected and configured as this version is, so that the third-party crates are compiled once for both.
        .env("CARGO_BUILD_BUILD_DIR", workspace.target());
    let lock = std::fs::read_to_string(source.join("Cargo.lock")).context("read Cargo.lock")?;
    if rocksdb::is_locked_in(workspace, &lock)? {
        let library = rocksdb::folder(workspace, Architecture::HOST)?;
        cargo = cargo.env("ROCKSDB_LIB_DIR", library).env("ROCKSDB_STATIC", "1");
    }
    let bins = programs.iter().flat_map(|program| ["--bin", program]);
    let same_profile = ["--config", r#"profile.release.package."*".debug=false"#];
    cargo.args(SELECTION).args(bins).args(same_profile).low_priority().logged(step.log())?;
    let folder = release.folder(workspace);
    std::fs::create_dir_all(&folder).with_context(|| format!("make {}", folder.display()))?;
    for program in programs {
        let unfinished = folder.join("unfinished");
        let built = target.join("release").join(program);
        std::fs::copy(&built, &unfinished).with_context(|| format!("copy {}", built.display()))?;
        std::fs::rename(&unfinished, folder.join(program))?;
    }
    std::fs::remove_dir_all(&work).with_context(|| format!("remove {}", work.display()))
}

/// Writes the files of the release's commit to the new folder `source`.
fn extract_source(
    workspace: &Workspace,
    step: &Step,
    release: &Release,
    source: &Path,
) -> Result<()> {
    let Release { version, commit } = release;
    let git = || run("git").arg("-C").arg(&workspace.root);
    if !git().args(["cat-file", "-e", &format!("{commit}^{{commit}}")]).succeeds() {
        bail!(
            "the repository does not have the commit {commit} of version {version}; if it is a shallow clone, run \
             `git fetch --unshallow`"
        );
    }
    std::fs::create_dir_all(source).with_context(|| format!("make {}", source.display()))?;
    let archive = source.with_extension("tar");
    git().args(["archive", "--format=tar", "--output"]).arg(&archive).arg(commit).quiet()?;
    // With the present time: cargo would take sources of the commit's time for compiled already.
    run("tar").arg("-C").arg(source).arg("-xmf").arg(&archive).logged(step.log())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_are_in_order_and_older_than_this_version() {
        let number = |version: &str| -> Vec<u32> {
            version.split('.').map(|part| part.parse().unwrap()).collect()
        };
        let mut versions: Vec<_> = RELEASES.iter().map(|r| number(r.version)).collect();
        versions.push(number(env!("CARGO_PKG_VERSION")));
        assert!(versions.is_sorted_by(|one, next| one < next), "{versions:?}");
    }

    #[test]
    fn commits_are_written_in_full() {
        for Release { version, commit } in RELEASES {
            let is_full =
                commit.len() == 40 && commit.bytes().all(|digit| digit.is_ascii_hexdigit());
            assert!(is_full, "{version}: {commit}");
        }
    }
}
