//! The end-to-end scenarios of `flin-e2e`, in a kind cluster that is up.

use anyhow::Result;

use crate::libtest::{self, Tests};
use crate::progress::Step;
use crate::workspace::Workspace;
use crate::{conda, released, shell};

/// How often the soak repeats the scenario `durability`.
const SOAK_ROUNDS: usize = 10;

/// Runs the scenarios with these names; without names, those of the default tier or all.
pub(super) fn run(
    workspace: &Workspace,
    step: &Step,
    long: bool,
    names: &[String],
) -> Result<Tests> {
    if (long && names.is_empty()) || names.iter().any(|name| name.contains("upgrade")) {
        released::load_images(workspace, step)?;
    }
    let scenarios = shell::run(workspace.binary("flin-e2e"))
        .dir(&workspace.root)
        .args(["run", "--tier", if long { "long" } else { "default" }])
        .args(names.iter().flat_map(|name| ["--scenario", name]))
        .env("HELM", workspace.tool("helm"))
        .env(released::VARIABLE, released::folder(workspace));
    let scenarios = conda::with_servers(workspace, scenarios);
    libtest::run_to_end(scenarios, step, libtest::read_scenarios)
}

/// Repeats the most important scenario, to find rare failures.
pub(super) fn soak(workspace: &Workspace, step: &Step) -> Result<Tests> {
    let mut all = Tests::default();
    for _ in 0..SOAK_ROUNDS {
        std::fs::remove_file(step.log()).ok();
        all += &run(workspace, step, false, &["durability".to_owned()])?;
        if all.failed > 0 {
            break;
        }
    }
    Ok(all)
}
