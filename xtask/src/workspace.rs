//! Locates the repository and the cache, and manages directories in the cache.

use std::fs::File;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};

/// The file that marks a directory in the cache as complete.
const COMPLETE: &str = "complete";

/// The repository checkout and its cache directory.
#[derive(Debug, Clone)]
pub(crate) struct Workspace {
    /// The directory that contains the workspace's `Cargo.toml`.
    pub(crate) root: PathBuf,
    /// The cache directory: `$FLIN_CACHE_DIR`, or `~/.cache/flin` by default.
    pub(crate) cache: PathBuf,
    /// The version that all packages share, which is also the image tag.
    pub(crate) version: String,
    pub(crate) mode: BuildMode,
}

/// How tests and tools are built.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BuildMode {
    /// Uses the `local` profile, and RocksDB and Kubernetes from conda-forge if they are available.
    Local,
    /// Like `Local`, but fully optimized and without debug assertions or overflow checks. Used for
    /// nodes that users may benchmark.
    FullSpeed,
    /// Uses the `release` profile, and does not use RocksDB or Kubernetes from conda-forge.
    Release,
}

impl BuildMode {
    /// Returns the name of the cargo profile, which is also the name of its output directory.
    pub(crate) fn profile(self) -> &'static str {
        match self {
            Self::Local | Self::FullSpeed => "local",
            Self::Release => "release",
        }
    }
}

impl Workspace {
    /// Locates the repository and the cache, and creates the cache subdirectories that other code
    /// relies on.
    pub(crate) fn open() -> Result<Self> {
        // Look up the path at run time, because several checkouts may share this build. When not
        // run by cargo, fall back to the checkout that xtask was built in.
        let package = std::env::var_os("CARGO_MANIFEST_DIR");
        let package = package.unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into());
        let root =
            Path::new(&package).parent().context("xtask has no parent directory")?.to_owned();

        let cache = match std::env::var_os("FLIN_CACHE_DIR").filter(|dir| !dir.is_empty()) {
            Some(dir) => std::path::absolute(dir)?,
            None => std::env::home_dir()
                .context("the home directory is unknown: set FLIN_CACHE_DIR")?
                .join(".cache/flin"),
        };
        for dir in ["bin", "log", "docker", "nodeimage", "images", "rocksdb"] {
            let dir = cache.join(dir);
            std::fs::create_dir_all(&dir).with_context(|| format!("make {}", dir.display()))?;
        }

        let version = env!("CARGO_PKG_VERSION").to_owned();
        Ok(Self { root, cache, version, mode: BuildMode::Local })
    }

    /// Returns a copy of the workspace with a different build mode.
    pub(crate) fn in_mode(&self, mode: BuildMode) -> Self {
        Self { mode, ..self.clone() }
    }

    /// Returns the value at the given key `path` in the workspace's `Cargo.toml`.
    pub(crate) fn manifest_value<T: DeserializeOwned>(&self, path: &[&str]) -> Result<T> {
        let manifest = std::fs::read_to_string(self.root.join("Cargo.toml"))?;
        let manifest = toml::Value::Table(toml::from_str(&manifest).context("read Cargo.toml")?);

        let value = path.iter().try_fold(&manifest, |value, key| value.get(key));
        let value = value.with_context(|| format!("Cargo.toml has no {}", path.join(".")))?;
        Ok(value.clone().try_into()?)
    }

    /// Returns the `CARGO_TARGET_DIR` shared by all builds except the build of `xtask` itself.
    pub(crate) fn target(&self) -> PathBuf {
        self.cache.join("target")
    }

    /// Returns the path of a workspace binary, as built for tests and tools.
    pub(crate) fn binary(&self, name: &str) -> PathBuf {
        self.target().join(self.mode.profile()).join(name)
    }

    /// Returns the path of an external tool that xtask downloads or builds, such as kind, helm or
    /// kubectl.
    pub(crate) fn tool(&self, name: &str) -> PathBuf {
        self.cache.join("bin").join(name)
    }

    /// Makes `program` available as the tool `name`, replacing any existing tool of that name.
    pub(crate) fn link_tool(&self, name: &str, program: &Path) -> Result<()> {
        let link = self.tool(name);
        std::fs::remove_file(&link).ok();
        symlink(program, &link).with_context(|| format!("link {}", link.display()))
    }

    /// Returns the path of a step's log, which starts out empty in every run.
    pub(crate) fn log(&self, name: &str) -> PathBuf {
        self.cache.join("log").join(format!("{name}.log"))
    }

    /// Takes an exclusive lock, waiting for any other `cargo xtask` process to release it.
    ///
    /// The lock is released when the returned file is dropped or this process exits.
    pub(crate) fn lock(&self) -> Result<File> {
        let path = self.cache.join("xtask.lock");
        let file = File::options()
            .create(true)
            .truncate(false)
            .write(true)
            .open(&path)
            .with_context(|| format!("open {}", path.display()))?;
        if file.try_lock().is_err() {
            println!("waiting for another cargo xtask to finish (it holds {})", path.display());
            file.lock().with_context(|| format!("lock {}", path.display()))?;
        }
        Ok(file)
    }
}

/// Returns the absolute paths of all files under `dir`, in sorted order. Skips packages installed
/// by npm.
pub(crate) fn files_below(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    let mut dirs = vec![dir.to_owned()];
    while let Some(dir) = dirs.pop() {
        let entries = std::fs::read_dir(&dir).with_context(|| format!("list {}", dir.display()))?;
        for entry in entries {
            let entry = entry?;
            let kind = entry.file_type()?;
            if kind.is_dir() && entry.file_name() != "node_modules" {
                dirs.push(entry.path());
            } else if kind.is_file() {
                files.push(entry.path());
            }
        }
    }

    files.sort();
    Ok(files)
}

/// A hash of a set of inputs, used as a short cache key. Equal inputs produce equal keys.
#[derive(Default)]
pub(crate) struct Key(Sha256);

impl Key {
    /// Adds one input. Its length is hashed too, so that the boundaries between inputs are
    /// unambiguous.
    pub(crate) fn add(mut self, bytes: impl AsRef<[u8]>) -> Self {
        let bytes = bytes.as_ref();
        self.0.update((bytes.len() as u64).to_be_bytes());
        self.0.update(bytes);
        self
    }

    /// Adds the name and contents of every file under `dir`.
    pub(crate) fn add_files(mut self, dir: &Path) -> Result<Self> {
        for file in files_below(dir)? {
            let name = file.strip_prefix(dir).unwrap_or(&file).to_string_lossy().into_owned();
            let bytes = std::fs::read(&file).with_context(|| format!("read {}", file.display()))?;
            self = self.add(name).add(bytes);
        }
        Ok(self)
    }

    /// Returns the first 12 hexadecimal digits of the hash.
    pub(crate) fn short(self) -> String {
        hex::encode(self.0.finalize())[..12].to_owned()
    }
}

/// Populates a directory by calling `fill`, unless it is already complete. An incomplete directory
/// is emptied first. Returns whether `fill` was called.
pub(crate) fn fill_once(dir: &Path, fill: impl FnOnce() -> Result<()>) -> Result<bool> {
    if is_filled(dir) {
        return Ok(false);
    }
    std::fs::remove_dir_all(dir).ok();
    std::fs::create_dir_all(dir).with_context(|| format!("make {}", dir.display()))?;
    fill()?;

    let complete = dir.join(COMPLETE);
    std::fs::write(&complete, "").with_context(|| format!("write {}", complete.display()))?;
    Ok(true)
}

/// Returns whether [`fill_once`] has finished populating a directory.
pub(crate) fn is_filled(dir: &Path) -> bool {
    dir.join(COMPLETE).is_file()
}

/// Removes stale cache entries: all entries of `dir` whose names start with `prefix`, except for
/// `keep`.
pub(crate) fn remove_older(dir: &Path, prefix: &str, keep: &Path) -> Result<()> {
    for entry in std::fs::read_dir(dir).with_context(|| format!("list {}", dir.display()))? {
        let path = entry?.path();
        let has_prefix =
            path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(prefix));
        if !has_prefix || path == keep {
            continue;
        }
        if path.is_dir() { std::fs::remove_dir_all(&path) } else { std::fs::remove_file(&path) }
            .with_context(|| format!("remove {}", path.display()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_depends_on_input_boundaries() {
        assert_ne!(
            Key::default().add("ab").add("c").short(),
            Key::default().add("a").add("bc").short()
        );
        assert_eq!(Key::default().add("ab").short(), Key::default().add("ab").short());
        assert_eq!(Key::default().add("x").short().len(), 12);
    }

    #[test]
    fn workspace_root_holds_the_manifest() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
        assert!(root.join("Cargo.toml").is_file());
    }
}
