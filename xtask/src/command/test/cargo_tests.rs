//! The tests that cargo runs.
//!
//! Every run selects the whole workspace and chooses tests by their names. With fewer packages
//! cargo would unify features differently, and compile most crates once more.
//!
//! Tests that need root, a server or an old release are marked as ignored, so that a plain
//! `cargo test` passes. They run here with all others.

use anyhow::{Context, Result};

use super::long_tests;
use crate::cargo::{PACKAGES, cargo, cargo_in_any_profile, cargo_without_rocksdb};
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

/// The modules whose nodes run from stored data. The data fixes their ports, so these tests run
/// one at a time.
const FIXED_PORTS: [&str; 2] = ["processes::stored_data::", "processes::upgrade::old_data::"];

/// The tests that start no server, and the examples in comments.
pub(super) fn unit(workspace: &Workspace, step: &Step) -> Result<Tests> {
    libtest::run(of_workspace(workspace)?, &["--skip", PROCESSES], step)
}

/// The tests that [`unit`] leaves out, except the long ones.
///
/// The tests with [`FIXED_PORTS`] run in a second process. In the first one they would occupy all
/// threads while they wait for each other.
pub(super) fn processes(workspace: &Workspace, step: &Step) -> Result<Tests> {
    let tests = of_workspace(workspace)?.arg("--tests");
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

/// The tests with `#[ignore = "long: ..."]`, each as a unit. Their output goes to the log
/// immediately, so that they are not taken to hang.
pub(super) fn long(workspace: &Workspace, step: &Step, units: Units) -> Result<Tests> {
    let tests = of_workspace(workspace)?.arg("--tests");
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

/// The tests of this program, in the profile that it is built in.
pub(super) fn xtask(workspace: &Workspace, step: &Step) -> Result<Tests> {
    libtest::run(cargo_without_rocksdb(workspace).args(["test", "--package", "xtask"]), &[], step)
}

/// `cargo test` of one package in the dev profile, with the user's `arguments`.
pub(super) fn of_package(
    workspace: &Workspace,
    package: &str,
    arguments: &[String],
) -> Result<Run> {
    let tests = with_programs(workspace, cargo_in_any_profile(workspace)?);
    Ok(tests.args(["test", "--package", package]).args(with_ignored_tests(arguments)))
}

/// Adds the ignored tests that are not long to the `arguments` of `cargo test`, unless those
/// already say what to do with ignored tests.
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

/// The arguments of a test program that select the ignored tests too, except the long ones.
fn all_but_long_tests<'a>() -> impl Iterator<Item = &'a str> {
    let skips = long_tests::names().flat_map(|name| ["--skip", name]);
    std::iter::once("--include-ignored").chain(skips)
}

/// Adds the variables by which tests find other programs.
fn with_programs(workspace: &Workspace, tests: Run) -> Run {
    conda::with_servers(workspace, tests.env(released::VARIABLE, released::folder(workspace)))
}

fn of_workspace(workspace: &Workspace) -> Result<Run> {
    Ok(with_programs(workspace, cargo(workspace, "test")?).args(PACKAGES))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn completed(line: &str) -> String {
        let arguments: Vec<_> = line.split(' ').map(str::to_owned).collect();
        with_ignored_tests(&arguments).join(" ")
    }

    #[test]
    fn package_runs_its_ignored_tests_unless_the_user_chooses() {
        assert!(completed("lease").starts_with("lease -- --include-ignored --skip "));
        assert!(completed("lease -- --exact").starts_with("lease -- --exact --include-ignored "));
        assert_eq!(completed("storm -- --ignored"), "storm -- --ignored");
    }
}
