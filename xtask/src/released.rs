//! The released versions and their programs, which tests run beside those of this version. They are
//! built once and kept.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

use crate::cargo::{EXAMPLE, OPTIMIZED, PACKAGES, cargo_without_rocksdb, optimized_selection};
use crate::cluster;
use crate::images::{self, NODE, OPERATOR};
use crate::progress::Step;
use crate::rocksdb::{self, Library};
use crate::shell::{Run, run};
use crate::workspace::Workspace;

/// The file that lists the releases, from the root.
const LIST: &str = "releases.toml";

/// The programs that tests of nodes need.
pub(crate) const PROGRAMS: [&str; 2] = ["flin", "flin-node"];

/// The variable that names the folder with a folder for each release. Nodes would refuse one that
/// begins with `FLIN_`.
pub(crate) const VARIABLE: &str = "RELEASES_DIR";

/// The profile of releases in tests, see [`profile_for_tests`].
const PROFILE: &str = "local";

/// A released version.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Release {
    pub(crate) version: String,
    /// What it was built from.
    pub(crate) commit: String,
    /// The newest format of a data directory that it writes, which is its feature level.
    pub(crate) format: u32,
    /// The format of its backups, if it has backups.
    pub(crate) backup_format: Option<u32>,
    /// The release that its clusters need before a rolling upgrade to this version.
    pub(crate) upgrades_through: Option<String>,
}

#[derive(Deserialize, Serialize)]
struct ReleaseList {
    release: Vec<Release>,
}

impl Release {
    /// The folder of its programs, whether or not they are there yet.
    fn folder(&self, workspace: &Workspace) -> PathBuf {
        folder(workspace).join(&self.version)
    }
}

/// Where tests and scenarios find the programs and charts of releases.
pub(crate) fn folder(workspace: &Workspace) -> PathBuf {
    workspace.cache.join("released")
}

/// All releases, the last one at the end.
pub(crate) fn list(workspace: &Workspace) -> Result<Vec<Release>> {
    let list: ReleaseList =
        toml::from_str(&read_list(workspace)?).with_context(|| format!("understand {LIST}"))?;
    Ok(list.release)
}

/// Adds a release to the end of the list.
pub(crate) fn append(workspace: &Workspace, release: &Release) -> Result<()> {
    let entry = toml::to_string(&ReleaseList { release: vec![release.clone()] })?;
    let text = format!("{}\n{entry}", read_list(workspace)?);
    std::fs::write(workspace.root.join(LIST), text).with_context(|| format!("write {LIST}"))
}

fn read_list(workspace: &Workspace) -> Result<String> {
    std::fs::read_to_string(workspace.root.join(LIST)).with_context(|| format!("read {LIST}"))
}

/// The numbers of a version, by which versions are ordered.
pub(crate) fn version_numbers(version: &str) -> Result<[u32; 3]> {
    let numbers: Option<Vec<u32>> = version.split('.').map(|part| part.parse().ok()).collect();
    let numbers = numbers.and_then(|numbers| numbers.try_into().ok());
    numbers.with_context(|| format!("{version} is not a version of three numbers"))
}

/// Builds the programs of the last release, if they are not there yet.
pub(crate) fn ensure_last(workspace: &Workspace, step: &Step) -> Result<()> {
    ensure_programs(workspace, step, list(workspace)?.pop().as_slice(), &PROGRAMS)
}

/// Builds the node of the last release as that was shipped, if it is not there yet. Returns its
/// folder.
pub(crate) fn ensure_last_optimized(workspace: &Workspace, step: &Step) -> Result<PathBuf> {
    let last = list(workspace)?.pop().context("there is no release")?;
    let folder = last.folder(workspace).join(OPTIMIZED);
    if !folder.join(NODE.name).is_file() {
        let checkout = Checkout::extract(workspace, step, &last)?;
        checkout.cargo.clone().args(optimized_selection(&[NODE.name])).logged(step.log())?;
        checkout.keep(OPTIMIZED, &[NODE.name], &folder)?;
        checkout.remove()?;
    }
    Ok(folder)
}

/// Extracts the chart of each release, and brings the node and the operator into the cluster: those
/// of `all` releases, or of those that allow a rolling upgrade. Each takes minutes to build.
pub(crate) fn load_images(workspace: &Workspace, step: &Step, all: bool) -> Result<()> {
    let mut releases = list(workspace)?;
    for release in &releases {
        extract_source(workspace, step, release, &release.folder(workspace).join("source"))?;
    }
    releases.retain(|release| all || release.upgrades_through.is_none());
    // No scenario runs the `flin` of a release.
    let programs = [NODE.alone(), OPERATOR];
    ensure_programs(workspace, step, &releases, &programs.map(|program| program.name))?;

    let mut loaded = Vec::new();
    for release in &releases {
        let folder = release.folder(workspace);
        for program in programs {
            let image = program.image_of(&release.version);
            let key = images::ensure(workspace, step, program, &folder, &image)?;
            loaded.push((image, key));
        }
    }
    cluster::load_images(workspace, step, &loaded)
}

fn ensure_programs(
    workspace: &Workspace,
    step: &Step,
    releases: &[Release],
    programs: &[&str],
) -> Result<()> {
    let mut built = Vec::new();
    for release in releases {
        let folder = release.folder(workspace);

        // A program also counts as missing if the shared library that it links has been deleted.
        let starts = |name: &str| run(folder.join(name)).arg("--help").succeeds();
        let missing: Vec<_> = programs.iter().copied().filter(|name| !starts(name)).collect();
        if !missing.is_empty() {
            let checkout = Checkout::extract(workspace, step, release)?;
            checkout.build(step, &missing).with_context(|| format!("build {}", release.version))?;
            checkout.remove()?;
            built.push(release.version.as_str());
        }
    }
    step.note(if built.is_empty() { "cached".to_owned() } else { built.join(", ") });
    Ok(())
}

/// The sources of a release in the cache, while they are compiled.
pub(crate) struct Checkout {
    /// Has the sources, and whatever is made of them.
    pub(crate) work: PathBuf,
    /// The root of the release's workspace.
    pub(crate) source: PathBuf,
    /// Where its programs are kept.
    programs: PathBuf,
    cargo: Run,
}

impl Checkout {
    /// Writes the sources, in place of an earlier checkout.
    pub(crate) fn extract(workspace: &Workspace, step: &Step, release: &Release) -> Result<Self> {
        let work = folder(workspace).join("build");
        std::fs::remove_dir_all(&work).ok();
        let source = work.join("source");
        extract_source(workspace, step, release, &source)?;

        let lock = std::fs::read_to_string(source.join("Cargo.lock")).context("read Cargo.lock")?;
        let profile = work.join("profile.toml");
        std::fs::write(&profile, profile_for_tests(workspace, &lock)?)
            .with_context(|| format!("write {}", profile.display()))?;

        // The build directory is shared, so that the third-party crates are compiled once for both
        // versions.
        let mut cargo = cargo_without_rocksdb(workspace)
            .dir(&source)
            .env("CARGO_TARGET_DIR", work.join("target"))
            .env("CARGO_BUILD_BUILD_DIR", workspace.target())
            .arg("--config")
            .arg(profile)
            .low_priority();

        if rocksdb::is_locked_in(workspace, &lock)? {
            cargo = Library::chosen(workspace)?.link(cargo);
        }
        Ok(Self { work, source, programs: release.folder(workspace), cargo })
    }

    /// Builds programs, and keeps them for tests.
    pub(crate) fn build(&self, step: &Step, programs: &[&str]) -> Result<()> {
        let bins = programs.iter().flat_map(|program| ["--bin", program]);
        self.cargo_for_tests("build").args(EXAMPLE).args(bins).logged(step.log())?;
        self.keep(PROFILE, programs, &self.programs)
    }

    /// Copies programs that were built with `profile` to `folder`.
    fn keep(&self, profile: &str, programs: &[&str], folder: &Path) -> Result<()> {
        std::fs::create_dir_all(folder).with_context(|| format!("make {}", folder.display()))?;
        for program in programs {
            let unfinished = folder.join("unfinished");
            let built = self.work.join("target").join(profile).join(program);
            std::fs::copy(&built, &unfinished)
                .with_context(|| format!("copy {}", built.display()))?;
            std::fs::rename(&unfinished, folder.join(program))?;
        }
        Ok(())
    }

    /// `cargo test` of the integration tests with this name. It uses the crates that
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

/// A cargo configuration that defines the profile `local` for a release with this `lock` file.
///
/// Third-party crates keep the settings of `local`, so that their builds are reused. The release's
/// own crates are not optimized, because no test depends on their speed. Like the released
/// programs, they have no debug assertions and no overflow checks.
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

/// Git in the repository.
pub(crate) fn git(workspace: &Workspace) -> Run {
    run("git").arg("-C").arg(&workspace.root)
}

/// Writes the files of the release's commit to the folder `source`.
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
    // With the present time: cargo would take sources of the commit's time for compiled already.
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
            releases().iter().map(|release| version_numbers(&release.version).unwrap()).collect();
        versions.push(version_numbers(env!("CARGO_PKG_VERSION")).unwrap());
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
