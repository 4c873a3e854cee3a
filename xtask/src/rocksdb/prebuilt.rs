//! Installs the shared RocksDB library from conda-forge.
//!
//! Binaries must find the library at run time, even if they were linked by plain cargo. Setting an
//! rpath would require compiler flags, which a user's `RUSTFLAGS` would override. Instead, the
//! library's soname is set to its own absolute path, which the linker then copies into every
//! binary.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use super::{library_version, package_dir};
use crate::architecture::Architecture;
use crate::conda;
use crate::progress::Step;
use crate::shell::run;
use crate::workspace::{Workspace, is_filled};

/// The linker's search directory inside the conda environment. It contains only RocksDB and its C++
/// runtime, so that the linker does not pick up any other library from conda-forge.
const LINK_DIR: &str = "link";

/// The file name that the linker looks for.
const LIBRARY: &str = "librocksdb.so";

/// The copy of the library that has the new soname. It must stay in `lib`, because the library
/// looks for its dependencies in its own directory.
const PATCHED_LIBRARY: &str = "lib/librocksdb-flin.so";

/// A C program that checks whether the library can be linked and loaded.
const PROBE: &str = "void *rocksdb_options_create(void);
int main(void) { return !rocksdb_options_create(); }
";

/// The directory in a container image that holds the library and its dependencies.
const IMAGE_DIR: &str = "/usr/local/lib/rocksdb";

/// The headers that must be identical to the crate's copies: the C API and the version.
const HEADERS: [&str; 2] = ["include/rocksdb/c.h", "include/rocksdb/version.h"];

/// Returns the linker's search directory, if the library is installed.
pub(super) fn installed(workspace: &Workspace) -> Result<Option<PathBuf>> {
    let prefix = prefix(workspace)?;
    Ok(is_intact(&prefix).then(|| prefix.join(LINK_DIR)))
}

/// Returns whether the library is fully installed and still at the path in its soname, which is not
/// the case if the cache was moved.
fn is_intact(prefix: &Path) -> bool {
    let Ok(library) = prefix.join(PATCHED_LIBRARY).canonicalize() else { return false };

    let script = std::fs::read_to_string(prefix.join(LINK_DIR).join(LIBRARY));
    let input =
        script.ok().and_then(|script| Path::new(script.split('"').nth(1)?).canonicalize().ok());
    is_filled(prefix) && input == Some(library)
}

/// Installs the library, unless it is already installed. Returns false if conda-forge has no
/// suitable library.
pub(super) fn try_install(workspace: &Workspace, step: &Step) -> Result<bool> {
    let prefix = prefix(workspace)?;
    if !is_intact(&prefix) {
        std::fs::remove_dir_all(&prefix).ok();
    }

    // Select the default variant, because the other variant links its own jemalloc in addition to
    // the node's.
    let rocksdb = format!("rocksdb={}=*_default", library_version(workspace)?);

    Ok(conda::try_prebuilt("RocksDB", &prefix, step, || {
        conda::install(&prefix, &[&rocksdb, "patchelf"], step)?;
        compare_headers(&prefix, &package_dir(workspace)?.join("rocksdb"))?;
        set_soname(&prefix, step)?;
        fill_link_dir(&prefix)?;
        probe(&prefix, step)
    }))
}

fn prefix(workspace: &Workspace) -> Result<PathBuf> {
    Ok(conda::prebuilt_dir(workspace, "rocksdb", &library_version(workspace)?))
}

/// Fails unless the installed library's headers match the headers that the crate generates its
/// bindings from.
fn compare_headers(prefix: &Path, sources: &Path) -> Result<()> {
    let read =
        |path: PathBuf| std::fs::read(&path).with_context(|| format!("cannot read {path:?}"));
    for header in HEADERS {
        ensure!(
            read(prefix.join(header))? == read(sources.join(header))?,
            "conda-forge's library does not match Cargo.lock ({header} differs)"
        );
    }
    Ok(())
}

fn set_soname(prefix: &Path, step: &Step) -> Result<()> {
    // The installed file is a hard link into the package cache, so patch a copy.
    let library = prefix.join(PATCHED_LIBRARY);
    std::fs::copy(prefix.join("lib").join(LIBRARY), &library)
        .with_context(|| format!("write {}", library.display()))?;
    run(prefix.join("bin/patchelf"))
        .arg("--set-soname")
        .args([&library, &library])
        .logged(step.log())
}

/// Creates the [`LINK_DIR`].
///
/// Unlike lld, GNU ld also checks the library's dependencies. If the library were a symbolic link,
/// ld would look for them next to the link, so a linker script refers to the library instead. The
/// directory also provides conda-forge's C++ runtime, because the system's may be too old for that
/// check.
fn fill_link_dir(prefix: &Path) -> Result<()> {
    let dir = prefix.join(LINK_DIR);
    std::fs::create_dir(&dir)?;

    let script = format!("INPUT(\"{}\")\n", prefix.join(PATCHED_LIBRARY).display());
    std::fs::write(dir.join(LIBRARY), script)?;
    Ok(symlink(prefix.join("lib/libstdc++.so.6"), dir.join("libstdc++.so"))?)
}

/// Fails unless the host can link and load the library.
fn probe(prefix: &Path, step: &Step) -> Result<()> {
    let source = prefix.join("probe.c");
    let program = prefix.join("probe");
    std::fs::write(&source, PROBE)?;

    let compile = run("cc").arg(&source).arg("-o").arg(&program);
    let compile = compile.arg("-L").arg(prefix.join(LINK_DIR)).args(["-lrocksdb", "-lstdc++"]);
    compile
        .logged(step.log())
        .and_then(|()| run(&program).logged(step.log()))
        .context("conda-forge's library does not work on this host")
}

/// Returns the path of the shared RocksDB library that `program` depends on, if any.
pub(crate) fn shared_library_of(
    program: &Path,
    architecture: Architecture,
) -> Result<Option<PathBuf>> {
    let libraries = architecture.libraries(program)?;
    let rocksdb = libraries.into_iter().find(|library| library.path.contains("/librocksdb"));
    Ok(rocksdb.map(|library| library.file))
}

/// Patches `program`, which is a copy destined for an image, to load the shared library `rocksdb`
/// from a fixed directory. Returns that directory. The caller must copy all libraries from
/// `rocksdb`'s directory into it.
///
/// The path in the cache cannot be used, because a pod could mount a volume over it.
pub(crate) fn relocate(program: &Path, rocksdb: &Path) -> Result<&'static str> {
    let name = rocksdb.file_name().context("the library's path has no file name")?;
    let prefix = rocksdb.ancestors().nth(2).context("the library is not in a conda environment")?;

    run(prefix.join("bin/patchelf"))
        .arg("--replace-needed")
        .args([rocksdb, &Path::new(IMAGE_DIR).join(name), program])
        .quiet()?;
    Ok(IMAGE_DIR)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn library_that_was_moved_or_deleted_is_not_intact() {
        let root = std::env::temp_dir().join(format!("xtask-intact-{}", std::process::id()));
        let prefix = root.join("first");
        let library = prefix.join(PATCHED_LIBRARY);
        let install = || {
            std::fs::create_dir(prefix.join("lib"))?;
            std::fs::write(&library, "")?;
            fill_link_dir(&prefix)
        };
        crate::workspace::fill_once(&prefix, install).unwrap();
        assert!(is_intact(&prefix));

        let moved = root.join("second");
        std::fs::rename(&prefix, &moved).unwrap();
        assert!(!is_intact(&moved));

        std::fs::rename(&moved, &prefix).unwrap();
        std::fs::remove_file(&library).unwrap();
        assert!(!is_intact(&prefix));

        std::fs::remove_dir_all(&root).unwrap();
    }

    #[test]
    fn library_of_another_version_is_rejected() {
        let root = std::env::temp_dir().join(format!("xtask-headers-{}", std::process::id()));
        let with_version = |name: &str, version: &str| {
            let dir = root.join(name);
            std::fs::create_dir_all(dir.join("include/rocksdb")).unwrap();
            std::fs::write(dir.join(HEADERS[0]), "the C API").unwrap();
            std::fs::write(dir.join(HEADERS[1]), version).unwrap();
            dir
        };
        let sources = with_version("sources", "11.8.1");

        let same = compare_headers(&with_version("same", "11.8.1"), &sources);
        let other = compare_headers(&with_version("other", "11.8.0"), &sources);
        std::fs::remove_dir_all(&root).unwrap();

        assert!(same.is_ok());
        assert!(other.unwrap_err().to_string().contains("version.h differs"));
    }
}
