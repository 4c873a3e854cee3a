//! Lints and type-checks each client package, builds its archive, and installs that archive with
//! the examples outside the checkout.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use flin_kit::log::read;

use super::trial::url;
use crate::cargo;
use crate::gotools::go;
use crate::programs::pip;
use crate::progress::Step;
use crate::shell::{Run, run};
use crate::workspace::{Key, Workspace, files_below, fill_once, remove_older};

/// The tools that check the Python package, and the redis-py version that it is tested with.
const PYTHON_TOOLS: [&str; 3] = ["mypy==2.5.0", "ruff==0.17.8", "redis==8.2.1"];

/// The files at the root of the checkout that the packages' tests compare with their own copies.
const ROOT_FILES: [&str; 2] = ["LICENSE", "package.json"];

/// The time limit for a package's own tests, which take less than a minute on an idle host.
const TESTS_TIMEOUT: Duration = Duration::from_secs(600);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Language {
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

    /// Returns the examples that are shown on the manual's workers page, in the order in which they
    /// run. Rust's other examples are run by the tests of `flin-client` instead.
    pub(super) fn examples(self) -> &'static [&'static str] {
        match self {
            Self::Go | Self::Python => &["producer", "worker", "service", "consumer"],
            Self::Rust => &["worker"],
            Self::TypeScript => &["producer", "worker", "service", "consumer", "webhooks"],
        }
    }

    /// Returns the path of an example's source file in the checkout.
    pub(super) fn example(self, name: &str) -> String {
        match self {
            Self::Go => format!("clients/go/examples/{name}/main.go"),
            Self::Python => format!("clients/python/examples/{name}.py"),
            Self::Rust => format!("crates/client/examples/{name}.rs"),
            Self::TypeScript => format!("clients/typescript/examples/{name}.mts"),
        }
    }
}

/// An installed client package, along with the programs that use it.
#[derive(Debug)]
pub(crate) struct Installed {
    pub(super) language: Language,
    programs: PathBuf,
}

impl Installed {
    /// Checks and installs the package for `language`, unless it has not changed since the last
    /// installation.
    pub(crate) fn new(workspace: &Workspace, step: &Step, language: Language) -> Result<Self> {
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
        // The key includes this file, which determines the tools and the layout of an installation.
        let key = Key::default().add(include_str!("packages.rs")).add_files(&source)?;
        let root_files = ROOT_FILES.map(|name| workspace.root.join(name));
        let key = root_files.iter().fold(key, |key, file| key.add(read(file)));

        let dir = cache.join(prefix.clone() + &key.short());
        let package = package_in(&dir, language);
        let programs = dir.join("programs");
        fill_once(&dir, || {
            std::fs::create_dir(dir.join("clients"))?;
            run("cp").args(&root_files).arg(&dir).quiet()?;
            run("cp").arg("-r").args([&source, &package]).quiet()?;
            run("cp").arg("-r").args([&source.join("examples"), &programs]).quiet()?;
            install(workspace, &package, &programs, step.log())
        })
        .with_context(|| format!("install {}", source.display()))?;
        remove_older(&cache, &prefix, &dir)?;
        Ok(Self { language, programs })
    }

    /// Returns the directory that contains the TypeScript package and ioredis.
    pub(crate) fn node_modules(&self) -> PathBuf {
        self.programs.join("node_modules")
    }

    /// Returns the directory that contains the Python package and redis-py.
    pub(crate) fn python_packages(&self) -> PathBuf {
        self.programs.join("packages")
    }

    /// Runs the package's own tests against the node at `port`.
    pub(super) fn test(&self, workspace: &Workspace, port: u16, log: &Path) -> Result<()> {
        let command = match self.language {
            Language::Go => go(workspace).args(["test", "-count=1", "./..."]),
            Language::Python => python(&self.programs).args(["-m", "pytest", "tests"]),
            Language::Rust => anyhow::bail!("cargo runs the tests of the Rust client"),
            Language::TypeScript => run("npm").arg("test"),
        };
        let package = package_in(&self.programs.join(".."), self.language);
        command.dir(package).env("FLIN_URL", url(port)).timeout(TESTS_TIMEOUT).logged(log)
    }

    /// Returns the binary or the script of an example.
    pub(crate) fn program(&self, name: &str) -> PathBuf {
        match self.language {
            Language::Go => self.programs.join("bin").join(name),
            Language::Python => self.programs.join(format!("{name}.py")),
            Language::Rust => self.programs.join(name),
            Language::TypeScript => self.programs.join(format!("{name}.mjs")),
        }
    }

    /// Prepares a command that runs an example.
    pub(super) fn command(&self, name: &str) -> Run {
        let program = self.program(name);
        match self.language {
            Language::Go | Language::Rust => run(program),
            Language::Python => python(&self.programs).arg(program),
            Language::TypeScript => run("node").arg(program),
        }
    }
}

/// Returns the path of the package's copy in an installation, which is laid out like the checkout.
fn package_in(dir: &Path, language: Language) -> PathBuf {
    dir.join("clients").join(language.name())
}

fn install_go(workspace: &Workspace, package: &Path, programs: &Path, log: &Path) -> Result<()> {
    let in_package = || go(workspace).dir(package);
    let unformatted = in_package().args(["fmt", "./..."]).output()?;
    ensure!(unformatted.is_empty(), "run `go fmt ./...` in clients/go for {unformatted}");
    in_package().args(["vet", "./..."]).logged(log)?;

    // Go's archive is the package's directory, so the copy stands in for the unpacked archive.
    check_documents(Language::Go, package)?;
    let in_programs = || go(workspace).dir(programs);
    in_programs().args(["mod", "init", "example.test/programs"]).logged(log)?;
    in_programs().args(["mod", "edit", "-replace=flin.io/flin=../clients/go"]).logged(log)?;
    std::fs::copy(package.join("go.sum"), programs.join("go.sum")).context("copy go.sum")?;
    in_programs().args(["mod", "tidy"]).logged(log)?;
    in_programs().args(["build", "-v", "-o", "bin/", "./..."]).logged(log)
}

fn install_python(_: &Workspace, package: &Path, programs: &Path, log: &Path) -> Result<()> {
    let wheels = programs.with_file_name("wheels");
    pip("wheel").args(["--no-deps", "--wheel-dir"]).args([&wheels, package]).logged(log)?;

    let installed = programs.join("packages");
    let install = pip_install(&installed).args(files_below(&wheels)?).args(PYTHON_TOOLS);
    install.arg("--requirement").arg(package.join("tests/requirements.txt")).logged(log)?;
    check_documents(Language::Python, &installed)?;

    let ruff = || run(installed.join("bin/ruff")).dir(package);
    ruff().arg("check").logged(log)?;
    ruff().args(["format", "--check"]).logged(log)?;
    python(programs).dir(package).args(["-m", "mypy", "src", "examples"]).logged(log)
}

fn install_typescript(_: &Workspace, package: &Path, programs: &Path, log: &Path) -> Result<()> {
    npm(package, "ci").arg("--ignore-scripts").logged(log)?;
    npm(package, "run").arg("check").logged(log)?;
    npm(package, "pack").logged(log)?;

    std::fs::write(programs.join("package.json"), "{}").context("write package.json")?;
    let archive = package.join(format!("flin-client-{}.tgz", version_of(package)?));
    let locked = ["ioredis", "@types/node"].map(|name| package.join("node_modules").join(name));
    npm(programs, "install").arg("--ignore-scripts").arg(archive).args(locked).logged(log)?;
    check_documents(Language::TypeScript, &programs.join("node_modules/flin-client"))?;

    // This checks the examples under `strict`, against the types in the archive.
    run(package.join("node_modules/.bin/tsc")).dir(programs).logged(log)
}

/// Checks that the package that is installed in `dir` includes its README and its licence.
pub(super) fn check_documents(language: Language, dir: &Path) -> Result<()> {
    let mut files = files_below(dir)?;
    let mut readme = "README.md";
    if language == Language::Python {
        // A wheel keeps its README in the metadata, and other packages share the directory.
        files.retain(|file| file.to_string_lossy().contains("/flin_client-"));
        readme = "METADATA";
    }

    for (name, text) in [(readme, "## Install"), ("LICENSE", "MIT License")] {
        let is_document = |file: &PathBuf| file.ends_with(name) && read(file).contains(text);
        ensure!(files.iter().any(is_document), "the package in {} lacks {name}", dir.display());
    }
    Ok(())
}

pub(super) fn pip_install(target: &Path) -> Run {
    pip("install").args(["--root-user-action=ignore", "--target"]).arg(target)
}

pub(super) fn npm(dir: &Path, command: &str) -> Run {
    run("npm").dir(dir).args([command, "--no-audit", "--no-fund"])
}

fn python(programs: &Path) -> Run {
    run("python3").env("PYTHONPATH", programs.join("packages")).env("PYTHONUNBUFFERED", "1")
}

fn version_of(package: &Path) -> Result<String> {
    let manifest: serde_json::Value =
        serde_json::from_slice(&std::fs::read(package.join("package.json"))?)?;
    Ok(manifest["version"].as_str().context("package.json has no version")?.to_owned())
}
