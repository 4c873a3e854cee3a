//! Compiles RocksDB into a static library, once per combination of version, features and compiler.
//!
//! Cargo would compile it file by file, and spend most of that time reparsing the same headers.
//! This module uses a unity build instead, like RocksDB's Makefile: a few source files include all
//! the others.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use super::{PACKAGE, package_dir, package_version};
use crate::architecture::Architecture;
use crate::progress::Step;
use crate::shell::run;
use crate::workspace::{Key, Workspace, files_below, remove_older};

/// The file name that the linker looks for.
const LIBRARY: &str = "librocksdb.a";
/// The package's list of source files to compile, which its build script reads.
const SOURCE_LIST: &str = "rocksdb_lib_sources.txt";
/// The number of files in the unity build. This is enough to keep several cores busy, and to keep
/// the memory needed for each file below 2 GB.
const UNITY_FILES: usize = 8;

/// Returns the library's cache directory, whether or not the library has been compiled.
pub(super) fn dir(workspace: &Workspace, architecture: Architecture) -> Result<PathBuf> {
    let version = package_version(workspace)?;
    let features = features(workspace)?.join(",");
    let compiler =
        run(architecture.cross_target().map_or("c++".to_owned(), |_| architecture.tool("g++")))
            .arg("--version")
            .output()?;
    let compiler = compiler.lines().next().unwrap_or_default();
    let key = Key::default().add(version).add(features).add(compiler);
    let key = key.add(cpu_flags(architecture)).short();
    Ok(workspace.cache.join("rocksdb").join(key))
}

/// Returns the flags that let RocksDB compute the checksums of large values in hardware. Its build
/// script passes them on to the C++ compiler.
fn cpu_flags(architecture: Architecture) -> &'static str {
    match architecture {
        Architecture::Amd64 => "-Ctarget-feature=+sse4.2",
        Architecture::Arm64 => "",
    }
}

pub(super) fn is_compiled(workspace: &Workspace, architecture: Architecture) -> Result<bool> {
    Ok(dir(workspace, architecture)?.join(LIBRARY).is_file())
}

/// Returns the RocksDB features that the workspace enables. The package that compiles the library
/// uses the same feature names.
fn features(workspace: &Workspace) -> Result<Vec<String>> {
    workspace.manifest_value(&["workspace", "dependencies", "rocksdb", "features"])
}

/// Compiles the library, unless it is cached.
pub(crate) fn ensure(workspace: &Workspace, step: &Step, architecture: Architecture) -> Result<()> {
    let dir = dir(workspace, architecture)?;
    let library = dir.join(LIBRARY);
    if library.is_file() {
        step.note("cached");
        return Ok(());
    }

    // Use a separate directory for each run, because the compiler of a killed run may still be
    // writing to that run's directory.
    let libraries = workspace.cache.join("rocksdb");
    let build = libraries.join(format!("build-{}", std::process::id()));
    remove_older(&libraries, "build", &libraries).ok();

    let source = build.join("source");
    let target = build.join("target");
    copy_package(workspace, &source)?;
    merge_sources(&source)?;

    let cargo = run("cargo")
        .dir(&source)
        .env("CARGO_TARGET_DIR", &target)
        // Without this, a library configured in the user's environment would be used, and nothing
        // would be compiled.
        .env("ROCKSDB_COMPILE", "1")
        .env("RUSTFLAGS", cpu_flags(architecture))
        .args(["build", "--release", "--features", &features(workspace)?.join(",")]);
    architecture.select(cargo).logged(step.log())?;

    let built = newest_library(&target)?;
    std::fs::create_dir_all(&dir)?;
    let unfinished = dir.join("unfinished");
    std::fs::copy(&built, &unfinished).with_context(|| format!("copy {}", built.display()))?;
    // Debug information would make the library 30 times larger, and slow down every link
    // accordingly.
    run(architecture.tool("strip")).arg("--strip-debug").arg(&unfinished).logged(step.log())?;
    std::fs::rename(&unfinished, &library)?;

    // Delete the gigabytes of object files, which are all contained in the library.
    std::fs::remove_dir_all(&build).ok();
    Ok(())
}

/// Copies the package that contains RocksDB's sources out of cargo's registry, and makes it a
/// standalone workspace with our locked dependencies.
fn copy_package(workspace: &Workspace, to: &Path) -> Result<()> {
    let from = &package_dir(workspace)?;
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

/// Replaces the files in the package's source list with [`UNITY_FILES`] files that include them.
fn merge_sources(package: &Path) -> Result<()> {
    let list = package.join(SOURCE_LIST);
    let text = std::fs::read_to_string(&list)
        .with_context(|| format!("{PACKAGE} does not list its sources in {SOURCE_LIST}"))?;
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

/// Splits files, given as name and size, into at most `parts` consecutive runs of roughly equal
/// total size.
fn split_evenly<'a>(files: &[(&'a str, u64)], parts: usize) -> Vec<Vec<&'a str>> {
    let total: u64 = files.iter().map(|(_, size)| size).sum();
    let mut runs = vec![Vec::new(); parts];
    let mut offset = 0;
    for (name, size) in files {
        runs[(offset * parts as u64 / total.max(1)) as usize].push(*name);
        offset += size;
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
        None => bail!("{PACKAGE} was built, but {} does not contain {LIBRARY}", target.display()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_split_by_size_in_their_order() {
        let files = [("a", 60), ("b", 30), ("c", 10), ("d", 50), ("e", 50)];
        assert_eq!(split_evenly(&files, 2), [vec!["a", "b", "c"], vec!["d", "e"]]);
        assert_eq!(split_evenly(&files[..1], 2), [vec!["a"]]);
    }
}
