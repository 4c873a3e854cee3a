//! Builds and runs test programs written in other languages, and installs their pinned dependencies
//! into the cache.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::cargo::cargo_without_rocksdb;
use crate::gotools;
use crate::progress::Step;
use crate::shell::{Run, run};
use crate::workspace::{Key, Workspace, files_below, fill_once, remove_older};

/// The language of a test program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Language {
    Go,
    Java,
    Node,
    Php,
    Python,
    Ruby,
    Rust,
}

impl Language {
    fn dir(self) -> &'static str {
        match self {
            Self::Go => "go",
            Self::Java => "java",
            Self::Node => "node",
            Self::Php => "php",
            Self::Python => "python",
            Self::Ruby => "ruby",
            Self::Rust => "rust",
        }
    }
}

/// The programs in `e2e/<group>/<language>`.
#[derive(Debug)]
pub(crate) struct Programs<'a> {
    workspace: &'a Workspace,
    language: Language,
    source: PathBuf,
    /// The group's directory in the cache.
    cache: PathBuf,
    /// The directory that holds the dependencies and compiled code.
    installed: PathBuf,
}

impl<'a> Programs<'a> {
    pub(crate) fn new(workspace: &'a Workspace, group: &str, language: Language) -> Result<Self> {
        let source = workspace.root.join("e2e").join(group).join(language.dir());
        let read = |name| std::fs::read(source.join(name)).with_context(|| format!("read {name}"));
        let key = match language {
            Language::Node => Key::default().add(read("package-lock.json")?),
            Language::Python => Key::default().add(read("requirements.txt")?),
            _ => Key::default().add(group).add_files(&source)?,
        };
        let cache = workspace.cache.join(group);
        let installed = cache.join(format!("{}-{}", language.dir(), key.short()));
        Ok(Self { workspace, language, source, cache, installed })
    }

    /// Installs the dependencies and compiles the programs. Returns false if they were already
    /// cached.
    pub(crate) fn install(&self, step: &Step) -> Result<bool> {
        let is_new = fill_once(&self.installed, || match self.language {
            Language::Go => gotools::build(self.workspace, &self.source, &self.installed, step),
            Language::Java => self.install_java(step),
            Language::Node => self.install_node(step),
            Language::Python => self.install_python(step),
            Language::Rust => self.install_rust(step),
            // The PHP and Ruby libraries come from Debian packages.
            Language::Php | Language::Ruby => Ok(()),
        });
        let is_new = is_new.with_context(|| format!("install {}", self.source.display()))?;
        remove_older(&self.cache, &format!("{}-", self.language.dir()), &self.installed)?;
        Ok(is_new)
    }

    /// Returns the directory that contains the programs' Node.js packages.
    pub(crate) fn node_modules(&self) -> PathBuf {
        self.installed.join("node_modules")
    }

    /// Returns the directory that contains the programs' Python packages.
    pub(crate) fn python_packages(&self) -> PathBuf {
        self.installed.join("packages")
    }

    /// Prepares a command that runs a script, a Java class, or the executable of a Go module or
    /// Rust package.
    pub(crate) fn command(&self, name: &str) -> Run {
        let script = self.source.join(name);
        match self.language {
            Language::Go => run(self.installed.join(name)),
            // The programs only run for seconds, so optimize for startup time.
            Language::Java => run("java")
                .args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp"])
                .arg(format!("{0}/classes:{0}/jars/*", self.installed.display()))
                .arg(name),
            Language::Node => run("node").env("NODE_PATH", self.node_modules()).arg(script),
            Language::Php => run("php").arg(script),
            Language::Python => self.python().arg(script),
            Language::Ruby => run("ruby").arg(script),
            Language::Rust => run(self.cache.join("target/debug").join(name)),
        }
    }

    /// Prepares a Python command that can use the installed packages and their executables.
    pub(crate) fn python(&self) -> Run {
        self.with_python_packages(run("python3"))
    }

    /// Makes the installed packages available to any Python interpreter that `command` starts.
    pub(crate) fn with_python_packages(&self, command: Run) -> Run {
        let packages = self.python_packages();
        let path = std::env::var("PATH").unwrap_or_default();
        command
            .env("PATH", format!("{}/bin:{path}", packages.display()))
            .env("PYTHONPATH", format!("{}:{}", packages.display(), self.source.display()))
            .env("PYTHONDONTWRITEBYTECODE", "1")
            .env("PYTHONUNBUFFERED", "1")
    }

    fn install_python(&self, step: &Step) -> Result<()> {
        pip("install")
            .args(["--root-user-action=ignore", "--requirement"])
            .arg(self.source.join("requirements.txt"))
            .arg("--target")
            .arg(self.python_packages())
            .logged(step.log())
    }

    fn install_node(&self, step: &Step) -> Result<()> {
        for name in ["package.json", "package-lock.json"] {
            std::fs::copy(self.source.join(name), self.installed.join(name))
                .with_context(|| format!("copy {name}"))?;
        }
        run("npm")
            .dir(&self.installed)
            .args(["ci", "--no-audit", "--no-fund", "--ignore-scripts"])
            .logged(step.log())
    }

    fn install_java(&self, step: &Step) -> Result<()> {
        let jars = self.installed.join("jars");
        fetch_jars(&self.source, &jars, step)?;
        let mut sources = files_below(&self.source)?;
        sources.retain(|file| file.extension().is_some_and(|extension| extension == "java"));
        run("javac")
            .arg("-d")
            .arg(self.installed.join("classes"))
            .arg("-cp")
            .arg(jars.join("*"))
            .args(sources)
            .logged(step.log())
    }

    fn install_rust(&self, step: &Step) -> Result<()> {
        // Keep the target directory across source changes, since cargo knows what to recompile.
        cargo_without_rocksdb(self.workspace)
            .dir(&self.source)
            .env("CARGO_TARGET_DIR", self.cache.join("target"))
            .args(["build", "--locked"])
            .logged(step.log())
    }
}

/// Prepares a pip command.
pub(crate) fn pip(command: &str) -> Run {
    run("python3").args(["-m", "pip", command, "--quiet", "--disable-pip-version-check"])
}

/// Downloads all dependencies listed in the `pom.xml` in `source` into `jars`.
fn fetch_jars(source: &Path, jars: &Path, step: &Step) -> Result<()> {
    run("mvn")
        .args(["--batch-mode", "--no-transfer-progress", "--file"])
        .arg(source.join("pom.xml"))
        .arg("dependency:copy-dependencies")
        .arg(format!("-DoutputDirectory={}", jars.display()))
        .logged(step.log())
}
