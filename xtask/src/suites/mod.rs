//! Runs the frameworks' own test suites, and compares their failures with the expected failures.
//!
//! The suites connect to fixed addresses and delete any data that they find there. Each suite
//! therefore runs in its own network namespace, which contains nothing but its server.

mod report;
mod suite;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use flin_kit::log::tail_of_file;

use crate::libtest::{Failure, Tests};
use crate::parallel::on_each_core;
use crate::progress::Step;
use crate::record::Units;
use crate::server::{Kind, ServerOptions};
use crate::shell;
use crate::workspace::Workspace;

use report::Report;
pub(crate) use suite::Suite;

const TIMEOUT: Duration = Duration::from_secs(3600);

/// Runs suites against one kind of server.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Runner<'a> {
    pub(crate) workspace: &'a Workspace,
    pub(crate) step: &'a Step,
    pub(crate) server: Kind,
    pub(crate) options: &'a ServerOptions,
}

impl Runner<'_> {
    /// Runs the suites, one per core. They spend most of their time waiting, but some of their
    /// tests fail on a busy host. Expected failures are not counted, and a suite that cannot run
    /// counts as one failure.
    pub(crate) fn run(self, suites: &[Suite], units: Units) -> Result<Tests> {
        suites.iter().try_for_each(|suite| suite.install(self.workspace, self.step))?;
        let mut all = Tests::default();
        for (_, tests) in on_each_core(suites, |suite| units.run(&suite.name, || self.check(suite)))
        {
            all += &tests;
        }
        Ok(all)
    }

    fn check(self, suite: &Suite) -> Result<Tests> {
        let report = self.execute(suite, &[])?;
        let is_expected =
            |test: &String| suite.expected_failures().any(|name| name == short_name(test));
        let (expected, first_failures): (Vec<_>, Vec<_>) =
            report.failed.into_iter().partition(is_expected);
        let unexpected = self.rerun(suite, first_failures.clone())?;

        let ignored = expected.len();
        let failed = unexpected.len();
        let passed = report.passed.len() + first_failures.len() - failed;
        println!("{}: {passed} passed, {ignored} failed as expected, {failed} failed", suite.name);

        // On Flin, report stale expectations, and check whether the unexpected failures also occur
        // on Redis.
        let mut on_redis = Report::default();
        if self.server == Kind::Flin {
            let has_failed = |name: &str| expected.iter().any(|test| short_name(test) == name);
            for name in suite.expected_failures().filter(|name| !has_failed(name)) {
                println!("{}: {name} is expected to fail, but did not", suite.name);
            }
            if failed > 0 {
                on_redis = Self { server: Kind::Redis, ..self }.execute(suite, &unexpected)?;
            }
        }

        let describe = |test: &String| {
            let remark = if on_redis.failed.contains(test) { " (fails on Redis too)" } else { "" };
            Failure::new(format!("{}: {test}{remark}", suite.name), "")
        };
        let failures = unexpected.iter().map(describe).collect();
        Ok(Tests { passed, failed, failures, programs: 1, ..Tests::default() })
    }

    /// Reruns failed tests as many times as the suite allows, and returns the tests that never
    /// passed.
    fn rerun(self, suite: &Suite, mut failed: Vec<String>) -> Result<Vec<String>> {
        for _ in 0..suite.reruns {
            if !failed.is_empty() {
                println!("{}: running again: {}", suite.name, failed.join(", "));
                let passed = self.execute(suite, &failed)?.passed;
                failed.retain(|test| !passed.contains(test));
            }
        }
        Ok(failed)
    }

    /// Runs the tests in `only`, or all tests if it is empty, against a fresh server on port 6379.
    fn execute(self, suite: &Suite, only: &[String]) -> Result<Report> {
        let name = format!("{}-{}", suite.name, self.server.name());
        let data = self.workspace.cache.join(suite::GROUP).join("data").join(name);
        std::fs::remove_dir_all(&data).ok();

        // When the PID namespace ends, it kills any workers that the tests have left running.
        let isolation = shell::run("unshare")
            .args(["--map-root-user", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"])
            .args(["sh", "-c", r#"PATH="$PATH:/sbin" ip link set lo up && "$@"; exit"#, "sh"])
            .arg(std::env::current_exe()?)
            .args(["with-server", self.server.name(), "--first-port", "6379", "--node"])
            .arg(self.options.node(self.workspace))
            .arg("--data")
            .arg(&data)
            .arg("--");

        let log = data.join("tests.log");
        let command = suite.command(self.workspace, only)?.through(isolation);
        let status = command.timeout(TIMEOUT).status_logged(&log)?;

        let output = std::fs::read(&log).with_context(|| format!("read {}", log.display()))?;
        let report = Report::parse(&String::from_utf8_lossy(&output));
        let results = if status.success() { &report.passed } else { &report.failed };
        ensure!(
            !report.aborted && !results.is_empty(),
            "the tests did not run to completion; the end of {}:\n{}",
            log.display(),
            tail_of_file(&log)
        );
        Ok(report)
    }
}

/// Returns the name of a test without its file, class and parameters.
fn short_name(test: &str) -> &str {
    let path = test.split_once('[').map_or(test, |(path, _)| path);
    path.rsplit_once("::").map_or(path, |(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_name_has_no_file_class_or_parameters() {
        assert_eq!(short_name("tests/a.py::TestA::test_b[::1]"), "test_b");
        assert_eq!(short_name("TestEnqueue"), "TestEnqueue");
    }
}
