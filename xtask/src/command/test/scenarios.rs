//! Runs the end-to-end scenarios of `flin-e2e` in a running kind cluster.

use std::slice;

use anyhow::Result;

use crate::libtest::{self, Tests};
use crate::packages::{self, Purpose};
use crate::programs::{Language, Programs};
use crate::progress::Step;
use crate::record::Units;
use crate::shell::{self, Run};
use crate::workspace::Workspace;
use crate::{cluster, conda, gotools, released};

/// The number of times that the soak test repeats the `durability` scenario.
const SOAK_ROUNDS: usize = 10;

/// The scenarios that run BullMQ on the host.
const BULLMQ_SCENARIOS: [&str; 3] = ["scale-jobs", "scale-tied", FRAMEWORKS_SCENARIO];

/// The scenario that also runs Python and Ruby frameworks on the host.
const FRAMEWORKS_SCENARIO: &str = "one-server";

/// The label on the namespaces that scenarios and benchmarks create.
const LABEL: &str = "flin.io/e2e=true";

/// Runs the named scenarios, or the default tier's scenarios if `names` is empty.
pub(super) fn run(workspace: &Workspace, step: &Step, names: &[String]) -> Result<Tests> {
    run_with(runner(workspace, false), workspace, step, names)
}

/// Runs the named scenarios, or all scenarios if `names` is empty. Each scenario is a unit.
pub(super) fn long(
    workspace: &Workspace,
    step: &Step,
    names: &[String],
    units: Units,
) -> Result<Tests> {
    let names = if names.is_empty() { all_names(workspace)? } else { names.to_vec() };

    let mut all = Tests::default();
    for name in &names {
        // Let Kubernetes delete each scenario's namespace while the next scenario runs.
        let runner = runner(workspace, true).arg("--no-wait");
        all += &units.run(name, || run_with(runner, workspace, step, slice::from_ref(name)));
    }

    // The stage fails if a namespace cannot be deleted.
    if all.failed == 0 {
        remove_namespaces(workspace, step)?;
    }
    Ok(all)
}

/// Repeats the most important scenario, to find rare failures. Each round is a unit.
pub(super) fn soak(workspace: &Workspace, step: &Step, units: Units) -> Result<Tests> {
    let mut all = Tests::default();
    for round in 1..=SOAK_ROUNDS {
        let scenario = || run(workspace, step, &["durability".to_owned()]);
        all += &units.run(&format!("round-{round}"), scenario);
        if all.failed > 0 {
            break;
        }
    }
    Ok(all)
}

/// Deletes the test namespaces, and waits until they are gone.
pub(super) fn remove_namespaces(workspace: &Workspace, step: &Step) -> Result<()> {
    cluster::kubectl(workspace)
        .args(["delete", "namespace", "--selector", LABEL, "--ignore-not-found", "--timeout=600s"])
        .logged(step.log())
}

fn all_names(workspace: &Workspace) -> Result<Vec<String>> {
    let list = runner(workspace, true).arg("--list").output()?;
    Ok(list.lines().filter_map(|line| line.split_whitespace().next()).map(String::from).collect())
}

fn runner(workspace: &Workspace, long: bool) -> Run {
    let runner = shell::run(workspace.binary("flin-e2e"))
        .dir(&workspace.root)
        .args(["run", "--tier", if long { "long" } else { "default" }])
        .env("HELM", workspace.tool("helm"))
        .env("KUBECTL", gotools::kubectl_program(workspace))
        .env(released::VARIABLE, released::dir(workspace));
    conda::with_servers(workspace, runner)
}

fn run_with(
    mut runner: Run,
    workspace: &Workspace,
    step: &Step,
    names: &[String],
) -> Result<Tests> {
    if names.iter().any(|name| name.contains("upgrade")) {
        released::load_images(workspace, step)?;
    }
    if names.iter().any(|name| name == FRAMEWORKS_SCENARIO) {
        packages::ensure(step, Purpose::Frameworks)?;
        for (group, variable) in
            [("frameworks", "PYTHONPATH"), ("frameworks/unmodified", "ARQ_PYTHONPATH")]
        {
            let programs = Programs::new(workspace, group, Language::Python)?;
            programs.install(step)?;
            runner = runner.env(variable, programs.python_packages());
        }
    }
    if names.iter().any(|name| BULLMQ_SCENARIOS.contains(&name.as_str())) {
        let bullmq = Programs::new(workspace, "frameworks", Language::Node)?;
        bullmq.install(step)?;
        runner = runner.env("NODE_PATH", bullmq.node_modules());
    }

    let scenarios = runner.args(names.iter().flat_map(|name| ["--scenario", name]));
    libtest::run_to_end(scenarios, step, libtest::read_scenarios)
}
