//! `cargo xtask record-release`: performs all the bookkeeping that follows a release (see
//! docs/internals/formats.md).
//!
//! The samples are written by the stored-data tests. These tests are taken from this checkout and
//! compiled against the release's crates. As a result, the release's code writes every byte, but
//! the content is what the current tests expect to read. The release is added to the list last, so
//! that the command can be rerun after a failure.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use clap::Args;

use crate::packages::{self, Purpose};
use crate::progress::{Progress, Step};
use crate::released::{self, Checkout, PROGRAMS, Release, git, parse_version};
use crate::rocksdb;
use crate::shell::run;
use crate::workspace::Workspace;

/// The packages whose tests write samples, each with the directory of those tests.
const WRITING_TESTS: [(&str, &str); 2] =
    [("node", "tests/it/processes/stored_data"), ("crates/flin", "tests/it/stored_data")];

/// The directory of the backup samples, relative to the repository root.
const STORED_BACKUPS: &str = "crates/backup/tests/stored-data";

/// The files that mention the workspace version, each with the text before and after the version.
const VERSION_MENTIONS: [(&str, &str, &str); 18] = [
    ("Cargo.toml", "\nversion = \"", "\""),
    ("charts/flin/Chart.yaml", "\nversion: ", "\n"),
    ("charts/flin/Chart.yaml", "\nappVersion: ", "\n"),
    ("clients/python/pyproject.toml", "\nversion = \"", "\""),
    ("clients/typescript/README.md", "flin-client-", ".tgz"),
    ("clients/typescript/package.json", "\"version\": \"", "\""),
    ("clients/typescript/package-lock.json", "flin-client\",\n  \"version\": \"", "\""),
    ("clients/typescript/package-lock.json", "flin-client\",\n      \"version\": \"", "\""),
    ("clients/go/README.md", "flin-go-", ".tar.gz"),
    ("package.json", "\"version\": \"", "\""),
    ("docs/operate/install.md", ":", ""),
    ("docs/internals/releasing.md", "flin-", ".tgz"),
    ("docs/internals/releasing.md", "$name:", ""),
    ("docs/operate/install.md", "`", "`, the version of the chart"),
    ("README.md", "flin-node:", ""),
    ("docs/build/testing.md", "flin-node:", ""),
    ("images/node/Dockerfile", "flin-node:", ""),
    ("images/operator/Dockerfile", "flin-operator:", ""),
];
/// The lock files that list workspace packages.
const LOCK_FILES: [&str; 2] = ["Cargo.lock", "testing/fuzz/Cargo.lock"];

/// Options of `record-release`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// The release's commit or tag
    commit: String,
}

pub(crate) fn record_release(workspace: &Workspace, options: &Options) -> Result<()> {
    let release = read_release(workspace, &options.commit)?;
    check_is_new(&release, &released::list(workspace)?)?;
    let next = next_version(&release.version, &workspace.version)?;
    let samples = missing_samples(&workspace.root, &release)?;

    let progress = Progress::start(workspace);
    progress.step("packages", |step| packages::ensure(step, Purpose::Build))?;
    progress.step("RocksDB library", |step| rocksdb::ensure(workspace, step))?;
    let checkout = progress.step("compile the release", |step| {
        let checkout = Checkout::extract(workspace, step, &release)?;
        checkout.build(step, &PROGRAMS).map(|()| checkout)
    })?;
    progress.step("samples", |step| write_samples(&workspace.root, step, &checkout, &samples))?;
    checkout.remove()?;

    bump_version(&workspace.root, &release.version, &next)?;
    released::append(workspace, &release)?;
    println!(
        "{} is recorded, and the workspace is at {next}. Run `cargo xtask generate`, and commit \
         everything.",
        release.version
    );
    Ok(())
}

/// Reads the version and format numbers from a commit's sources.
fn read_release(workspace: &Workspace, name: &str) -> Result<Release> {
    let resolve = git(workspace).args(["rev-parse", "--verify", "--end-of-options"]);
    let commit = resolve.arg(format!("{name}^{{commit}}")).output().ok();
    let commit = commit.with_context(|| format!("the repository has no commit {name}"))?;
    let listed = released::list(workspace)?.into_iter().find(|release| release.commit == commit);
    if let Some(release) = listed {
        return Ok(release);
    }

    let value = |files: &str, before: &str| {
        let search = git(workspace).args(["grep", "-h", "--no-line-number", "--no-color", "-F"]);
        let lines = search.args([before, &commit, "--", files]).output().unwrap_or_default();
        number_after(&lines, before).with_context(|| format!("{name} has no `{before}` in {files}"))
    };
    Ok(Release {
        version: value("Cargo.toml", "version = \"")?,
        format: value("crates/*/feature_level.rs", "pub const LEVELS: [Level; ")?.parse()?,
        backup_format: Some(value("crates/backup/src/format", "const FORMAT: u32 = ")?.parse()?),
        commit,
    })
}

/// Finds the first line that starts with `before`, and returns the digits and dots that follow that
/// prefix.
fn number_after(lines: &str, before: &str) -> Option<String> {
    let rest = lines.lines().find_map(|line| line.strip_prefix(before))?;
    Some(rest.chars().take_while(|c| c.is_ascii_digit() || *c == '.').collect())
}

fn check_is_new(release: &Release, recorded: &[Release]) -> Result<()> {
    let version = &release.version;
    for existing in recorded {
        ensure!(
            existing.version != *version,
            "{version} is already recorded, as {}",
            existing.commit
        );
    }
    if let Some(last) = recorded.last() {
        ensure!(
            parse_version(version)? > parse_version(&last.version)?,
            "{version} is older than the last release, {}",
            last.version
        );
    }
    Ok(())
}

/// Returns the workspace version to use after a release: the next minor version, unless the
/// workspace is already ahead of the release.
fn next_version(released: &str, current: &str) -> Result<String> {
    let release = parse_version(released)?;
    let checkout = parse_version(current)?;
    ensure!(
        checkout >= release,
        "this checkout is at {current}; use one that contains the release {released}"
    );
    if checkout > release {
        return Ok(current.into());
    }
    Ok(format!("{}.{}.0", release.major, release.minor + 1))
}

/// A sample of stored data in one format, written by a single test.
#[derive(Debug, PartialEq, Eq)]
struct Sample {
    test: &'static str,
    /// The directory that holds the sample, relative to the repository root.
    dir: &'static str,
    name: String,
    /// The suffixes that are appended to `name` to form the names of the sample's files and
    /// directories.
    suffixes: &'static [&'static str],
}

impl Sample {
    fn files(&self) -> impl Iterator<Item = String> {
        self.suffixes.iter().map(|suffix| format!("{}{suffix}", self.name))
    }
}

/// Returns the samples of the data that a release stores. Releases with the same formats share
/// samples.
fn samples(release: &Release) -> Vec<Sample> {
    let cluster = Sample {
        test: "new_data_has_the_same_content_as_stored_data",
        dir: "node/tests/stored-data",
        name: format!("format-{}", release.format),
        suffixes: match release.format {
            ..4 => &[".txt", ".tar.zst", "-killed.tar.zst"],
            4.. => &[".txt", ".tar.zst", "-killed.tar.zst", "-standby.tar.zst"],
        },
    };
    let embedded = Sample {
        test: "new_databases_have_the_same_content_as_stored_ones",
        dir: "crates/flin/tests/stored-data",
        name: cluster.name.clone(),
        suffixes: &[".tar.zst"],
    };

    // The encoding of a backup's rows and log entries depends on the feature level, so the name
    // includes the level too.
    let backup = release.backup_format.map(|backup_format| Sample {
        test: "new_backup_is_complete",
        dir: STORED_BACKUPS,
        name: format!("format-{backup_format}-level-{}", release.format),
        suffixes: &["", ".txt"],
    });

    // The backup comes first, because one of the embedded databases is restored from it.
    backup.into_iter().chain([cluster, embedded]).collect()
}

/// Returns the release's samples that have not been written yet. Fails if only some of a sample's
/// files exist.
fn missing_samples(root: &Path, release: &Release) -> Result<Vec<Sample>> {
    let mut missing = Vec::new();
    for sample in samples(release) {
        let (present, absent): (Vec<_>, Vec<_>) =
            sample.files().partition(|file| root.join(sample.dir).join(file).exists());
        ensure!(
            present.is_empty() || absent.is_empty(),
            "{} has {present:?} but not {absent:?}, and a sample is never overwritten; restore or \
             remove its files",
            sample.dir
        );
        if present.is_empty() {
            missing.push(sample);
        }
    }
    Ok(missing)
}

fn write_samples(root: &Path, step: &Step, checkout: &Checkout, samples: &[Sample]) -> Result<()> {
    for (package, tests) in WRITING_TESTS {
        let tests = root.join(package).join(tests).join("mod.rs");
        let program = format!("//! Writes samples.\n#[path = {tests:?}]\nmod stored_data;\n");
        let path = checkout.source.join(package).join("tests/samples.rs");
        fs::write(&path, program).with_context(|| format!("write {}", path.display()))?;
    }

    for sample in samples {
        // Write outside the repository first, so that a failed test leaves nothing behind in it.
        let written = checkout.work.join(sample.test);
        fs::create_dir(&written).with_context(|| format!("make {}", written.display()))?;
        let test = checkout.cargo_test("samples").args([sample.test, "--", "--include-ignored"]);
        let test = test.env("STORED_BACKUPS", root.join(STORED_BACKUPS));
        test.env("NEW_SAMPLE", written.join(&sample.name)).logged(step.log())?;
        run("mv").dir(&written).args(sample.files()).arg(root.join(sample.dir)).quiet()?;
    }
    step.note(format!("{} new", samples.len()));
    Ok(())
}

/// Replaces the released version with `next` wherever the workspace version is mentioned, and
/// starts a changelog section for `next`.
fn bump_version(root: &Path, released: &str, next: &str) -> Result<()> {
    for (file, before, after) in VERSION_MENTIONS {
        let [old, new] = [released, next].map(|version| format!("{before}{version}{after}"));
        edit(&root.join(file), |text| text.replace(&old, &new))?;
    }
    for file in LOCK_FILES {
        edit(&root.join(file), |lock| with_locked_version(lock, released, next))?;
    }
    edit(&root.join("CHANGELOG.md"), |changelog| with_section(changelog, next))
}

fn edit(path: &Path, change: impl FnOnce(&str) -> String) -> Result<()> {
    let text = fs::read_to_string(path).with_context(|| format!("read {}", path.display()))?;
    let changed = change(&text);
    if changed != text {
        fs::write(path, changed).with_context(|| format!("write {}", path.display()))?;
    }
    Ok(())
}

/// Updates the version of the repository's own packages in a lock file. These are the packages that
/// have no `source`.
fn with_locked_version(lock: &str, released: &str, next: &str) -> String {
    let [old, new] = [released, next].map(|version| format!("\nversion = \"{version}\"\n"));
    let packages = lock.split_inclusive("[[package]]").map(|package| {
        if package.contains("\nsource = ") { package.into() } else { package.replace(&old, &new) }
    });
    packages.collect()
}

fn with_section(changelog: &str, version: &str) -> String {
    let heading = format!("\n## {version}\n");
    if changelog.contains(&heading) {
        return changelog.to_owned();
    }
    changelog.replacen("\n## ", &format!("{heading}\n## "), 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workspace::files_below;

    fn release(version: &str, format: u32) -> Release {
        Release { version: version.into(), commit: "abc".into(), format, backup_format: Some(1) }
    }

    #[test]
    fn every_release_has_its_samples() {
        let workspace = Workspace::open().unwrap();
        for release in released::list(&workspace).unwrap() {
            assert_eq!(missing_samples(&workspace.root, &release).unwrap(), [], "{release:?}");
        }
    }

    #[test]
    fn only_a_new_format_needs_new_samples() {
        let root = Workspace::open().unwrap().root;
        let missing = |release| -> Vec<_> {
            missing_samples(&root, &release)
                .unwrap()
                .into_iter()
                .map(|sample| sample.name)
                .collect()
        };
        assert_eq!(missing(release("9.0.0", 99)), ["format-1-level-99", "format-99", "format-99"]);
        let new_backups = Release { backup_format: Some(99), ..release("9.0.0", 1) };
        assert_eq!(missing(new_backups), ["format-99-level-1"]);
    }

    #[test]
    fn incomplete_sample_is_rejected() {
        let root = std::env::temp_dir().join(format!("flin-samples-{}", std::process::id()));
        let dir = root.join("node/tests/stored-data");
        fs::create_dir_all(&dir).unwrap();
        fs::write(dir.join("format-2.txt"), "").unwrap();
        let refused = missing_samples(&root, &release("0.2.0", 2));
        fs::remove_dir_all(&root).unwrap();
        assert!(refused.unwrap_err().to_string().contains("never overwritten"));
    }

    #[test]
    fn tests_that_write_samples_exist_and_need_no_other_module() {
        let root = Workspace::open().unwrap().root;
        let mut sources = String::new();
        for (package, tests) in WRITING_TESTS {
            for file in files_below(&root.join(package).join(tests)).unwrap() {
                let source = fs::read_to_string(&file).unwrap();
                assert!(!source.contains("crate::"), "{} uses other tests", file.display());
                sources += &source;
            }
        }
        for Sample { test, .. } in samples(&release("0.2.0", 2)) {
            assert!(sources.contains(&format!("fn {test}()")), "{test}");
        }
    }

    #[test]
    fn version_and_formats_are_found_in_the_sources() {
        let workspace = Workspace::open().unwrap();
        let head = read_release(&workspace, "HEAD").unwrap();
        let last = released::list(&workspace).unwrap().pop().unwrap();
        assert!(parse_version(&head.version).is_ok(), "{head:?}");
        assert!(head.format >= last.format && head.backup_format >= last.backup_format, "{head:?}");
    }

    #[test]
    fn commit_that_does_not_exist_is_rejected() {
        let error = read_release(&Workspace::open().unwrap(), "no-such-commit").unwrap_err();
        assert_eq!(error.to_string(), "the repository has no commit no-such-commit");
    }

    #[test]
    fn recorded_or_older_version_is_rejected() {
        let recorded = [release("0.1.0", 1), release("0.9.0", 2)];
        let check = |version| {
            check_is_new(&release(version, 2), &recorded).map_err(|error| error.to_string())
        };
        assert_eq!(check("0.1.0").unwrap_err(), "0.1.0 is already recorded, as abc");
        assert_eq!(check("0.8.1").unwrap_err(), "0.8.1 is older than the last release, 0.9.0");
        assert_eq!(check("0.10.0"), Ok(()));
    }

    #[test]
    fn workspace_moves_to_the_next_minor_version_unless_it_is_ahead() {
        assert_eq!(next_version("0.9.1", "0.9.1").unwrap(), "0.10.0");
        assert_eq!(next_version("0.2.0", "1.0.0").unwrap(), "1.0.0");
        assert!(next_version("0.3.0", "0.2.0").is_err());
    }

    #[test]
    fn every_mention_of_the_version_is_current() {
        let Workspace { root, version, .. } = Workspace::open().unwrap();
        let read = |file| fs::read_to_string(root.join(file)).unwrap();
        for (file, before, after) in VERSION_MENTIONS {
            let mention = format!("{before}{version}{after}");
            assert!(read(file).contains(&mention), "{file} lacks {mention:?}");
        }
        for file in LOCK_FILES {
            assert!(
                read(file).contains(&format!("\"flin-data\"\nversion = \"{version}\"")),
                "{file}"
            );
        }
    }

    #[test]
    fn third_party_packages_keep_their_locked_version() {
        let lock = |own| {
            format!(
                "[[package]]\nname = \"a\"\nversion = \"0.2.0\"\nsource = \"registry\"\n\n\
                 [[package]]\nname = \"flin\"\nversion = \"{own}\"\n"
            )
        };
        assert_eq!(with_locked_version(&lock("0.2.0"), "0.2.0", "0.3.0"), lock("0.3.0"));
    }

    #[test]
    fn changelog_gets_the_section_once() {
        let opened = with_section("# Changelog\n\n## 0.2.0\n\n- a\n\n## 0.1.0\n", "0.3.0");
        assert_eq!(opened, "# Changelog\n\n## 0.3.0\n\n## 0.2.0\n\n- a\n\n## 0.1.0\n");
        assert_eq!(with_section(&opened, "0.3.0"), opened);
    }
}
