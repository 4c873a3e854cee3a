//! Installs the packages from a git URL with the manual's commands, and loads them. The URL names
//! the checkout, so only committed files are installed.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use super::packages::{Language, check_documents, npm, pip_install};
use crate::gotools::{GO_FLAGS, go};
use crate::progress::Step;
use crate::shell::run;
use crate::workspace::Workspace;

/// The repository that the manual's Go commands name.
const REPOSITORY: &str = "github.com/flin-io/flin";

pub(super) fn test(workspace: &Workspace, step: &Step, language: Language) -> Result<()> {
    let dir = workspace.cache.join("workers/git").join(language.name());
    fs::remove_dir_all(&dir).ok();
    fs::create_dir_all(&dir).with_context(|| format!("make {}", dir.display()))?;

    let url = format!("file://{}", workspace.root.display());
    let commit = run("git").dir(&workspace.root).args(["rev-parse", "HEAD"]).output()?;
    match language {
        Language::Go => install_go(workspace, &url, &commit, &dir, step.log()),
        Language::Python => install_python(&url, &commit, &dir, step.log()),
        Language::TypeScript => install_typescript(&url, &commit, &dir, step.log()),
        Language::Rust => anyhow::bail!("the Rust client is a member of the workspace"),
    }
}

fn install_go(
    workspace: &Workspace,
    url: &str,
    commit: &str,
    dir: &Path,
    log: &Path,
) -> Result<()> {
    let project = dir.join("project");
    fs::create_dir(&project)?;
    fs::copy(workspace.root.join(Language::Go.example("worker")), project.join("main.go"))?;

    // Go has no file URLs, so git substitutes the checkout for the repository.
    let go = || {
        go(workspace)
            .dir(&project)
            .env("GOPRIVATE", REPOSITORY)
            .env("GOMODCACHE", dir.join("modules"))
            .env("GOFLAGS", "-modcacherw -buildvcs=false")
            .env("GIT_ALLOW_PROTOCOL", "file")
            .env("GIT_CONFIG_COUNT", "1")
            .env("GIT_CONFIG_KEY_0", format!("url.{url}.insteadOf"))
            .env("GIT_CONFIG_VALUE_0", format!("https://{REPOSITORY}"))
    };
    go().args(["mod", "init", "example.test/project"]).logged(log)?;
    let replacement = format!("flin.io/flin={REPOSITORY}/clients/go@{commit}");
    go().args(["mod", "edit", "-replace", &replacement]).logged(log)?;
    go().args(["mod", "tidy"]).logged(log)?;
    go().arg("build").args(GO_FLAGS).logged(log)?;

    let module = go().args(["list", "-m", "-f", "{{.Dir}}", "flin.io/flin"]).output()?;
    check_documents(Language::Go, Path::new(&module))
}

fn install_python(url: &str, commit: &str, dir: &Path, log: &Path) -> Result<()> {
    pip_install(dir).arg(format!("git+{url}@{commit}#subdirectory=clients/python")).logged(log)?;
    run("python3").env("PYTHONPATH", dir).args(["-c", "import flin.asyncio"]).logged(log)?;
    check_documents(Language::Python, dir)
}

fn install_typescript(url: &str, commit: &str, dir: &Path, log: &Path) -> Result<()> {
    fs::write(dir.join("package.json"), "{}")?;
    npm(dir, "install").args(["ioredis", &format!("git+{url}#{commit}")]).logged(log)?;
    run("node").dir(dir).args(["-e", "require('flin-client').Client.name"]).logged(log)?;
    check_documents(Language::TypeScript, &dir.join("node_modules/flin-client"))
}
