//! RocksDB as one static library that every build links.
//!
//! Cargo would compile it anew for every profile, and file by file: most of that time goes into reading the same headers
//! again. Here it is compiled once per version, set of features and compiler, as a unity build (a few source files that
//! include all others, as in RocksDB's own Makefile), and kept.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use crate::architecture::Architecture;
use crate::progress::Step;
use crate::shell::run;
use crate::workspace::{Key, Workspace, files_below};

/// The package that compiles the library.
const PACKAGE: &str = "librocksdb-sys";
/// The library, as the linker looks for it.
const LIBRARY: &str = "librocksdb.a";
/// The package's list of the source files to compile, which its build script reads.
const SOURCE_LIST: &str = "rocksdb_lib_sources.txt";
/// The number of files that the unity build compiles: enough to keep several cores busy, and each needs less than 2 GB.
const UNITY_FILES: usize = 8;

/// The folder that the library is kept in, whether or not it is there yet.
pub(crate) fn folder(workspace: &Workspace, architecture: Architecture) -> Result<PathBuf> {
    let lock =
        std::fs::read_to_string(workspace.root.join("Cargo.lock")).context("read Cargo.lock")?;
    let version =
        locked_version(&lock, PACKAGE).with_context(|| format!("Cargo.lock names no {PACKAGE}"))?;
    let features = features(workspace)?.join(",");
    let compiler =
        run(architecture.cross_target().map_or("c++".to_owned(), |_| architecture.tool("g++")))
            .arg("--version")
            .output()?;
    let compiler = compiler.lines().next().unwrap_or_default();
    let key = Key::default().add(version).add(features).add(compiler).short();
    Ok(workspace.cache.join("rocksdb").join(key))
}

/// Whether another version of Flin, with this `Cargo.lock`, can link the same library.
pub(crate) fn is_locked_in(workspace: &Workspace, other_lock: &str) -> Result<bool> {
    let lock =
        std::fs::read_to_string(workspace.root.join("Cargo.lock")).context("read Cargo.lock")?;
    Ok(locked_version(&lock, PACKAGE) == locked_version(other_lock, PACKAGE))
}

/// The features that the workspace selects; the package that compiles the library has the same names for them.
fn features(workspace: &Workspace) -> Result<Vec<String>> {
    let manifest = std::fs::read_to_string(workspace.root.join("Cargo.toml"))?;
    let manifest: toml::Table = toml::from_str(&manifest).context("read Cargo.toml")?;
    ["workspace", "dependencies", "rocksdb", "features"]
        .iter()
        .try_fold(&toml::Value::Table(manifest), |value, name| value.get(name))
        .and_then(|features| features.clone().try_into().ok())
        .context("Cargo.toml names no features of rocksdb")
}

/// Compiles the library for this machine if it is not there yet.
pub(crate) fn ensure(workspace: &Workspace, step: &Step) -> Result<()> {
    ensure_for(workspace, step, Architecture::HOST)
}

/// As [`ensure`], for any architecture.
pub(crate) fn ensure_for(
    workspace: &Workspace,
    step: &Step,
    architecture: Architecture,
) -> Result<()> {
    let folder = folder(workspace, architecture)?;
    let library = folder.join(LIBRARY);
    if library.is_file() {
        step.note("cached");
        return Ok(());
    }
    let build = workspace.cache.join("rocksdb/build");
    std::fs::remove_dir_all(&build).ok();
    let (source, target) = (build.join("source"), build.join("target"));
    copy_package(workspace, &source)?;
    merge_sources(&source)?;
    let cargo = run("cargo")
        .dir(&source)
        .env("CARGO_TARGET_DIR", &target)
        // With this set in the user's environment, nothing would be compiled.
        .env("ROCKSDB_COMPILE", "1")
        .args(["build", "--release", "--features", &features(workspace)?.join(",")]);
    architecture.select(cargo).logged(step.log())?;
    let built = newest_library(&target)?;
    std::fs::create_dir_all(&folder)?;
    let unfinished = folder.join("unfinished");
    std::fs::copy(&built, &unfinished).with_context(|| format!("copy {}", built.display()))?;
    // Debug information would make it thirty times as large, and every link as slow.
    run(architecture.tool("strip")).arg("--strip-debug").arg(&unfinished).logged(step.log())?;
    std::fs::rename(&unfinished, &library)?;
    // Gigabytes of objects that are all in the library now.
    std::fs::remove_dir_all(&build).ok();
    Ok(())
}

/// Copies the package with RocksDB's sources out of cargo's registry, as a workspace with the locked dependencies.
fn copy_package(workspace: &Workspace, to: &Path) -> Result<()> {
    let metadata = run("cargo")
        .dir(&workspace.root)
        .args(["metadata", "--format-version", "1", "--locked"])
        .output()?;
    let metadata: serde_json::Value = serde_json::from_str(&metadata)?;
    let manifest = metadata["packages"]
        .as_array()
        .into_iter()
        .flatten()
        .find(|package| package["name"] == PACKAGE)
        .and_then(|package| package["manifest_path"].as_str())
        .with_context(|| format!("cargo knows no package {PACKAGE}"))?;
    let from = Path::new(manifest).parent().context("a manifest is in a folder")?;
    for file in files_below(from)? {
        let copy = to.join(file.strip_prefix(from)?);
        std::fs::create_dir_all(copy.parent().unwrap_or(to))?;
        std::fs::copy(&file, &copy).with_context(|| format!("copy {}", file.display()))?;
    }
    std::fs::copy(workspace.root.join("Cargo.lock"), to.join("Cargo.lock"))?;
    let manifest = to.join("Cargo.toml");
    let text = std::fs::read_to_string(&manifest)?;
    std::fs::write(&manifest, format!("{text}\n[workspace]\n"))?;
    Ok(())
}

/// Replaces the source files in the package's list by [`UNITY_FILES`] that include them.
fn merge_sources(package: &Path) -> Result<()> {
    let list = package.join(SOURCE_LIST);
    let text = std::fs::read_to_string(&list)
        .with_context(|| format!("{PACKAGE} lists its sources elsewhere than {SOURCE_LIST}"))?;
    let mut sources = Vec::new();
    for name in text.split_whitespace().filter(|name| *name != "util/build_version.cc") {
        sources.push((name, package.join("rocksdb").join(name).metadata()?.len()));
    }
    let mut names = String::new();
    for (number, part) in split_evenly(&sources, UNITY_FILES).into_iter().enumerate() {
        let name = format!("unity_{number}.cc");
        let includes: String = part.iter().map(|name| format!("#include \"{name}\"\n")).collect();
        std::fs::write(package.join("rocksdb").join(&name), includes)?;
        names.extend([&name, "\n"]);
    }
    std::fs::write(&list, names)?;
    Ok(())
}

/// Splits names with their sizes into at most `parts` runs of about the same size, in their order.
fn split_evenly<'a>(files: &[(&'a str, u64)], parts: usize) -> Vec<Vec<&'a str>> {
    let total: u64 = files.iter().map(|(_, size)| size).sum();
    let mut runs = vec![Vec::new(); parts];
    let mut before = 0;
    for (name, size) in files {
        runs[(before * parts as u64 / total.max(1)) as usize].push(*name);
        before += size;
    }
    runs.retain(|run| !run.is_empty());
    runs
}

fn newest_library(target: &Path) -> Result<PathBuf> {
    let mut found: Vec<_> = files_below(target)?
        .into_iter()
        .filter(|file| file.file_name().is_some_and(|name| name == LIBRARY))
        .collect();
    found.sort_by_key(|file| file.metadata().and_then(|meta| meta.modified()).ok());
    match found.pop() {
        Some(file) => Ok(file),
        None => bail!("{PACKAGE} was built, but {} holds no {LIBRARY}", target.display()),
    }
}

fn locked_version<'a>(lock: &'a str, package: &str) -> Option<&'a str> {
    let name = format!("name = \"{package}\"");
    let mut lines = lock.lines().skip_while(|line| *line != name).skip(1);
    lines.next()?.strip_prefix("version = \"")?.strip_suffix('"')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locked_version_is_found() {
        let lock = "[[package]]\nname = \"a\"\nversion = \"1.0.0\"\n\n\
                    [[package]]\nname = \"librocksdb-sys\"\nversion = \"0.19.0+11.8.1\"\n";
        assert_eq!(locked_version(lock, "librocksdb-sys"), Some("0.19.0+11.8.1"));
        assert_eq!(locked_version(lock, "b"), None);
    }

    #[test]
    fn files_are_split_by_size_in_their_order() {
        let files = [("a", 60), ("b", 30), ("c", 10), ("d", 50), ("e", 50)];
        assert_eq!(split_evenly(&files, 2), [vec!["a", "b", "c"], vec!["d", "e"]]);
        assert_eq!(split_evenly(&files[..1], 2), [vec!["a"]]);
    }
}
