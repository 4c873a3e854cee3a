//! Lists the released versions and builds their binaries, which tests run alongside the current
//! version. Each binary is built once and cached.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use semver::Version;
use serde::{Deserialize, Serialize};

use crate::cargo::{EXAMPLE, OPTIMIZED, PACKAGES, cargo_without_rocksdb, optimized_selection};
use crate::cluster;
use crate::images::{self, NODE, OPERATOR};
use crate::progress::Step;
use crate::rocksdb::{self, Library};
use crate::shell::{Run, run};
use crate::workspace::Workspace;

/// The file that lists the releases, relative to the repository root.
const LIST: &str = "releases.toml";

/// The binaries that the node tests need.
pub(crate) const PROGRAMS: [&str; 2] = ["flin", "flin-node"];

/// The environment variable that points to the releases directory, which has a subdirectory for
/// each release. The name avoids the `FLIN_` prefix, because nodes would reject it.
pub(crate) const VARIABLE: &str = "RELEASES_DIR";

/// The cargo profile that releases are built with for tests. See [`profile_for_tests`].
const PROFILE: &str = "local";

/// A released version.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Release {
    pub(crate) version: String,
    /// The commit that the release was built from.
    pub(crate) commit: String,
    /// The newest data directory format that the release writes, which is also its feature level.
    pub(crate) format: u32,
    /// The release's backup format, if it supports backups.
    pub(crate) backup_format: Option<u32>,
}

#[derive(Deserialize, Serialize)]
struct ReleaseList {
    release: Vec<Release>,
}

impl Release {
    /// Returns the directory of the release's binaries, whether or not they have been built.
    fn dir(&self, workspace: &Workspace) -> PathBuf {
        dir(workspace).join(&self.version)
    }
}

/// Returns the directory where tests and scenarios find the binaries and charts of releases.
pub(crate) fn dir(workspace: &Workspace) -> PathBuf {
    workspace.cache.join("released")
}

/// Returns all releases, oldest first.
pub(crate) fn list(workspace: &Workspace) -> Result<Vec<Release>> {
    let list: ReleaseList =
        toml::from_str(&read_list(workspace)?).with_context(|| format!("understand {LIST}"))?;
    Ok(list.release)
}

/// Returns the last release, which is the only one that upgrades are tested from.
pub(crate) fn last(workspace: &Workspace) -> Result<Release> {
    list(workspace)?.pop().context("there is no release")
}

/// Appends a release to the list.
pub(crate) fn append(workspace: &Workspace, release: &Release) -> Result<()> {
    let entry = toml::to_string(&ReleaseList { release: vec![release.clone()] })?;
    let text = format!("{}\n{entry}", read_list(workspace)?);
    std::fs::write(workspace.root.join(LIST), text).with_context(|| format!("write {LIST}"))
}

fn read_list(workspace: &Workspace) -> Result<String> {
    std::fs::read_to_string(workspace.root.join(LIST)).with_context(|| format!("read {LIST}"))
}

/// Parses a version of the form `major.minor.patch`.
pub(crate) fn parse_version(text: &str) -> Result<Version> {
    let version = Version::parse(text).ok().filter(|version| version.pre.is_empty());
    version.with_context(|| format!("{text} is not of the form major.minor.patch"))
}

/// Builds the latest release's binaries, unless they are cached.
pub(crate) fn ensure_last(workspace: &Workspace, step: &Step) -> Result<()> {
    ensure_programs(workspace, step, &last(workspace)?, &PROGRAMS)
}

/// Builds the latest release's node binary with the profile that it shipped with, unless it is
/// cached. Returns the binary's directory.
pub(crate) fn ensure_last_optimized(workspace: &Workspace, step: &Step) -> Result<PathBuf> {
    let last = last(workspace)?;
    let dir = last.dir(workspace).join(OPTIMIZED);
    if !dir.join(NODE.name).is_file() {
        let checkout = Checkout::extract(workspace, step, &last)?;
        checkout.cargo.clone().args(optimized_selection(&[NODE.name])).logged(step.log())?;
        checkout.keep(OPTIMIZED, &[NODE.name], &dir)?;
        checkout.remove()?;
    }
    Ok(dir)
}

/// Extracts the last release's chart, and loads its node and operator images into the cluster.
pub(crate) fn load_images(workspace: &Workspace, step: &Step) -> Result<()> {
    let release = last(workspace)?;
    let dir = release.dir(workspace);
    extract_source(workspace, step, &release, &dir.join("source"))?;

    // No scenario runs a release's `flin` binary.
    let programs = [NODE.alone(), OPERATOR];
    ensure_programs(workspace, step, &release, &programs.map(|program| program.name))?;

    let mut loaded = Vec::new();
    for program in programs {
        let image = program.image_for_version(&release.version);
        let key = images::ensure(workspace, step, program, &dir, &image)?;
        loaded.push((image, key));
    }
    cluster::load_images(workspace, step, &loaded)
}

fn ensure_programs(
    workspace: &Workspace,
    step: &Step,
    release: &Release,
    programs: &[&str],
) -> Result<()> {
    let dir = release.dir(workspace);

    // A binary also counts as missing if the shared library that it links has been deleted.
    let starts = |name: &str| run(dir.join(name)).arg("--help").succeeds();
    let missing: Vec<_> = programs.iter().copied().filter(|name| !starts(name)).collect();
    if missing.is_empty() {
        step.note("cached".to_owned());
        return Ok(());
    }

    let checkout = Checkout::extract(workspace, step, release)?;
    checkout.build(step, &missing).with_context(|| format!("build {}", release.version))?;
    checkout.remove()?;
    step.note(release.version.clone());
    Ok(())
}

/// A temporary checkout of a release's sources in the cache, used to compile the release.
pub(crate) struct Checkout {
    /// The working directory, which contains the sources and all build output.
    pub(crate) work: PathBuf,
    /// The root of the release's workspace.
    pub(crate) source: PathBuf,
    /// The directory where the release's binaries are cached.
    programs: PathBuf,
    cargo: Run,
}

impl Checkout {
    /// Extracts a release's sources, replacing any earlier checkout.
    pub(crate) fn extract(workspace: &Workspace, step: &Step, release: &Release) -> Result<Self> {
        let work = dir(workspace).join("build");
        std::fs::remove_dir_all(&work).ok();
        let source = work.join("source");
        extract_source(workspace, step, release, &source)?;

        let lock = std::fs::read_to_string(source.join("Cargo.lock")).context("read Cargo.lock")?;
        let profile = work.join("profile.toml");
        std::fs::write(&profile, profile_for_tests(workspace, &lock)?)
            .with_context(|| format!("write {}", profile.display()))?;

        // Share the build directory, so that third-party crates are compiled only once for both
        // versions.
        let mut cargo = cargo_without_rocksdb(workspace)
            .dir(&source)
            .env("CARGO_TARGET_DIR", work.join("target"))
            .env("CARGO_BUILD_BUILD_DIR", workspace.target())
            .arg("--config")
            .arg(profile)
            .low_priority();

        if rocksdb::can_share_library(workspace, &lock)? {
            cargo = Library::chosen(workspace)?.link(cargo);
        }
        Ok(Self { work, source, programs: release.dir(workspace), cargo })
    }

    /// Builds the given binaries, and caches them for tests.
    pub(crate) fn build(&self, step: &Step, programs: &[&str]) -> Result<()> {
        let bins = programs.iter().flat_map(|program| ["--bin", program]);
        self.cargo_for_tests("build").args(EXAMPLE).args(bins).logged(step.log())?;
        self.keep(PROFILE, programs, &self.programs)
    }

    /// Copies binaries that were built with `profile` to `dir`.
    fn keep(&self, profile: &str, programs: &[&str], dir: &Path) -> Result<()> {
        std::fs::create_dir_all(dir).with_context(|| format!("make {}", dir.display()))?;
        for program in programs {
            let unfinished = dir.join("unfinished");
            let built = self.work.join("target").join(profile).join(program);
            std::fs::copy(&built, &unfinished)
                .with_context(|| format!("copy {}", built.display()))?;
            std::fs::rename(&unfinished, dir.join(program))?;
        }
        Ok(())
    }

    /// Prepares a `cargo test` command for the integration test `name`. It reuses the crates that
    /// [`Checkout::build`] has compiled.
    pub(crate) fn cargo_test(&self, name: &str) -> Run {
        self.cargo_for_tests("test").args(["--test", name])
    }

    fn cargo_for_tests(&self, command: &str) -> Run {
        self.cargo.clone().args([command, "--profile", PROFILE]).args(PACKAGES)
    }

    pub(crate) fn remove(self) -> Result<()> {
        std::fs::remove_dir_all(&self.work)
            .with_context(|| format!("remove {}", self.work.display()))
    }
}

/// Returns a cargo configuration that defines the `local` profile for a release with the given
/// `lock` file.
///
/// Third-party crates keep the settings of `local`, so that their builds are reused. The release's
/// own crates are not optimized, because no test depends on their speed. Like the released
/// binaries, they have no debug assertions or overflow checks.
fn profile_for_tests(workspace: &Workspace, lock: &str) -> Result<String> {
    let mut local: toml::Table = workspace.manifest_value(&["profile", PROFILE])?;

    let lock: toml::Table = lock.parse().context("understand Cargo.lock")?;
    let packages = lock.get("package").and_then(toml::Value::as_array).into_iter().flatten();
    let own_packages = packages.filter(|package| package.get("source").is_none());

    let overrides = local.get_mut("package").and_then(toml::Value::as_table_mut);
    let overrides = overrides.context("the profile `local` has no settings for packages")?;
    for name in own_packages.filter_map(|package| package.get("name")?.as_str()) {
        let settings = toml::toml! {
            opt-level = 0
            debug-assertions = false
            overflow-checks = false
        };
        overrides.insert(name.to_owned(), settings.into());
    }

    Ok(toml::to_string(&BTreeMap::from([("profile", BTreeMap::from([(PROFILE, local)]))]))?)
}

/// Prepares a git command that runs in the repository.
pub(crate) fn git(workspace: &Workspace) -> Run {
    run("git").arg("-C").arg(&workspace.root)
}

/// Extracts the files of the release's commit into the directory `source`.
fn extract_source(
    workspace: &Workspace,
    step: &Step,
    release: &Release,
    source: &Path,
) -> Result<()> {
    let Release { version, commit, .. } = release;
    ensure!(
        git(workspace).args(["cat-file", "-e", &format!("{commit}^{{commit}}")]).succeeds(),
        "the repository does not have the commit {commit} of version {version}; if it is a shallow \
         clone, run `git fetch --unshallow`"
    );

    std::fs::create_dir_all(source).with_context(|| format!("make {}", source.display()))?;
    let archive = source.with_extension("tar");
    let export = git(workspace).args(["archive", "--format=tar", "--output"]);
    export.arg(&archive).arg(commit).quiet()?;

    // Extract with the current time (`-m`). With the commit's timestamps, cargo would assume that
    // the sources have already been compiled.
    run("tar").arg("-C").arg(source).arg("-xmf").arg(&archive).logged(step.log())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn releases() -> Vec<Release> {
        list(&Workspace::open().unwrap()).unwrap()
    }

    #[test]
    fn releases_are_in_order_and_older_than_this_version() {
        let mut versions: Vec<_> =
            releases().iter().map(|release| parse_version(&release.version).unwrap()).collect();
        versions.push(parse_version(env!("CARGO_PKG_VERSION")).unwrap());
        assert!(versions.is_sorted_by(|one, next| one < next), "{versions:?}");
    }

    #[test]
    fn release_shares_optimized_dependencies_but_is_not_optimized_itself() {
        let workspace = Workspace::open().unwrap();
        let local: toml::Table = workspace.manifest_value(&["profile", PROFILE]).unwrap();
        let lock = "[[package]]\nname = 'flin-data'\n[[package]]\nname = 'h2'\nsource = 'registry'";
        let config: toml::Table = profile_for_tests(&workspace, lock).unwrap().parse().unwrap();

        let mut profile = config["profile"][PROFILE].as_table().unwrap().clone();
        let own = profile["package"].as_table_mut().unwrap().remove("flin-data").unwrap();
        assert_eq!(own["opt-level"].as_integer(), Some(0));
        assert_eq!(own["debug-assertions"].as_bool(), Some(false));
        assert_eq!(profile, local);
    }

    #[test]
    fn commits_are_written_in_full() {
        for Release { version, commit, .. } in releases() {
            let is_full =
                commit.len() == 40 && commit.bytes().all(|digit| digit.is_ascii_hexdigit());
            assert!(is_full, "{version}: {commit}");
        }
    }
}
