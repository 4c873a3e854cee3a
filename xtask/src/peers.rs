//! Servers to compare with that are no Go modules: Kvrocks and PostgreSQL from conda-forge, Kafka
//! from Maven's registry, RabbitMQ from Debian's packages, without the service that an installed
//! package would start; and the program that puts the last two under load.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::conda;
use crate::gotools::build;
use crate::programs::fetch_jars;
use crate::progress::Step;
use crate::shell::{is_root, run};
use crate::workspace::{Key, Workspace, fill_once, remove_older};

const KVROCKS: &str = "2.14";
const POSTGRES: &str = "18";

/// Stands in for a cache that only root can enter.
const SYSTEM_CACHE: &str = "/var/cache/flin";

/// Makes sure of Kvrocks, and says where its program is.
pub(crate) fn ensure_kvrocks(workspace: &Workspace, step: &Step) -> Result<PathBuf> {
    let programs = ensure_conda(&workspace.cache, step, "kvrocks", KVROCKS)?;
    Ok(programs.join("kvrocks"))
}

/// Makes sure of PostgreSQL, and says in which folder its programs are.
pub(crate) fn ensure_postgres(workspace: &Workspace, step: &Step) -> Result<PathBuf> {
    ensure_conda(&postgres_cache(workspace), step, "postgresql", POSTGRES)
}

/// The cache for the programs and data of PostgreSQL. It refuses to run as root, and the user that
/// runs it instead cannot enter root's home.
pub(crate) fn postgres_cache(workspace: &Workspace) -> PathBuf {
    let others_may_enter =
        |folder: &Path| folder.metadata().is_ok_and(|it| it.permissions().mode() & 0o001 != 0);
    if is_root() && !workspace.cache.ancestors().all(others_may_enter) {
        return PathBuf::from(SYSTEM_CACHE);
    }
    workspace.cache.clone()
}

/// Installs a package unless it is there, and returns the directory of its programs.
/// These packages are large and no test needs them, so each has an environment of its own.
fn ensure_conda(cache: &Path, step: &Step, package: &str, version: &str) -> Result<PathBuf> {
    let prefix = cache.join(format!("peers/{package}-{version}"));
    once(step, &prefix, || conda::install(&prefix, &[format!("{package}={version}")], step))
        .with_context(|| format!("{package} comes from conda-forge"))?;
    Ok(prefix.join("bin"))
}

/// Makes sure of RabbitMQ, and says in which folder it is.
pub(crate) fn ensure_rabbitmq(workspace: &Workspace, step: &Step) -> Result<PathBuf> {
    let folder = workspace.cache.join("peers/rabbitmq");
    unpack_debian_package(step, "rabbitmq-server", &folder)?;
    Ok(folder.join("usr/lib/rabbitmq/lib"))
}

/// Makes sure of `prometheus` and `promtool`, and says in which folder they are.
pub(crate) fn ensure_prometheus(workspace: &Workspace, step: &Step) -> Result<PathBuf> {
    let folder = workspace.cache.join("peers/prometheus");
    unpack_debian_package(step, "prometheus", &folder)?;
    Ok(folder.join("usr/bin"))
}

fn unpack_debian_package(step: &Step, name: &str, folder: &Path) -> Result<()> {
    once(step, folder, || {
        let download = || run("apt-get").dir(folder).args(["download", name]);
        // The lists of packages may be absent or old.
        if download().logged(step.log()).is_err() {
            run("apt-get").arg("update").logged(step.log())?;
            download().logged(step.log())?;
        }
        let packages = std::fs::read_dir(folder)?.flatten().map(|entry| entry.path());
        let package =
            packages.into_iter().find(|path| path.extension().is_some_and(|e| e == "deb"));
        let package = package.with_context(|| format!("apt-get brought no package {name}"))?;
        run("dpkg-deb").arg("--extract").arg(package).arg(folder).logged(step.log())
    })
}

/// Makes sure of Kafka in the pinned version, and says in which folder its jars are.
pub(crate) fn ensure_kafka(workspace: &Workspace, step: &Step) -> Result<PathBuf> {
    let source = workspace.root.join("e2e/peers/kafka");
    let folder = place(workspace, "kafka-", &source)?;
    once(step, &folder, || fetch_jars(&source, &folder, step))?;
    Ok(folder)
}

/// Makes sure of the program that puts RabbitMQ and Kafka under load, and says where it is.
pub(crate) fn ensure_load(workspace: &Workspace, step: &Step) -> Result<PathBuf> {
    let source = workspace.root.join("e2e/peers/load");
    let folder = place(workspace, "load-", &source)?;
    let program = folder.join("load");
    once(step, &folder, || build(workspace, &source, &program, step))?;
    Ok(program)
}

/// Where that is kept which is made from the files in `source`; what older ones made goes.
fn place(workspace: &Workspace, prefix: &str, source: &Path) -> Result<PathBuf> {
    let peers = workspace.cache.join("peers");
    let key = Key::default().add_files(source)?.short();
    let folder = peers.join(format!("{prefix}{key}"));
    std::fs::create_dir_all(&folder).with_context(|| format!("make {}", folder.display()))?;
    remove_older(&peers, prefix, &folder)?;
    Ok(folder)
}

/// Fills a folder unless that was done before, which is said then.
fn once(step: &Step, folder: &Path, fill: impl FnOnce() -> Result<()>) -> Result<()> {
    if !fill_once(folder, fill)? {
        step.note("cached");
    }
    Ok(())
}
