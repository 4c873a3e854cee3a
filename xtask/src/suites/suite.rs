//! The description of a suite in `e2e/frameworks/suites`: its source, its tests, and those that are
//! expected to fail.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use crate::gotools::go;
use crate::programs::{Language, Programs, pip};
use crate::progress::Step;
use crate::shell::{Run, run};
use crate::workspace::{Workspace, files_below, fill_once};

const NAMES: [&str; 6] = ["redis-py", "rq", "asynq", "django-redis", "kombu", "celery"];

/// The folder in `e2e` and in the cache.
pub(super) const GROUP: &str = "frameworks/suites";

/// As `python -m pytest`, but without waiting at the end for workers that a test has left behind.
const PYTEST: &str = "import os, sys, pytest; sys.path[0] = os.getcwd(); \
                      code = pytest.main(); sys.stdout.flush(); os._exit(code)";

/// The test suite of a framework.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Suite {
    #[serde(skip)]
    pub(super) name: String,
    /// A source distribution on PyPI, as `name==version`. Without one, the tests are Go packages
    /// that `e2e/frameworks/go` depends on.
    sdist: Option<String>,
    /// Files of pytest, or Go packages.
    tests: Vec<String>,
    #[serde(default)]
    arguments: Vec<String>,
    #[serde(default)]
    environment: BTreeMap<String, String>,
    /// How often failed tests are run again, for a suite that has races of its own.
    #[serde(default)]
    pub(super) reruns: u32,
    /// Names of tests, without file, class and parameters, by the reason why they fail.
    #[serde(default)]
    expected_failures: BTreeMap<String, Vec<String>>,
}

impl Suite {
    /// The suites with these names, or all if there are no names.
    pub(crate) fn select(workspace: &Workspace, names: &[String]) -> Result<Vec<Self>> {
        let all = NAMES.map(str::to_owned);
        let names = if names.is_empty() { &all } else { names };
        names.iter().map(|name| Self::read(workspace, name)).collect()
    }

    fn read(workspace: &Workspace, name: &str) -> Result<Self> {
        ensure!(
            NAMES.contains(&name),
            "no suite is called `{name}`; there is: {}",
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

    /// Fetches all that the tests need, for they run without a network.
    pub(super) fn install(&self, workspace: &Workspace, step: &Step) -> Result<()> {
        let Some(sdist) = &self.sdist else {
            return self.go_test(workspace).arg("-run=^$").logged(step.log());
        };
        Programs::new(workspace, GROUP, Language::Python)?.install(step)?;
        let folder = source_folder(workspace, sdist);
        let fetch = || {
            let (package, _) = sdist.split_once("==").context("`sdist` lacks its version")?;
            let download = pip("download").args(["--no-deps", "--no-binary", package, sdist]);
            download.dir(&folder).logged(step.log())?;
            let unpack = run("tar").args(["--no-same-owner", "--strip-components=1", "-xf"]);
            unpack.args(files_below(&folder)?).dir(&folder).logged(step.log())
        };
        fill_once(&folder, fetch).map(drop)
    }

    /// Runs the tests with these full names, or all if there are no names.
    pub(super) fn command(&self, workspace: &Workspace, only: &[String]) -> Result<Run> {
        let command = match &self.sdist {
            None if only.is_empty() => self.go_test(workspace),
            None => self.go_test(workspace).arg(format!("-run=^({})$", only.join("|"))),
            Some(sdist) => Programs::new(workspace, GROUP, Language::Python)?
                .python()
                .dir(source_folder(workspace, sdist))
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

fn source_folder(workspace: &Workspace, sdist: &str) -> PathBuf {
    workspace.cache.join(GROUP).join(sdist.replace("==", "-"))
}
