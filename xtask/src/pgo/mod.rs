//! Builds the node with profile-guided optimization (docs/internals/building.md).
//!
//! The node is compiled twice. The first build counts how often each branch is taken during the
//! [training] load, and the second build uses these counts. A profile only matches the sources and
//! the compiler that produced it, so no profile is stored in the repository.

mod training;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use crate::architecture::Architecture;
use crate::conda;
use crate::progress::Step;
use crate::shell::{Run, run};
use crate::workspace::{Key, Workspace, files_below, fill_once, remove_older};

/// The tools that are needed to record a profile.
pub(crate) struct Tools {
    llvm_profdata: PathBuf,
    redis_benchmark: PathBuf,
}

impl Tools {
    /// Installs the tools. Warns and returns `None` if they are not available for this compiler.
    pub(crate) fn install(workspace: &Workspace, step: &Step) -> Option<Self> {
        let tools = Self::try_install(workspace, step);
        let consequence = "The node is built without a profile, and is therefore slower";
        tools.inspect_err(|error| step.warn(error, consequence)).ok()
    }

    fn try_install(workspace: &Workspace, step: &Step) -> Result<Self> {
        let rustc = run("rustc").dir(&workspace.root).arg("-vV").output()?;
        let version = llvm_version(&rustc).context("rustc does not report an LLVM version")?;

        // Each major version of LLVM has its own format for raw profiles.
        let prefix = conda::prebuilt_dir(workspace, "llvm-tools", version);
        fill_once(&prefix, || conda::install(&prefix, &[format!("llvm-tools={version}")], step))?;

        conda::ensure(workspace, step)?;
        let programs = conda::programs(workspace).context("redis-benchmark is not installed")?;
        Ok(Tools {
            llvm_profdata: prefix.join("bin/llvm-profdata"),
            redis_benchmark: programs.join("redis-benchmark"),
        })
    }

    /// Builds the node with a profile. `build` is the cargo command that would build it without a
    /// profile, and `binary` is the path that it would then have in the target directory.
    pub(crate) fn build_node(
        &self,
        workspace: &Workspace,
        step: &Step,
        build: &Run,
        binary: &Path,
    ) -> Result<()> {
        // With an explicit target, cargo does not pass the flags to build scripts and macros.
        let target = Architecture::HOST.target();
        let built = workspace.target().join(&target).join(binary);
        let build_with = |flag: &str| {
            let build = build.clone().args(["--target", &target]);
            build.env("CARGO_ENCODED_RUSTFLAGS", flags_with(flag)).logged(step.log())
        };

        build_with("-Cprofile-generate")?;
        let profile = self.record_profile(workspace, step, &built)?;
        build_with(&format!("-Cprofile-use={}", profile.display()))?;

        // The old file may be a hard link to one of cargo's files, which must not change.
        let output = workspace.target().join(binary);
        fs::remove_file(&output).ok();
        fs::copy(&built, &output).with_context(|| format!("write {}", output.display()))?;
        Ok(())
    }

    /// Trains the instrumented `node` unless its profile is cached, and returns the profile's path.
    fn record_profile(&self, workspace: &Workspace, step: &Step, node: &Path) -> Result<PathBuf> {
        let profiles = workspace.cache.join("profiles");
        let key = Key::default().add(fs::read(node)?).add(training::SOURCE).short();
        let dir = profiles.join(format!("node-{key}"));
        let merged = dir.join("merged.profdata");

        fill_once(&dir, || {
            let work = dir.join("work");
            let raw = work.join("raw");
            fs::create_dir_all(&raw).with_context(|| format!("make {}", raw.display()))?;
            training::run_load(workspace, step, node, &self.redis_benchmark, &work, &raw)?;

            let files = files_below(&raw)?;
            ensure!(!files.is_empty(), "the instrumented nodes wrote no profile");
            run(&self.llvm_profdata)
                .args(["merge", "--output"])
                .arg(&merged)
                .args(files)
                .quiet()?;
            Ok(fs::remove_dir_all(&work)?)
        })?;
        remove_older(&profiles, "node-", &dir)?;

        // Cargo keeps a separate build for each set of flags, so the path must always be the same.
        let profile = profiles.join("current.profdata");
        if fs::read(&profile).ok() != Some(fs::read(&merged)?) {
            fs::copy(&merged, &profile).with_context(|| format!("write {}", profile.display()))?;
        }
        Ok(profile)
    }
}

/// Returns the major version of LLVM from the output of `rustc -vV`.
fn llvm_version(rustc: &str) -> Option<&str> {
    rustc.lines().find_map(|line| line.strip_prefix("LLVM version: ")?.split('.').next())
}

/// Returns the user's `RUSTFLAGS` and `flag`, in the encoding that allows spaces in a path.
fn flags_with(flag: &str) -> String {
    let own = std::env::var("RUSTFLAGS").unwrap_or_default();
    own.split_whitespace().chain([flag]).collect::<Vec<_>>().join("\x1f")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn major_version_of_llvm_is_read_from_the_compiler() {
        assert_eq!(llvm_version("rustc 1.95.0\nrelease: 1.95.0\nLLVM version: 22.1.2"), Some("22"));
        assert_eq!(llvm_version("rustc 1.95.0\nCranelift version: 0.120.0"), None);
    }
}
