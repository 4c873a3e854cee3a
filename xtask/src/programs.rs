//! Test programs in other languages: installs their pinned dependencies into the cache, compiles
//! them and runs them.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::cargo::cargo_without_rocksdb;
use crate::gotools;
use crate::progress::Step;
use crate::shell::{Run, run};
use crate::workspace::{Key, Workspace, files_below, fill_once, remove_older};

/// The language of a program.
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
    fn folder(self) -> &'static str {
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
    /// The group's folder in the cache.
    cache: PathBuf,
    /// Dependencies and compiled code.
    installed: PathBuf,
}

impl<'a> Programs<'a> {
    pub(crate) fn new(workspace: &'a Workspace, group: &str, language: Language) -> Result<Self> {
        let source = workspace.root.join("e2e").join(group).join(language.folder());
        let read = |name| std::fs::read(source.join(name)).with_context(|| format!("read {name}"));
        let key = match language {
            Language::Node => Key::default().add(read("package-lock.json")?),
            Language::Python => Key::default().add(read("requirements.txt")?),
            _ => Key::default().add(group).add_files(&source)?,
        };
        let cache = workspace.cache.join(group);
        let installed = cache.join(format!("{}-{}", language.folder(), key.short()));
        Ok(Self { workspace, language, source, cache, installed })
    }

    /// Makes the programs ready to run. Returns whether that took any work.
    pub(crate) fn install(&self, step: &Step) -> Result<bool> {
        let is_new = fill_once(&self.installed, || match self.language {
            Language::Go => gotools::build(self.workspace, &self.source, &self.installed, step),
            Language::Java => self.install_java(step),
            Language::Node => self.install_node(step),
            Language::Python => self.install_python(step),
            Language::Rust => self.install_rust(step),
            // Their libraries are Debian packages.
            Language::Php | Language::Ruby => Ok(()),
        });
        let is_new = is_new.with_context(|| format!("install {}", self.source.display()))?;
        remove_older(&self.cache, &format!("{}-", self.language.folder()), &self.installed)?;
        Ok(is_new)
    }

    /// Where Node.js finds their packages.
    pub(crate) fn node_modules(&self) -> PathBuf {
        self.installed.join("node_modules")
    }

    /// Runs a script, a Java class, or the executable of a Go module or a Rust package.
    pub(crate) fn command(&self, name: &str) -> Run {
        let script = self.source.join(name);
        match self.language {
            Language::Go => run(self.installed.join(name)),
            // The programs run for seconds, so a quick start matters most.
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

    /// Python, with the installed packages and their commands.
    pub(crate) fn python(&self) -> Run {
        self.with_python_packages(run("python3"))
    }

    /// Lets any Python that `command` starts find the installed packages.
    pub(crate) fn with_python_packages(&self, command: Run) -> Run {
        let packages = self.installed.join("packages");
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
            .arg(self.installed.join("packages"))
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
        sources.retain(|file| file.extension().is_some_and(|end| end == "java"));
        run("javac")
            .arg("-d")
            .arg(self.installed.join("classes"))
            .arg("-cp")
            .arg(jars.join("*"))
            .args(sources)
            .logged(step.log())
    }

    fn install_rust(&self, step: &Step) -> Result<()> {
        // The target folder outlives changes: cargo knows what to compile again.
        cargo_without_rocksdb(self.workspace)
            .dir(&self.source)
            .env("CARGO_TARGET_DIR", self.cache.join("target"))
            .args(["build", "--locked"])
            .logged(step.log())
    }
}

/// A command of pip.
pub(crate) fn pip(command: &str) -> Run {
    run("python3").args(["-m", "pip", command, "--quiet", "--disable-pip-version-check"])
}

/// Fetches everything that the `pom.xml` in `source` names.
pub(crate) fn fetch_jars(source: &Path, jars: &Path, step: &Step) -> Result<()> {
    run("mvn")
        .args(["--batch-mode", "--no-transfer-progress", "--file"])
        .arg(source.join("pom.xml"))
        .arg("dependency:copy-dependencies")
        .arg(format!("-DoutputDirectory={}", jars.display()))
        .logged(step.log())
}
