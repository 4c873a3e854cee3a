//! The tests that cargo runs.
//!
//! Every run selects the whole workspace and chooses tests by their names. With fewer packages cargo would unite features
//! differently, and compile most crates once more.

use std::collections::BTreeSet;

use anyhow::Result;

use crate::cargo::{cargo, cargo_without_rocksdb};
use crate::libtest::{self, Tests};
use crate::progress::Step;
use crate::record::Units;
use crate::shell::Run;
use crate::workspace::Workspace;
use crate::{conda, parallel, released};

/// A test that starts servers or other slow processes lies in a module of this name.
const PROCESSES: &str = "processes::";

/// How many of those tests run at a time on each core. They mostly wait for elections and timeouts.
const PROCESS_TESTS_PER_CORE: usize = 2;

/// Compiles the tests of all packages but `xtask`.
pub(super) fn compile(workspace: &Workspace, step: &Step) -> Result<()> {
    of_workspace(workspace)?.args(["--no-run", "--timings"]).logged(step.log())
}

/// The tests that start no server, and the examples in comments.
pub(super) fn unit(workspace: &Workspace, step: &Step) -> Result<Tests> {
    libtest::run(of_workspace(workspace)?, &["--skip", PROCESSES], step)
}

/// The tests that [`unit`] leaves out.
pub(super) fn processes(workspace: &Workspace, step: &Step) -> Result<Tests> {
    let threads = format!("--test-threads={}", parallel::cores() * PROCESS_TESTS_PER_CORE);
    libtest::run(of_workspace(workspace)?.arg("--tests"), &[PROCESSES, &threads], step)
}

/// The tests with `#[ignore = "long: ..."]`, each as a unit. Their output goes to the log at once,
/// so that they are not taken to hang.
pub(super) fn long(workspace: &Workspace, step: &Step, units: Units) -> Result<Tests> {
    released::ensure_last(workspace, step)?;
    let tests = of_workspace(workspace)?.arg("--tests");
    let list = tests.clone().args(["--", "--ignored", "--list"]).output()?;
    let names = BTreeSet::from_iter(list.lines().filter_map(|line| line.strip_suffix(": test")));

    let mut all = Tests::default();
    for name in names {
        let harness = ["--ignored", "--nocapture", "--exact", name];
        all += &units.run(name, || libtest::run(tests.clone(), &harness, step));
    }
    Ok(all)
}

/// The tests of this program, in the profile that it is built in.
pub(super) fn xtask(workspace: &Workspace, step: &Step) -> Result<Tests> {
    libtest::run(cargo_without_rocksdb(workspace).args(["test", "--package", "xtask"]), &[], step)
}

/// `cargo test`, with the variables by which tests find other programs.
pub(super) fn cargo_test(workspace: &Workspace) -> Result<Run> {
    let tests = cargo(workspace)?.arg("test").env(released::VARIABLE, released::folder(workspace));
    Ok(conda::with_servers(workspace, tests))
}

fn of_workspace(workspace: &Workspace) -> Result<Run> {
    Ok(cargo_test(workspace)?.args(["--release", "--workspace", "--exclude", "xtask"]))
}
