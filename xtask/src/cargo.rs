//! Runs cargo with the same folders, profile and RocksDB, so that nothing is compiled twice. Only releases and benchmarks have another profile.

use std::path::PathBuf;

use anyhow::Result;

use crate::architecture::Architecture;
use crate::images::{NODE, OPERATOR};
use crate::progress::Step;
use crate::rocksdb;
use crate::shell::{Run, run};
use crate::workspace::Workspace;

/// Variables that cargo sets for a program that it runs, such as this one.
///
/// Build scripts (that of `ring`, for one) watch some of these and would run again each time that cargo
/// is called from here after it was called by hand, or the other way round.
const ABOUT_US: [&str; 4] = ["CARGO_PKG_", "CARGO_MANIFEST", "CARGO_BIN_", "CARGO_CRATE_"];

/// Cargo in the workspace, with the environment that all builds share.
pub(crate) fn cargo(workspace: &Workspace) -> Result<Run> {
    Ok(cargo_without_rocksdb(workspace)
        .env("RUSTC_WORKSPACE_WRAPPER", workspace.root.join("xtask/rustc-wrapper.sh"))
        .env("ROCKSDB_LIB_DIR", rocksdb::folder(workspace, Architecture::HOST)?)
        .env("ROCKSDB_STATIC", "1")
        // After a change in one crate, the crates above it keep most of their optimized code.
        .env("CARGO_PROFILE_RELEASE_INCREMENTAL", "true"))
}

/// Cargo for packages that link nothing of C++.
pub(crate) fn cargo_without_rocksdb(workspace: &Workspace) -> Run {
    let mut cargo = run("cargo")
        .dir(&workspace.root)
        .env("CARGO_TARGET_DIR", workspace.target())
        .env("CARGO_TERM_COLOR", "never");
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if ABOUT_US.iter().any(|prefix| text.starts_with(prefix)) {
            cargo = cargo.without_env(&name);
        }
    }
    cargo
}

/// What every build selects, with a small example that needs the dependencies of tests.
///
/// With fewer packages, or without such a target, cargo would unite features differently and compile tokio and everything above
/// it once more. Programs that are not asked for are not compiled all the same.
pub(crate) const SELECTION: [&str; 7] =
    ["build", "--release", "--workspace", "--exclude", "xtask", "--example", "commands"];

/// Builds these programs of the workspace, and nothing that they do not need.
pub(crate) fn build(workspace: &Workspace, step: &Step, programs: &[&str]) -> Result<()> {
    build_targets(workspace, step, programs.iter().flat_map(|program| ["--bin", program]))
}

/// How programs are compiled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Profile {
    /// Cargo's profile `release`, which tests and tools share.
    Tested,
    /// The profile [`OPTIMIZED`], which a release ships and benchmarks measure.
    Shipped,
}

impl Profile {
    /// Builds these programs for this machine.
    pub(crate) fn build(self, workspace: &Workspace, step: &Step, programs: &[&str]) -> Result<()> {
        match self {
            Self::Tested => build(workspace, step, programs),
            Self::Shipped => {
                build_optimized(workspace, step, programs, Architecture::HOST).map(drop)
            }
        }
    }

    /// Where they are then.
    pub(crate) fn folder(self, workspace: &Workspace) -> PathBuf {
        workspace.target().join(if self == Self::Tested { "release" } else { OPTIMIZED })
    }
}

/// The profile of the programs in a release.
pub(crate) const OPTIMIZED: &str = "optimized";

/// The arguments of cargo that build these programs as a release does.
///
/// All packages of a release are selected, so that the features of their dependencies are the same
/// whichever programs are built. No test has this profile, so nothing is gained by [`SELECTION`].
pub(crate) fn optimized_selection<'a>(programs: &[&'a str]) -> Vec<&'a str> {
    let shipped = NODE.programs().chain(OPERATOR.programs());
    let mut arguments = vec!["build", "--profile", OPTIMIZED];
    arguments.extend(shipped.flat_map(|program| ["--package", package_of(program)]));
    arguments.extend(programs.iter().flat_map(|program| ["--bin", *program]));
    arguments
}

/// Builds programs for a release, for any architecture, and returns their folder.
pub(crate) fn build_optimized(
    workspace: &Workspace,
    step: &Step,
    programs: &[&str],
    architecture: Architecture,
) -> Result<PathBuf> {
    let build = cargo(workspace)?
        .env("ROCKSDB_LIB_DIR", rocksdb::folder(workspace, architecture)?)
        .args(optimized_selection(programs));
    architecture.select(build).low_priority().logged(step.log())?;
    Ok(workspace.target().join(architecture.cross_target().unwrap_or_default()).join(OPTIMIZED))
}

/// Builds an example of the embedded library with the profile of a release.
pub(crate) fn build_optimized_example(
    workspace: &Workspace,
    step: &Step,
    name: &str,
) -> Result<()> {
    cargo(workspace)?
        .args(["build", "--profile", OPTIMIZED, "--package", "flin", "--example", name])
        .logged(step.log())
}

/// The package that has a program.
pub(crate) fn package_of(program: &str) -> &str {
    if program == "flin" { "flin-cli" } else { program }
}

/// Builds every program: the product, its end-to-end tests, and those that print documents.
pub(crate) fn build_all(workspace: &Workspace, step: &Step) -> Result<()> {
    build_targets(workspace, step, ["--bins", "--examples"])
}

fn build_targets<'a>(
    workspace: &Workspace,
    step: &Step,
    targets: impl IntoIterator<Item = &'a str>,
) -> Result<()> {
    // Reports in `target/cargo-timings` say which crates take long.
    let build = cargo(workspace)?.args(SELECTION).args(targets).arg("--timings");
    // What runs beside it, such as a kind cluster that starts, has deadlines.
    build.low_priority().logged(step.log())
}
