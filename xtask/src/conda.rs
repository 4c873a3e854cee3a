//! Installs tools and libraries from conda-forge with `micromamba`.
//!
//! Some packages, such as RocksDB and Kubernetes, only save time, and are compiled from source if
//! conda-forge is not available. The rest are test tools that are missing or outdated in Debian.
//! The tests that need them fail if conda-forge is not available.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result};

use crate::progress::Step;
use crate::shell::{Run, find, run};
use crate::workspace::{Workspace, fill_once, is_filled};

/// The environment variable that tells tests where the servers are. If it is unset, those tests
/// fail.
const SERVERS_VARIABLE: &str = "TEST_SERVERS";

/// The advice shown to the user when the tools are missing.
pub(crate) const INSTALL_HINT: &str = "install micromamba, which `cargo xtask` uses to fetch it";

/// The newest Redis version whose files Flin can read, an S3 server, a generator of RSA keys, and
/// two linters.
const TEST_TOOLS: [&str; 5] =
    ["redis-server=8.8", "rclone>=1.65", "openssl>=3", "cargo-deny=0.19", "actionlint=1.7"];

/// Valkey has its own environment in a subdirectory, because it also installs a `redis-server`.
const VALKEY: [&str; 1] = ["valkey-server=9.1"];

/// An installation that takes longer than this has probably lost its connection.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(600);

/// Steps run in parallel, but all installations share the package cache of `micromamba`.
static PACKAGE_CACHE: Mutex<()> = Mutex::new(());

/// Returns the directory of the test tools, if they are installed. Valkey is in `../valkey/bin`.
pub(crate) fn programs(workspace: &Workspace) -> Option<PathBuf> {
    let prefix = workspace.cache.join("conda");
    is_filled(&prefix).then(|| prefix.join("bin"))
}

/// Tells `tests` where the servers are, if they are installed.
pub(crate) fn with_servers(workspace: &Workspace, tests: Run) -> Run {
    match programs(workspace) {
        Some(dir) => tests.env(SERVERS_VARIABLE, dir),
        None => tests,
    }
}

/// Installs the test tools if conda-forge is available.
pub(crate) fn ensure(workspace: &Workspace, step: &Step) -> Result<()> {
    let prefix = workspace.cache.join("conda");
    let installed = fill_once(&prefix, || {
        install(&prefix, &TEST_TOOLS, step)?;
        install(&prefix.join("valkey"), &VALKEY, step)
    });

    match installed {
        Ok(true) => {}
        Ok(false) => step.note("cached"),
        Err(error) => {
            step.warn(&error, "Tests that need Redis 8, Valkey, S3 or a linter will fail")
        }
    }
    Ok(())
}

/// Returns the directory of a prebuilt package, whether or not it is installed.
pub(crate) fn prebuilt_dir(workspace: &Workspace, name: &str, version: &str) -> PathBuf {
    workspace.cache.join("prebuilt").join(format!("{name}-{version}"))
}

/// Runs `install` to install a prebuilt package into `prefix`, unless it is already installed.
///
/// If the installation fails, warns the user that `name` will be compiled instead, and returns
/// false.
pub(crate) fn try_prebuilt(
    name: &str,
    prefix: &Path,
    step: &Step,
    install: impl FnOnce() -> Result<()>,
) -> bool {
    let installed = fill_once(prefix, install);
    match &installed {
        Ok(true) => step.note("from conda-forge"),
        Ok(false) => step.note("from conda-forge, cached"),
        Err(error) => {
            step.warn(error, &format!("{name} is compiled from source, which takes longer"));
        }
    }
    installed.is_ok()
}

/// Creates an environment with `packages` in `prefix`, replacing any existing contents.
pub(crate) fn install(prefix: &Path, packages: &[impl AsRef<str>], step: &Step) -> Result<()> {
    let micromamba = find("micromamba").context("micromamba is not installed")?;
    let packages: Vec<&str> = packages.iter().map(AsRef::as_ref).collect();

    let _guard = PACKAGE_CACHE.lock().unwrap_or_else(PoisonError::into_inner);
    std::fs::remove_dir_all(prefix).ok();

    let created = run(micromamba)
        .args(["create", "--yes", "--override-channels", "--channel", "conda-forge", "--prefix"])
        .arg(prefix)
        .args(&packages)
        .timeout(INSTALL_TIMEOUT)
        .logged(step.log());
    created.with_context(|| {
        let log = step.log().display();
        format!("micromamba could not install {} (see {log})", packages.join(" "))
    })
}

#[cfg(test)]
mod tests {
    use anyhow::bail;

    use super::*;
    use crate::progress::Progress;

    #[test]
    fn failed_installation_falls_back_and_is_retried_from_scratch() {
        let prefix = std::env::temp_dir().join(format!("xtask-prebuilt-{}", std::process::id()));
        let leftover = prefix.join("half-downloaded");
        let attempt = |install: &dyn Fn() -> Result<()>| {
            let progress = Progress::start(&Workspace::open().unwrap());
            progress.step("example", |step| Ok(try_prebuilt("X", &prefix, step, install))).unwrap()
        };

        assert!(!attempt(&|| {
            std::fs::write(&leftover, "")?;
            bail!("no network")
        }));
        assert!(attempt(&|| Ok(())));
        assert!(!leftover.exists());
        assert!(attempt(&|| bail!("a complete installation is never repeated")));

        std::fs::remove_dir_all(&prefix).unwrap();
    }
}
