//! Runs cargo with the same directories, profile and RocksDB, so that nothing is compiled twice.

use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::architecture::Architecture;
use crate::images::{NODE, OPERATOR};
use crate::pgo;
use crate::progress::Step;
use crate::rocksdb::Library;
use crate::shell::{Run, run};
use crate::workspace::{BuildMode, Workspace};

/// Prefixes of the environment variables that cargo sets for the binaries it runs, including xtask.
///
/// Build scripts (in `ring`, for example) watch some of these variables, and would rerun whenever
/// the user alternates between running cargo directly and through xtask. The RocksDB variables come
/// from a configuration that an earlier run wrote, and may be outdated.
const INHERITED_VARIABLE_PREFIXES: [&str; 5] =
    ["CARGO_PKG_", "CARGO_MANIFEST", "CARGO_BIN_", "CARGO_CRATE_", "ROCKSDB_"];

/// The packages that every build selects.
///
/// With fewer packages, cargo would unify features differently, and recompile tokio and everything
/// that depends on it. Cargo still compiles only the requested binaries.
pub(crate) const PACKAGES: [&str; 3] = ["--workspace", "--exclude", "xtask"];

/// A small example that every build includes, because it enables the features that tests need.
pub(crate) const EXAMPLE: [&str; 2] = ["--example", "commands"];

/// The arguments that select every binary: the product, its end-to-end tests, and the examples.
pub(crate) const ALL_PROGRAMS: [&str; 2] = ["--bins", "--examples"];

/// The settings that [`BuildMode::FullSpeed`] overrides in the `local` profile.
const FULL_SPEED: [&str; 3] = [
    "profile.local.debug-assertions=false",
    "profile.local.overflow-checks=false",
    "profile.local.package.flin-node.opt-level=3",
];

/// Prepares a cargo command, such as `build`, with the profile and environment that tests and tools
/// share.
pub(crate) fn cargo(workspace: &Workspace, command: &str) -> Result<Run> {
    let profile = workspace.mode.profile();
    let cargo = cargo_in_any_profile(workspace)?
        .args([command, "--profile", profile])
        // When a crate changes, incremental compilation lets its dependents reuse most of their
        // optimized code.
        .env(&format!("CARGO_PROFILE_{}_INCREMENTAL", profile.to_uppercase()), "true");

    if workspace.mode == BuildMode::FullSpeed {
        return Ok(cargo.args(FULL_SPEED.iter().flat_map(|setting| ["--config", setting])));
    }
    Ok(cargo)
}

/// Prepares a cargo command that links the RocksDB library used by tests and tools. The caller
/// selects the profile.
pub(crate) fn cargo_in_any_profile(workspace: &Workspace) -> Result<Run> {
    let cargo = cargo_without_rocksdb(workspace)
        .env("RUSTC_WORKSPACE_WRAPPER", workspace.root.join("xtask/rustc-wrapper.sh"));
    Ok(Library::chosen(workspace)?.link(cargo))
}

/// Prepares a cargo command for packages that link no C++ code.
pub(crate) fn cargo_without_rocksdb(workspace: &Workspace) -> Run {
    let mut cargo = run("cargo")
        .dir(&workspace.root)
        .env("CARGO_TARGET_DIR", workspace.target())
        .env("CARGO_TERM_COLOR", "never");
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if INHERITED_VARIABLE_PREFIXES.iter().any(|prefix| text.starts_with(prefix)) {
            cargo = cargo.without_env(&name);
        }
    }
    cargo
}

/// Builds the given workspace binaries and only the dependencies that they need.
pub(crate) fn build(workspace: &Workspace, step: &Step, programs: &[&str]) -> Result<()> {
    build_targets(workspace, step, programs.iter().flat_map(|program| ["--bin", program]))
}

/// The cargo profile to compile binaries with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Profile {
    /// The profile that tests and tools share, which depends on the build mode.
    Tested,
    /// The [`OPTIMIZED`] profile, which is used for releases and benchmarks.
    Shipped,
}

impl Profile {
    /// Builds the given binaries for the host architecture.
    pub(crate) fn build(self, workspace: &Workspace, step: &Step, programs: &[&str]) -> Result<()> {
        match self {
            Self::Tested => build(workspace, step, programs),
            Self::Shipped => {
                build_optimized(workspace, step, programs, Architecture::HOST).map(drop)
            }
        }
    }

    /// Returns the directory that contains the binaries built with this profile.
    pub(crate) fn dir(self, workspace: &Workspace) -> PathBuf {
        let profile = if self == Self::Tested { workspace.mode.profile() } else { OPTIMIZED };
        workspace.target().join(profile)
    }
}

/// The cargo profile of release binaries.
pub(crate) const OPTIMIZED: &str = "optimized";

/// Returns the cargo arguments that build the given binaries as for a release.
///
/// All packages in a release are selected, so that their dependencies have the same features
/// regardless of which binaries are built. No tests use this profile, so selecting [`PACKAGES`]
/// would gain nothing.
pub(crate) fn optimized_selection<'a>(programs: &[&'a str]) -> Vec<&'a str> {
    let shipped = NODE.programs().chain(OPERATOR.programs());
    let mut arguments = vec!["build", "--profile", OPTIMIZED];
    arguments.extend(shipped.flat_map(|program| ["--package", package_of(program)]));
    arguments.extend(programs.iter().flat_map(|program| ["--bin", *program]));
    arguments
}

/// Builds release binaries for `architecture`, and returns their directory. A node for the host's
/// architecture is built [with a profile](pgo) if possible.
pub(crate) fn build_optimized(
    workspace: &Workspace,
    step: &Step,
    programs: &[&str],
    architecture: Architecture,
) -> Result<PathBuf> {
    let cargo = with_static_rocksdb(workspace, architecture)?;
    let build = |programs: &[&str]| {
        architecture.select(cargo.clone().args(optimized_selection(programs))).low_priority()
    };

    let mut programs = programs.to_vec();
    if architecture == Architecture::HOST
        && programs.contains(&NODE.name)
        && let Some(tools) = pgo::Tools::install(workspace, step)
    {
        let binary = Path::new(OPTIMIZED).join(NODE.name);
        tools.build_node(workspace, step, &build(&[NODE.name]), &binary)?;
        programs.retain(|program| *program != NODE.name);
    }

    if !programs.is_empty() {
        build(&programs).logged(step.log())?;
    }
    Ok(workspace.target().join(architecture.cross_target().unwrap_or_default()).join(OPTIMIZED))
}

/// Builds an example of the embedded library with the release profile.
pub(crate) fn build_optimized_example(
    workspace: &Workspace,
    step: &Step,
    name: &str,
) -> Result<()> {
    with_static_rocksdb(workspace, Architecture::HOST)?
        .args(["build", "--profile", OPTIMIZED, "--package", "flin", "--example", name])
        .logged(step.log())
}

/// Builds a tool that is not part of a release with the release profile.
pub(crate) fn build_optimized_tool(workspace: &Workspace, step: &Step, name: &str) -> Result<()> {
    with_static_rocksdb(workspace, Architecture::HOST)?
        .args(["build", "--profile", OPTIMIZED, "--package", package_of(name)])
        .logged(step.log())
}

fn with_static_rocksdb(workspace: &Workspace, architecture: Architecture) -> Result<Run> {
    let library = Library::for_release(workspace, architecture)?;
    Ok(library.link(cargo_without_rocksdb(workspace)))
}

/// Returns the name of the package that contains the binary `program`.
pub(crate) fn package_of(program: &str) -> &str {
    if program == "flin" { "flin-cli" } else { program }
}

/// Builds [`ALL_PROGRAMS`].
pub(crate) fn build_all(workspace: &Workspace, step: &Step) -> Result<()> {
    build_targets(workspace, step, ALL_PROGRAMS)
}

/// Builds the targets selected by the given cargo arguments.
pub(crate) fn build_targets<'a>(
    workspace: &Workspace,
    step: &Step,
    targets: impl IntoIterator<Item = &'a str>,
) -> Result<()> {
    let build = cargo(workspace, "build")?.args(PACKAGES).args(EXAMPLE).args(targets);

    // Build at low priority, because concurrent steps, such as starting a kind cluster, have
    // timeouts. The reports that `--timings` writes to `target/cargo-timings` show which crates are
    // slow to compile.
    build.arg("--timings").low_priority().logged(step.log())
}
