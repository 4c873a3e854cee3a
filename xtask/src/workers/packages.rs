//! Lints, type-checks and builds each client package, and installs it with its examples outside the
//! checkout.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use crate::cargo;
use crate::gotools::{GO_FLAGS, go};
use crate::programs::pip;
use crate::progress::Step;
use crate::shell::{Run, run};
use crate::workspace::{Key, Workspace, fill_once, remove_older};

/// The tools that check the Python package, and the redis-py version that it is tested with.
const PYTHON_TOOLS: [&str; 3] = ["mypy==2.5.0", "ruff==0.17.8", "redis==8.2.1"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Language {
    Go,
    Python,
    Rust,
    TypeScript,
}

impl Language {
    pub(super) const ALL: [Self; 4] = [Self::Go, Self::Python, Self::Rust, Self::TypeScript];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Go => "go",
            Self::Python => "python",
            Self::Rust => "rust",
            Self::TypeScript => "typescript",
        }
    }

    /// Returns the examples that are shown on the manual's workers page. Rust's consumer example is
    /// run by the tests of `flin-client` instead.
    pub(super) fn examples(self) -> &'static [&'static str] {
        if self == Self::Rust { &["worker"] } else { &["worker", "consumer"] }
    }

    /// Returns the path of an example's source file in the checkout.
    pub(super) fn example(self, name: &str) -> String {
        match self {
            Self::Go => format!("clients/go/examples/{name}/main.go"),
            Self::Python => format!("clients/python/examples/{name}.py"),
            Self::Rust => format!("crates/client/examples/{name}.rs"),
            Self::TypeScript => format!("clients/typescript/examples/{name}.mjs"),
        }
    }
}

/// An installed client package, along with the programs that use it.
#[derive(Debug)]
pub(super) struct Installed {
    pub(super) language: Language,
    programs: PathBuf,
}

impl Installed {
    /// Checks and installs the package for `language`, unless it has not changed since the last
    /// installation.
    pub(super) fn new(workspace: &Workspace, step: &Step, language: Language) -> Result<Self> {
        let install = match language {
            Language::Go => install_go,
            Language::Python => install_python,
            Language::TypeScript => install_typescript,
            Language::Rust => {
                cargo::build_all(workspace, step)?;
                return Ok(Self { language, programs: workspace.binary("examples") });
            }
        };

        let source = workspace.root.join("clients").join(language.name());
        let cache = workspace.cache.join("workers");
        let prefix = format!("{}-", language.name());
        let key = Key::default().add(PYTHON_TOOLS.concat()).add_files(&source)?;
        let dir = cache.join(prefix.clone() + &key.short());
        let package = dir.join("package");
        let programs = dir.join("programs");
        fill_once(&dir, || {
            run("cp").arg("-r").args([&source, &package]).quiet()?;
            run("cp").arg("-r").args([&source.join("examples"), &programs]).quiet()?;
            install(workspace, &package, &programs, step.log())
        })?;
        remove_older(&cache, &prefix, &dir)?;
        Ok(Self { language, programs })
    }

    /// Prepares a command that runs an example.
    pub(super) fn command(&self, name: &str) -> Run {
        match self.language {
            Language::Go => run(self.programs.join("bin").join(name)),
            Language::Python => run("python3")
                .env("PYTHONPATH", self.programs.join("packages"))
                .env("PYTHONUNBUFFERED", "1")
                .arg(self.programs.join(format!("{name}.py"))),
            Language::Rust => run(self.programs.join(name)),
            Language::TypeScript => run("node").arg(self.programs.join(format!("{name}.mjs"))),
        }
    }
}

fn install_go(workspace: &Workspace, package: &Path, programs: &Path, log: &Path) -> Result<()> {
    let in_package = || go(workspace).dir(package);
    let unformatted = in_package().args(["fmt", "./..."]).output()?;
    ensure!(unformatted.is_empty(), "run `go fmt ./...` in clients/go for {unformatted}");
    in_package().args(["vet", "./..."]).logged(log)?;

    let in_programs = || go(workspace).dir(programs);
    in_programs().args(["mod", "init", "example.test/programs"]).logged(log)?;
    in_programs().args(["mod", "edit", "-replace=flin.io/flin=../package"]).logged(log)?;
    std::fs::copy(package.join("go.sum"), programs.join("go.sum")).context("copy go.sum")?;
    in_programs().args(["get", "flin.io/flin@v0.0.0"]).logged(log)?;
    in_programs().arg("build").args(GO_FLAGS).args(["-o", "bin/", "./..."]).logged(log)
}

fn install_python(_: &Workspace, package: &Path, programs: &Path, log: &Path) -> Result<()> {
    let install =
        |target: &Path| pip("install").arg("--root-user-action=ignore").arg("--target").arg(target);
    let tools = package.with_file_name("tools");
    install(&tools).args(PYTHON_TOOLS).logged(log)?;
    let ruff = || run(tools.join("bin/ruff")).dir(package);
    ruff().arg("check").logged(log)?;
    ruff().args(["format", "--check"]).logged(log)?;
    run("python3").dir(package).env("PYTHONPATH", &tools).args(["-m", "mypy"]).logged(log)?;

    install(&programs.join("packages")).arg(package).arg(PYTHON_TOOLS[2]).logged(log)
}

fn install_typescript(_: &Workspace, package: &Path, programs: &Path, log: &Path) -> Result<()> {
    let npm = |dir, command| run("npm").dir(dir).args([command, "--no-audit", "--no-fund"]);
    npm(package, "ci").arg("--ignore-scripts").logged(log)?;
    npm(package, "run").arg("check").logged(log)?;
    npm(package, "pack").logged(log)?;

    std::fs::write(programs.join("package.json"), "{}").context("write package.json")?;
    let archive = package.join(format!("flin-client-{}.tgz", version_of(package)?));
    let ioredis = package.join("node_modules/ioredis");
    npm(programs, "install").arg("--ignore-scripts").args([archive, ioredis]).logged(log)
}

fn version_of(package: &Path) -> Result<String> {
    let manifest: serde_json::Value =
        serde_json::from_slice(&std::fs::read(package.join("package.json"))?)?;
    Ok(manifest["version"].as_str().context("package.json has no version")?.to_owned())
}
