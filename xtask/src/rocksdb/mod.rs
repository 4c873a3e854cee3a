//! Provides RocksDB as a single library that every build links against, including plain cargo
//! builds.
//!
//! Cargo would otherwise recompile RocksDB for every profile and target directory. Local builds use
//! the shared library from conda-forge instead (`prebuilt`), which installs in seconds. Releases
//! and benchmarks use a static library that is compiled once (`source`), and so do local builds
//! when conda-forge is not available.

mod prebuilt;
mod source;

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

pub(crate) use self::prebuilt::{relocate, shared_library_of};
pub(crate) use self::source::ensure as ensure_static;
use crate::architecture::Architecture;
use crate::progress::Step;
use crate::shell::{Run, run};
use crate::workspace::{BuildMode, Workspace};

/// The crate that contains RocksDB's bindings and sources.
const PACKAGE: &str = "librocksdb-sys";

/// A RocksDB library in the cache.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Library {
    /// The directory with the shared library from conda-forge.
    Shared(PathBuf),
    /// The directory with our own static library.
    Static(PathBuf),
}

impl Library {
    /// Returns the library that tests and tools link against. [`ensure`] must run first.
    pub(crate) fn chosen(workspace: &Workspace) -> Result<Self> {
        match prebuilt::installed(workspace)? {
            Some(dir) if workspace.mode != BuildMode::Release => Ok(Self::Shared(dir)),
            _ => Self::for_release(workspace, Architecture::HOST),
        }
    }

    /// Returns the library that releases and benchmarks link against. [`ensure_static`] must run
    /// first.
    pub(crate) fn for_release(workspace: &Workspace, architecture: Architecture) -> Result<Self> {
        source::dir(workspace, architecture).map(Self::Static)
    }

    /// Makes `cargo` link against this library, overriding any settings in the user's environment.
    pub(crate) fn link(&self, cargo: Run) -> Run {
        let cargo = cargo.without_env("ROCKSDB_COMPILE").without_env("ROCKSDB_STATIC");
        self.variables().into_iter().fold(cargo, |cargo, (name, value)| cargo.env(name, value))
    }

    /// Returns the environment variables that point the build script of [`PACKAGE`] at this
    /// library.
    fn variables(&self) -> Vec<(&'static str, String)> {
        let directory = |dir: &Path| ("ROCKSDB_LIB_DIR", dir.display().to_string());
        match self {
            Self::Shared(dir) => vec![directory(dir)],
            Self::Static(dir) => vec![directory(dir), ("ROCKSDB_STATIC", "1".to_owned())],
        }
    }

    /// Returns a cargo configuration that has the same effect as [`Library::link`].
    fn cargo_config(&self) -> String {
        let variables = self.variables().into_iter();
        let env: toml::Table = variables.map(|(name, value)| (name.into(), value.into())).collect();
        format!("# Written by `cargo xtask`, so that plain cargo links its RocksDB.\n[env]\n{env}")
    }
}

/// Installs or compiles the library for tests and tools, and configures plain cargo to use it.
pub(crate) fn ensure(workspace: &Workspace, step: &Step) -> Result<()> {
    if workspace.mode == BuildMode::Release {
        return ensure_static(workspace, step, Architecture::HOST);
    }

    // After falling back to the static library, keep using it, because switching would rebuild the
    // node.
    let has_fallen_back = prebuilt::installed(workspace)?.is_none()
        && source::is_compiled(workspace, Architecture::HOST)?;
    if has_fallen_back || !prebuilt::try_install(workspace, step)? {
        ensure_static(workspace, step, Architecture::HOST)?;
    }

    share_with_cargo(workspace, &Library::chosen(workspace)?)
}

/// Writes the file that `.cargo/config.toml` includes.
///
/// The file is stored in the library's directory, and the checkout only links to it. If the library
/// is deleted, the link dangles, and cargo compiles RocksDB itself, as it would in a fresh clone.
fn share_with_cargo(workspace: &Workspace, library: &Library) -> Result<()> {
    let (Library::Shared(dir) | Library::Static(dir)) = library;
    let config = dir.join("cargo.toml");
    let unfinished = config.with_extension("unfinished");
    std::fs::write(&unfinished, library.cargo_config())
        .and_then(|()| std::fs::rename(&unfinished, &config))
        .with_context(|| format!("write {}", config.display()))?;

    let link = workspace.root.join(".cargo").join(config_name(workspace)?);
    if std::fs::read_link(&link).is_ok_and(|target| target == config) {
        return Ok(());
    }

    std::fs::remove_file(&link).ok();
    symlink(&config, &link).with_context(|| format!("link {}", link.display()))
}

/// Returns the name of the included file. The name contains the RocksDB version, so that cargo
/// ignores a library installed for a commit with a different version.
fn config_name(workspace: &Workspace) -> Result<String> {
    Ok(format!("rocksdb-{}.toml", library_version(workspace)?))
}

/// Returns whether another version of Flin, whose `Cargo.lock` is `other_lock`, can link against
/// the same library.
pub(crate) fn can_share_library(workspace: &Workspace, other_lock: &str) -> Result<bool> {
    Ok(locked_version(other_lock, PACKAGE) == Some(&package_version(workspace)?))
}

/// Returns the locked version of [`PACKAGE`], such as `0.19.0+11.8.1`.
fn package_version(workspace: &Workspace) -> Result<String> {
    let lock =
        std::fs::read_to_string(workspace.root.join("Cargo.lock")).context("read Cargo.lock")?;
    let version = locked_version(&lock, PACKAGE);
    version.map(str::to_owned).with_context(|| format!("Cargo.lock does not list {PACKAGE}"))
}

/// Returns the version of RocksDB itself, such as `11.8.1`.
fn library_version(workspace: &Workspace) -> Result<String> {
    let package = package_version(workspace)?;
    let (_, library) = package
        .split_once('+')
        .with_context(|| format!("{PACKAGE} {package} does not include a RocksDB version"))?;
    Ok(library.to_owned())
}

fn locked_version<'a>(lock: &'a str, package: &str) -> Option<&'a str> {
    let name = format!("name = \"{package}\"");
    let mut lines = lock.lines().skip_while(|line| *line != name).skip(1);
    lines.next()?.strip_prefix("version = \"")?.strip_suffix('"')
}

/// Returns the directory of [`PACKAGE`] in cargo's registry. Cargo downloads the crate if
/// necessary.
fn package_dir(workspace: &Workspace) -> Result<PathBuf> {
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
        .with_context(|| format!("cargo does not know the package {PACKAGE}"))?;
    Path::new(manifest).parent().map(Path::to_owned).context("the manifest has no parent directory")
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
    fn cargo_includes_the_file_for_the_locked_version() {
        let workspace = Workspace::open().unwrap();
        let config = std::fs::read_to_string(workspace.root.join(".cargo/config.toml")).unwrap();
        let config: toml::Table = config.parse().unwrap();

        let include = &config["include"][0];
        assert_eq!(include["path"].as_str().unwrap(), config_name(&workspace).unwrap());
        assert_eq!(include["optional"].as_bool(), Some(true));
    }

    #[test]
    fn cargo_config_keeps_any_path_and_names_the_kind_of_library() {
        let path = r#"/home/a "b"\c"#;
        let env = |library: Library| {
            let config: toml::Table = library.cargo_config().parse().unwrap();
            config["env"].clone()
        };

        let shared = env(Library::Shared(path.into()));
        assert_eq!(shared["ROCKSDB_LIB_DIR"].as_str(), Some(path));
        assert_eq!(shared.get("ROCKSDB_STATIC"), None);
        assert_eq!(env(Library::Static(path.into()))["ROCKSDB_STATIC"].as_str(), Some("1"));
    }
}
