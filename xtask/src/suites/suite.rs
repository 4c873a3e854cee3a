//! Reads the suite descriptions in `e2e/frameworks/suites`, which specify each suite's source, its
//! tests, and its expected failures.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use crate::gotools::go;
use crate::programs::{Language, Programs, pip};
use crate::progress::Step;
use crate::shell::{Run, run};
use crate::workspace::{Workspace, files_below, fill_once};

const NAMES: [&str; 8] = [
    "redis-py",
    "redis-py-json",
    "redis-py-json-resp3",
    "rq",
    "asynq",
    "django-redis",
    "kombu",
    "celery",
];

/// The suites' directory, relative to both `e2e` and the cache.
pub(super) const GROUP: &str = "frameworks/suites";

/// A script equivalent to `python -m pytest`, except that it exits without waiting for workers that
/// the tests have left running.
const PYTEST: &str = "import os, sys, pytest; sys.path[0] = os.getcwd(); \
                      code = pytest.main(); sys.stdout.flush(); os._exit(code)";

/// The test suite of a framework.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Suite {
    #[serde(skip)]
    pub(super) name: String,
    /// A source distribution on PyPI, as `name==version`. If unset, the tests are in Go packages
    /// that `e2e/frameworks/go` depends on.
    sdist: Option<String>,
    /// The pytest files or Go packages to run.
    tests: Vec<String>,
    #[serde(default)]
    arguments: Vec<String>,
    #[serde(default)]
    environment: BTreeMap<String, String>,
    /// The number of times to rerun failed tests, for suites that have race conditions of their
    /// own.
    #[serde(default)]
    pub(super) reruns: u32,
    /// The names of the tests that are expected to fail, without file, class or parameters, grouped
    /// by the reason for the failure.
    #[serde(default)]
    expected_failures: BTreeMap<String, Vec<String>>,
}

impl Suite {
    /// Returns the named suites, or all suites if `names` is empty.
    pub(crate) fn select(workspace: &Workspace, names: &[String]) -> Result<Vec<Self>> {
        let all = NAMES.map(str::to_owned);
        let names = if names.is_empty() { &all } else { names };
        names.iter().map(|name| Self::read(workspace, name)).collect()
    }

    fn read(workspace: &Workspace, name: &str) -> Result<Self> {
        ensure!(
            NAMES.contains(&name),
            "no suite is called `{name}`; there are: {}",
            NAMES.join(", ")
        );
        let path = workspace.root.join(format!("e2e/{GROUP}/{name}.toml"));
        let context = || format!("read {}", path.display());
        let text = std::fs::read_to_string(&path).with_context(context)?;
        Ok(Self { name: name.to_owned(), ..toml::from_str(&text).with_context(context)? })
    }

    pub(super) fn expected_failures(&self) -> impl Iterator<Item = &str> {
        self.expected_failures.values().flatten().map(String::as_str)
    }

    /// Downloads everything that the tests need, because they run without network access.
    pub(super) fn install(&self, workspace: &Workspace, step: &Step) -> Result<()> {
        let Some(sdist) = &self.sdist else {
            return self.go_test(workspace).arg("-run=^$").logged(step.log());
        };

        Programs::new(workspace, GROUP, Language::Python)?.install(step)?;
        let dir = source_dir(workspace, sdist);
        let fetch = || {
            let (package, _) = sdist.split_once("==").context("`sdist` has no version")?;
            let download = pip("download").args(["--no-deps", "--no-binary", package, sdist]);
            download.dir(&dir).logged(step.log())?;
            let unpack = run("tar").args(["--no-same-owner", "--strip-components=1", "-xf"]);
            unpack.args(files_below(&dir)?).dir(&dir).logged(step.log())
        };
        fill_once(&dir, fetch).map(drop)
    }

    /// Prepares a command that runs the tests whose full names are in `only`, or all tests if it is
    /// empty.
    pub(super) fn command(&self, workspace: &Workspace, only: &[String]) -> Result<Run> {
        let command = match &self.sdist {
            None if only.is_empty() => self.go_test(workspace),
            None => self.go_test(workspace).arg(format!("-run=^({})$", only.join("|"))),
            Some(sdist) => Programs::new(workspace, GROUP, Language::Python)?
                .python()
                .dir(source_dir(workspace, sdist))
                .args(["-c", PYTEST, "-rpfE", "--tb=short", "--timeout=120", "-o", "addopts="])
                .args(if only.is_empty() { &self.tests } else { only }),
        };
        let command = command.args(&self.arguments);
        Ok(self.environment.iter().fold(command, |command, (name, value)| command.env(name, value)))
    }

    fn go_test(&self, workspace: &Workspace) -> Run {
        go(workspace)
            .dir(workspace.root.join("e2e/frameworks/go"))
            .args(["test", "-v", "-count=1", "-vet=off", "-timeout=30m"])
            .args(&self.tests)
    }
}

fn source_dir(workspace: &Workspace, sdist: &str) -> PathBuf {
    workspace.cache.join(GROUP).join(sdist.replace("==", "-"))
}
