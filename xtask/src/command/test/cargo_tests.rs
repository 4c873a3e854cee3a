//! Runs the tests that are executed through `cargo test`.
//!
//! Every run selects the whole workspace and filters tests by name. With fewer packages, cargo
//! would unify features differently, and recompile most crates.
//!
//! Tests that need root, a server or an old release are marked as ignored, so that a plain
//! `cargo test` passes. This module runs them along with all the other tests.

use anyhow::{Context, Result};

use super::long_tests;
use crate::cargo::{PACKAGES, cargo, cargo_in_any_profile, cargo_without_rocksdb};
use crate::libtest::{self, Tests};
use crate::progress::Step;
use crate::record::Units;
use crate::shell::Run;
use crate::workspace::Workspace;
use crate::{azurite, conda, parallel, released};

/// The name of the module that contains tests that start servers or other slow processes.
const PROCESSES: &str = "processes::";

/// The number of process tests to run concurrently per core. They spend most of their time waiting
/// for elections and timeouts.
const PROCESS_TESTS_PER_CORE: usize = 2;

/// The test modules whose nodes start from stored data. The data determines the nodes' ports, so
/// these tests must run one at a time.
const FIXED_PORTS: [&str; 2] = ["processes::stored_data::", "processes::upgrade::old_data::"];

/// Runs the tests that start no server, and the doc tests.
pub(super) fn unit(workspace: &Workspace, step: &Step) -> Result<Tests> {
    libtest::run(workspace_test_command(workspace)?, &["--skip", PROCESSES], step)
}

/// Runs the tests that [`unit`] skips, except for the long tests.
///
/// The tests in [`FIXED_PORTS`] run in a separate process. Otherwise, they would occupy all test
/// threads while waiting for each other.
pub(super) fn processes(workspace: &Workspace, step: &Step) -> Result<Tests> {
    let tests = workspace_test_command(workspace)?.arg("--tests");
    let run = |filters: &[&str], threads: usize, step: &Step| {
        let threads = format!("--test-threads={threads}");
        let mut harness = [filters, &[threads.as_str()]].concat();
        harness.extend(all_but_long_tests());
        libtest::run(tests.clone(), &harness, step)
    };

    let mut others = vec![PROCESSES];
    others.extend(FIXED_PORTS.into_iter().flat_map(|module| ["--skip", module]));

    let (fixed_ports, others) = parallel::join(
        || run(&FIXED_PORTS, 1, &step.branch("fixed-ports")),
        || run(&others, parallel::cores() * PROCESS_TESTS_PER_CORE, step),
    );

    let mut all = others?;
    all += &fixed_ports?;
    Ok(all)
}

/// Runs the tests marked `#[ignore = "long: ..."]`, each as a unit. Their output is not captured
/// but goes straight to the log, so that they are not mistaken for hung tests.
pub(super) fn long(workspace: &Workspace, step: &Step, units: Units) -> Result<Tests> {
    let tests = workspace_test_command(workspace)?.arg("--tests");
    let list = tests.clone().args(["--", "--ignored", "--list"]).output()?;
    let paths: Vec<_> = list.lines().filter_map(|line| line.strip_suffix(": test")).collect();

    let mut all = Tests::default();
    for name in long_tests::names() {
        all += &units.run(name, || {
            let path = paths.iter().find(|path| path.rsplit("::").next() == Some(name));
            let path = path.with_context(|| format!("no ignored test is called {name}"))?;
            libtest::run(tests.clone(), &["--ignored", "--nocapture", "--exact", path], step)
        });
    }
    Ok(all)
}

/// Runs xtask's own tests, in the profile that xtask is built with.
pub(super) fn xtask(workspace: &Workspace, step: &Step) -> Result<Tests> {
    libtest::run(cargo_without_rocksdb(workspace).args(["test", "--package", "xtask"]), &[], step)
}

/// Prepares a `cargo test` command for one package in the dev profile, with the user's `arguments`.
pub(super) fn package_test_command(
    workspace: &Workspace,
    package: &str,
    arguments: &[String],
) -> Result<Run> {
    let tests = with_programs(workspace, cargo_in_any_profile(workspace)?)?;
    Ok(tests.args(["test", "--package", package]).args(with_ignored_tests(arguments)))
}

/// Extends the `cargo test` arguments to include all ignored tests except the long ones, unless
/// `arguments` already specifies how to handle ignored tests.
fn with_ignored_tests(arguments: &[String]) -> Vec<&str> {
    let mut arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
    if arguments.contains(&"--ignored") || arguments.contains(&"--include-ignored") {
        return arguments;
    }

    if !arguments.contains(&"--") {
        arguments.push("--");
    }
    arguments.extend(all_but_long_tests());
    arguments
}

/// Returns the test harness arguments that include all ignored tests except the long ones.
fn all_but_long_tests<'a>() -> impl Iterator<Item = &'a str> {
    let skips = long_tests::names().flat_map(|name| ["--skip", name]);
    std::iter::once("--include-ignored").chain(skips)
}

/// Sets the environment variables that tests use to find external binaries.
fn with_programs(workspace: &Workspace, tests: Run) -> Result<Run> {
    let tests = tests.env(released::VARIABLE, released::dir(workspace));
    azurite::with_server(workspace, conda::with_servers(workspace, tests))
}

fn workspace_test_command(workspace: &Workspace) -> Result<Run> {
    Ok(with_programs(workspace, cargo(workspace, "test")?)?.args(PACKAGES))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expanded_arguments(line: &str) -> String {
        let arguments: Vec<_> = line.split(' ').map(str::to_owned).collect();
        with_ignored_tests(&arguments).join(" ")
    }

    #[test]
    fn package_runs_its_ignored_tests_unless_the_user_chooses() {
        assert!(expanded_arguments("lease").starts_with("lease -- --include-ignored --skip "));
        assert!(
            expanded_arguments("lease -- --exact")
                .starts_with("lease -- --exact --include-ignored ")
        );
        assert_eq!(expanded_arguments("chaos -- --ignored"), "chaos -- --ignored");
    }
}
