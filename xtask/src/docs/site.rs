//! Builds the manual as a website with mdBook, and tests it in a browser.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::links;
use crate::cargo::cargo_without_rocksdb;
use crate::libtest::Tests;
use crate::progress::Step;
use crate::shell::run;
use crate::workspace::{Workspace, files_below, fill_once};
use crate::{conda, console};

const MDBOOK_VERSION: &str = "0.5.2";

/// Builds the site in `target/site`, and returns that directory.
pub(crate) fn build(workspace: &Workspace, step: &Step) -> Result<PathBuf> {
    let mdbook = ensure_mdbook(workspace, step)?;
    let sources = workspace.cache.join("site-sources");
    copy_sources(&workspace.root, &sources)?;

    let site = workspace.root.join("target/site");
    run(mdbook).arg("build").arg(&sources).arg("--dest-dir").arg(&site).logged(step.log())?;
    Ok(site)
}

/// Builds the site and tests it in Chromium. The tests save screenshots in
/// `target/site-screenshots`.
pub(crate) fn test(workspace: &Workspace, step: &Step) -> Result<Tests> {
    let site = build(workspace, step)?;
    let screenshots = workspace.root.join("target/site-screenshots");
    console::test_manual(workspace, step, &site, &screenshots)
}

/// Installs mdBook into the cache: from conda-forge if possible, and otherwise from source.
fn ensure_mdbook(workspace: &Workspace, step: &Step) -> Result<PathBuf> {
    let prefix = workspace.cache.join(format!("mdbook/{MDBOOK_VERSION}"));
    let prebuilt = || conda::install(&prefix, &[format!("mdbook={MDBOOK_VERSION}")], step);

    if !conda::try_prebuilt("mdBook", &prefix, step, prebuilt) {
        let install = ["install", "--locked", "mdbook", "--version", MDBOOK_VERSION, "--root"];
        let install = cargo_without_rocksdb(workspace).args(install).arg(&prefix);
        fill_once(&prefix, || install.logged(step.log()))?;
    }
    Ok(prefix.join("bin/mdbook"))
}

/// Copies `docs/` to `sources` in the layout that mdBook expects, and rewrites the links for the
/// site.
fn copy_sources(root: &Path, sources: &Path) -> Result<()> {
    fs::remove_dir_all(sources).ok();
    let is_on_site = |path: &str| path.starts_with("docs/") && root.join(path).is_file();
    for file in files_below(&root.join("docs"))? {
        let path = file.strip_prefix(root.join("docs"))?.to_string_lossy().into_owned();
        let mut content = fs::read(&file).with_context(|| format!("read {}", file.display()))?;
        if path.ends_with(".md") && path != "SUMMARY.md" {
            let text = String::from_utf8(content).with_context(|| format!("decode {path}"))?;
            content = links::for_site(&format!("docs/{path}"), &text, is_on_site).into_bytes();
        }

        let copy = match path.strip_prefix("site/") {
            Some(setting) => sources.join(setting),
            None => sources.join("src").join(&path),
        };
        fs::create_dir_all(copy.parent().unwrap_or(sources))?;
        fs::write(&copy, content).with_context(|| format!("write {}", copy.display()))?;
    }
    Ok(())
}
