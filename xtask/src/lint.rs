//! Static checks: formatting, clippy, dependencies and workflows.

use anyhow::{Context, Result};

use crate::cargo::cargo;
use crate::conda;
use crate::libtest::Tests;
use crate::progress::Step;
use crate::shell::run;
use crate::workspace::{Workspace, files_below};

const WORKFLOWS: &str = ".github/workflows";

pub(crate) fn format(workspace: &Workspace, step: &Step) -> Result<()> {
    run("cargo").dir(&workspace.root).args(["fmt", "--all", "--check"]).logged(step.log())?;
    // The fuzz targets are in a separate workspace.
    let fuzz = workspace.root.join("testing/fuzz");
    run("cargo").dir(fuzz).args(["fmt", "--check"]).logged(step.log())
}

pub(crate) fn clippy(workspace: &Workspace, step: &Step) -> Result<()> {
    cargo(workspace, "clippy")?
        .args(["--workspace", "--all-targets", "--", "-D", "warnings"])
        .logged(step.log())
}

/// Checks the dependencies' licences, sources and duplicate versions against `deny.toml`.
pub(crate) fn dependencies(workspace: &Workspace, step: &Step) -> Result<Tests> {
    let check = ["--locked", "check", "--deny", "warnings", "licenses", "bans", "sources"];
    run_linter(workspace, step, "cargo-deny", check)
}

/// Checks the GitHub workflows.
pub(crate) fn workflows(workspace: &Workspace, step: &Step) -> Result<Tests> {
    run_linter(workspace, step, "actionlint", files_below(&workspace.root.join(WORKFLOWS))?)
}

/// Runs a linter from conda-forge. It counts as one test.
fn run_linter(
    workspace: &Workspace,
    step: &Step,
    linter: &str,
    arguments: impl IntoIterator<Item: AsRef<std::ffi::OsStr>>,
) -> Result<Tests> {
    let programs = conda::programs(workspace)
        .with_context(|| format!("{linter} is not installed; {}", conda::INSTALL_HINT))?;
    run(programs.join(linter)).dir(&workspace.root).args(arguments).logged(step.log())?;
    Ok(Tests::one_passed())
}

#[cfg(test)]
mod tests {
    use serde_yaml::Value;

    use super::*;

    /// This ensures that everything a workflow does can be reproduced on any host.
    #[test]
    fn workflows_run_nothing_but_xtask() {
        let files = files_below(&Workspace::open().unwrap().root.join(WORKFLOWS)).unwrap();
        assert!(!files.is_empty());
        for file in files {
            let workflow: Value = serde_yaml::from_slice(&std::fs::read(&file).unwrap()).unwrap();
            let jobs = workflow["jobs"].as_mapping().unwrap().values();
            let steps = jobs.flat_map(|job| job["steps"].as_sequence().into_iter().flatten());
            let commands: Vec<_> = steps.filter_map(|step| step["run"].as_str()).collect();
            assert!(!commands.is_empty(), "{}", file.display());
            for command in commands {
                let is_one_command = !command.trim().contains(['\n', ';', '&', '|']);
                assert!(command.starts_with("cargo xtask ") && is_one_command, "{command}");
            }
        }
    }
}
