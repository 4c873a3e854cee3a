//! Runs cargo with the same directories, profile and RocksDB, so that nothing is compiled twice.

use std::path::PathBuf;

use anyhow::Result;

use crate::architecture::Architecture;
use crate::images::{NODE, OPERATOR};
use crate::progress::Step;
use crate::rocksdb::Library;
use crate::shell::{Run, run};
use crate::workspace::{BuildMode, Workspace};

/// Variables that cargo sets for a program that it runs, such as this one.
///
/// Build scripts (in `ring`, for example) watch some of these and would run again each time that
/// cargo is called from here after it was called by hand, or the other way round. The variables for
/// RocksDB come from the configuration that an earlier run has written, and may be outdated.
const INHERITED: [&str; 5] =
    ["CARGO_PKG_", "CARGO_MANIFEST", "CARGO_BIN_", "CARGO_CRATE_", "ROCKSDB_"];

/// The packages that every build selects.
///
/// With fewer packages, cargo would unify features differently, and compile tokio and everything
/// above it once more. Programs that are not requested are still not compiled.
pub(crate) const PACKAGES: [&str; 3] = ["--workspace", "--exclude", "xtask"];

/// A small example that every build includes, because it enables the features that tests need.
pub(crate) const EXAMPLE: [&str; 2] = ["--example", "commands"];

/// The arguments that select every program: the product, its end-to-end tests, and the examples.
pub(crate) const ALL_PROGRAMS: [&str; 2] = ["--bins", "--examples"];

/// What [`BuildMode::FullSpeed`] changes in the profile `local`.
const FULL_SPEED: [&str; 3] = [
    "profile.local.debug-assertions=false",
    "profile.local.overflow-checks=false",
    "profile.local.package.flin-node.opt-level=3",
];

/// A command of cargo, such as `build`, with the profile and the environment of tests and tools.
pub(crate) fn cargo(workspace: &Workspace, command: &str) -> Result<Run> {
    let profile = workspace.mode.profile();
    let cargo = cargo_in_any_profile(workspace)?
        .args([command, "--profile", profile])
        // After a change in one crate, the crates above it keep most of their optimized code.
        .env(&format!("CARGO_PROFILE_{}_INCREMENTAL", profile.to_uppercase()), "true");

    if workspace.mode == BuildMode::FullSpeed {
        return Ok(cargo.args(FULL_SPEED.iter().flat_map(|setting| ["--config", setting])));
    }
    Ok(cargo)
}

/// Cargo with the RocksDB of tests and tools.
pub(crate) fn cargo_in_any_profile(workspace: &Workspace) -> Result<Run> {
    let cargo = cargo_without_rocksdb(workspace)
        .env("RUSTC_WORKSPACE_WRAPPER", workspace.root.join("xtask/rustc-wrapper.sh"));
    Ok(Library::chosen(workspace)?.link(cargo))
}

/// Cargo for packages that link nothing of C++.
pub(crate) fn cargo_without_rocksdb(workspace: &Workspace) -> Run {
    let mut cargo = run("cargo")
        .dir(&workspace.root)
        .env("CARGO_TARGET_DIR", workspace.target())
        .env("CARGO_TERM_COLOR", "never");
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if INHERITED.iter().any(|prefix| text.starts_with(prefix)) {
            cargo = cargo.without_env(&name);
        }
    }
    cargo
}

/// Builds these programs of the workspace, and nothing that they do not need.
pub(crate) fn build(workspace: &Workspace, step: &Step, programs: &[&str]) -> Result<()> {
    build_targets(workspace, step, programs.iter().flat_map(|program| ["--bin", program]))
}

/// How programs are compiled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Profile {
    /// The profile that tests and tools share, which follows from the build mode.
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
        let profile = if self == Self::Tested { workspace.mode.profile() } else { OPTIMIZED };
        workspace.target().join(profile)
    }
}

/// The profile of the programs in a release.
pub(crate) const OPTIMIZED: &str = "optimized";

/// The arguments of cargo that build these programs as a release does.
///
/// All packages of a release are selected, so that the features of their dependencies are the same
/// whichever programs are built. No test has this profile, so nothing is gained by [`PACKAGES`].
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
    let build = with_static_rocksdb(workspace, architecture)?.args(optimized_selection(programs));
    architecture.select(build).low_priority().logged(step.log())?;
    Ok(workspace.target().join(architecture.cross_target().unwrap_or_default()).join(OPTIMIZED))
}

/// Builds an example of the embedded library with the profile of a release.
pub(crate) fn build_optimized_example(
    workspace: &Workspace,
    step: &Step,
    name: &str,
) -> Result<()> {
    with_static_rocksdb(workspace, Architecture::HOST)?
        .args(["build", "--profile", OPTIMIZED, "--package", "flin", "--example", name])
        .logged(step.log())
}

fn with_static_rocksdb(workspace: &Workspace, architecture: Architecture) -> Result<Run> {
    let library = Library::for_release(workspace, architecture)?;
    Ok(library.link(cargo_without_rocksdb(workspace)))
}

/// The package that has a program.
pub(crate) fn package_of(program: &str) -> &str {
    if program == "flin" { "flin-cli" } else { program }
}

/// Builds [`ALL_PROGRAMS`].
pub(crate) fn build_all(workspace: &Workspace, step: &Step) -> Result<()> {
    build_targets(workspace, step, ALL_PROGRAMS)
}

/// Builds the targets that these arguments of cargo select.
pub(crate) fn build_targets<'a>(
    workspace: &Workspace,
    step: &Step,
    targets: impl IntoIterator<Item = &'a str>,
) -> Result<()> {
    // Reports in `target/cargo-timings` say which crates take long.
    let build = cargo(workspace, "build")?.args(PACKAGES).args(EXAMPLE).args(targets);

    // What runs beside it, such as a kind cluster that starts, has deadlines.
    build.arg("--timings").low_priority().logged(step.log())
}
