//! Installs the third-party servers that Flin is compared with, except for those built from Go
//! modules.
//!
//! Kvrocks and PostgreSQL come from conda-forge. Prometheus is unpacked from its Debian package,
//! because installing the package would start a service.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::conda;
use crate::progress::Step;
use crate::shell::{is_root, run};
use crate::workspace::{Workspace, fill_once};

const KVROCKS: &str = "2.14";
const POSTGRES: &str = "18";

/// The cache directory to use if only root can access the regular cache.
const SYSTEM_CACHE: &str = "/var/cache/flin";

/// Ensures that Kvrocks is installed, and returns the path of its binary.
pub(crate) fn ensure_kvrocks(workspace: &Workspace, step: &Step) -> Result<PathBuf> {
    let programs = ensure_conda(&workspace.cache, step, "kvrocks", KVROCKS)?;
    Ok(programs.join("kvrocks"))
}

/// Ensures that PostgreSQL is installed, and returns the directory of its binaries.
pub(crate) fn ensure_postgres(workspace: &Workspace, step: &Step) -> Result<PathBuf> {
    ensure_conda(&postgres_cache(workspace), step, "postgresql", POSTGRES)
}

/// Returns the cache directory for PostgreSQL's binaries and data. PostgreSQL cannot run as root,
/// and the user that runs it instead cannot access root's home directory.
pub(crate) fn postgres_cache(workspace: &Workspace) -> PathBuf {
    let others_may_enter = |dir: &Path| {
        dir.metadata().is_ok_and(|metadata| metadata.permissions().mode() & 0o001 != 0)
    };
    if is_root() && !workspace.cache.ancestors().all(others_may_enter) {
        return PathBuf::from(SYSTEM_CACHE);
    }
    workspace.cache.clone()
}

/// Installs a package unless it is already installed, and returns the directory of its binaries.
/// These packages are large and no test needs them, so each has its own environment.
fn ensure_conda(cache: &Path, step: &Step, package: &str, version: &str) -> Result<PathBuf> {
    let prefix = cache.join(format!("peers/{package}-{version}"));
    fill_unless_cached(step, &prefix, || {
        conda::install(&prefix, &[format!("{package}={version}")], step)
    })
    .with_context(|| format!("install {package} from conda-forge"))?;
    Ok(prefix.join("bin"))
}

/// Ensures that `prometheus` and `promtool` are unpacked, and returns their directory.
pub(crate) fn ensure_prometheus(workspace: &Workspace, step: &Step) -> Result<PathBuf> {
    let dir = workspace.cache.join("peers/prometheus");
    unpack_debian_package(step, "prometheus", &dir)?;
    Ok(dir.join("usr/bin"))
}

fn unpack_debian_package(step: &Step, name: &str, dir: &Path) -> Result<()> {
    fill_unless_cached(step, dir, || {
        let download = || run("apt-get").dir(dir).args(["download", name]);
        // The package lists may be missing or stale.
        if download().logged(step.log()).is_err() {
            run("apt-get").arg("update").logged(step.log())?;
            download().logged(step.log())?;
        }

        let packages = std::fs::read_dir(dir)?.flatten().map(|entry| entry.path());
        let package = packages
            .into_iter()
            .find(|path| path.extension().is_some_and(|extension| extension == "deb"));
        let package =
            package.with_context(|| format!("apt-get did not download the package {name}"))?;
        run("dpkg-deb").arg("--extract").arg(package).arg(dir).logged(step.log())
    })
}

/// Populates a directory with `fill`. If it is already populated, only notes that the step was
/// cached.
fn fill_unless_cached(step: &Step, dir: &Path, fill: impl FnOnce() -> Result<()>) -> Result<()> {
    if !fill_once(dir, fill)? {
        step.note("cached");
    }
    Ok(())
}
