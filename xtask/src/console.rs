//! Builds, lints and browser-tests the web console in `console/`.
//!
//! The bundle is committed, so that building the node does not require Node.js.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use flin_kit::node::PORTS_PER_NODE;

use crate::cargo;
use crate::libtest::{self, Failure, Tests};
use crate::progress::Step;
use crate::server::{Kind, ServerOptions};
use crate::shell::{Run, find, run};
use crate::workspace::{Key, Workspace, fill_once};

/// The files in `console/dist`.
const BUNDLE: [&str; 2] = ["main.js", "main.css"];

/// Builds the bundle and writes only the files that have changed. Touching unchanged files would
/// make cargo recompile the node.
pub(crate) fn build(workspace: &Workspace, step: &Step) -> Result<()> {
    for (path, content) in outdated(workspace, step)? {
        std::fs::write(&path, content).with_context(|| format!("write {}", path.display()))?;
    }
    Ok(())
}

/// Runs the type checker, the linter and the formatter, and fails if the committed bundle does not
/// match the sources.
pub(crate) fn check(workspace: &Workspace, step: &Step) -> Result<()> {
    script(workspace, step, "check")?.logged(step.log())?;
    let is_current = outdated(workspace, step)?.is_empty();
    ensure!(is_current, "console/dist is out of date: run `cargo xtask generate` and commit it");
    Ok(())
}

/// Builds the bundle, and returns the path and new contents of each committed file that differs
/// from the build output.
fn outdated(workspace: &Workspace, step: &Step) -> Result<Vec<(PathBuf, Vec<u8>)>> {
    let built = workspace.cache.join("console-bundle");
    script(workspace, step, "build")?.env("OUTDIR", &built).logged(step.log())?;

    let mut outdated = Vec::new();
    for name in BUNDLE {
        let content =
            std::fs::read(built.join(name)).with_context(|| format!("read the new {name}"))?;
        let path = dir(workspace).join("dist").join(name);
        if std::fs::read(&path).ok().as_ref() != Some(&content) {
            outdated.push((path, content));
        }
    }
    Ok(outdated)
}

/// Runs the console's tests in Chromium. The tests save screenshots in the `screenshots` directory.
pub(crate) fn test(
    workspace: &Workspace,
    step: &Step,
    servers: &ServerOptions,
    screenshots: Option<&Path>,
) -> Result<Tests> {
    let chromium = find("chromium").context("chromium has disappeared")?;
    let tests = with_cluster(workspace, step, servers, "test")?.env("CHROMIUM", chromium);
    let tests = tests.env("SCREENSHOTS", screenshots.unwrap_or(Path::new("")));
    libtest::run_to_end(tests, step, read_tap)
}

/// Tests the manual's website in Chromium, using the console's browser driver. The tests save
/// screenshots in the `screenshots` directory.
pub(crate) fn test_manual(
    workspace: &Workspace,
    step: &Step,
    site: &Path,
    screenshots: &Path,
) -> Result<Tests> {
    let chromium = find("chromium").context("chromium has disappeared")?;
    let tests = script(workspace, step, "test-manual")?.env("CHROMIUM", chromium);
    libtest::run_to_end(tests.env("SITE", site).env("SCREENSHOTS", screenshots), step, read_tap)
}

/// Prepares the benchmark that measures how much open consoles delay writes.
pub(crate) fn benchmark(
    workspace: &Workspace,
    step: &Step,
    servers: &ServerOptions,
) -> Result<Run> {
    with_cluster(workspace, step, servers, "bench")
}

fn with_cluster(
    workspace: &Workspace,
    step: &Step,
    servers: &ServerOptions,
    name: &str,
) -> Result<Run> {
    servers.build(workspace, step, Kind::Flin)?;
    cargo::build(workspace, step, &["flin"])?;
    let script = script(workspace, step, name)?.env("FLIN_NODE", servers.node(workspace));
    let script = script.env("FLIN", workspace.binary("flin"));
    Ok(script.env("FIRST_PORT", servers.free_ports(6 * PORTS_PER_NODE)?.to_string()))
}

/// Installs the locked npm packages if necessary, and prepares a command that runs a script from
/// `package.json`.
fn script(workspace: &Workspace, step: &Step, name: &str) -> Result<Run> {
    let dir = dir(workspace);
    let lock = std::fs::read(dir.join("package-lock.json")).context("read package-lock.json")?;
    // `npm ci` empties `node_modules`, which also removes the marker of any previous lock file.
    let marker = dir.join("node_modules").join(format!(".{}", Key::default().add(lock).short()));
    fill_once(&marker, || {
        let install = ["ci", "--no-audit", "--no-fund", "--ignore-scripts"];
        run("npm").dir(&dir).args(install).logged(step.log())?;
        std::fs::create_dir_all(&marker).with_context(|| format!("make {}", marker.display()))
    })?;
    Ok(run("npm").dir(&dir).args(["run", "--silent", name]))
}

fn dir(workspace: &Workspace) -> PathBuf {
    workspace.root.join("console")
}

/// Counts the test results in Test Anything Protocol (TAP) output. A skipped test has failed.
fn read_tap(log: &str) -> Tests {
    let mut passed = 0;
    let mut failures = Vec::new();
    for (verdict, name) in log.lines().filter_map(|line| line.split_once(" - ")) {
        if verdict.starts_with("ok ") && !name.contains(" # SKIP") {
            passed += 1;
        } else if verdict.starts_with("ok ") || verdict.starts_with("not ok ") {
            failures.push(Failure::new(format!("console: {name}"), ""));
        }
    }

    Tests {
        passed,
        failed: failures.len(),
        failures,
        programs: log.lines().filter(|line| line.starts_with("# tests ")).count(),
        ..Tests::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_counted_and_failures_named() {
        let tests = read_tap("ok 1 - a\n  ---\nnot ok 2 - b - c\nok 3 - d\n1..3\n# tests 3\n");
        assert_eq!((tests.passed, tests.failed, tests.programs), (2, 1, 1));
        assert_eq!(tests.failures, [Failure::new("console: b - c", "")]);
        let tests = read_tap("ok 1 - a # SKIP no browser\n1..1\n# tests 1\n");
        assert_eq!((tests.passed, tests.failed), (0, 1));
    }
}
