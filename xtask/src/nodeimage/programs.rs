//! Builds the node binaries that are always compiled from source: etcd, CoreDNS and three small
//! tools of our own.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use anyhow::Result;

use super::inputs;
use crate::gotools::{GO_FLAGS, go};
use crate::progress::Step;
use crate::shell::run;
use crate::versions::Versions;
use crate::workspace::{Key, Workspace, fill_once, remove_older};

/// The packages in the Go module, other than Kubernetes itself.
const PACKAGES: [&str; 4] = ["./cmd/etcd", "./cmd/coredns", "./cmd/node-agent", "./cmd/crictl"];

/// Returns the cache key of the binaries' inputs.
pub(super) fn key(workspace: &Workspace) -> Result<String> {
    let inputs = inputs(workspace);
    Ok(Key::default()
        .add(linker_flags(&Versions::read(workspace)?.kubernetes))
        .add_files(&inputs.join("gomod"))?
        .add(std::fs::read(inputs.join("node/pause.c"))?)
        .short())
}

/// Returns the directory that contains the binaries, building them first if they are not cached.
pub(super) fn ensure(workspace: &Workspace, step: &Step) -> Result<PathBuf> {
    build_once(workspace, step, "programs", |dir| {
        build(workspace, step, &PACKAGES, dir)?;
        run("cc")
            .args(["-Os", "-static", "-s", "-o"])
            .arg(dir.join("pause"))
            .arg(inputs(workspace).join("node/pause.c"))
            .logged(step.log())
    })
}

/// Builds only etcd, for the benchmarks that compare Flin with it, and returns its path.
pub(crate) fn ensure_etcd(workspace: &Workspace, step: &Step) -> Result<PathBuf> {
    let etcd = |dir: &Path| build(workspace, step, &["./cmd/etcd"], dir);
    Ok(build_once(workspace, step, "etcd", etcd)?.join("etcd"))
}

/// Populates the cache directory `name` with binaries from the Go module, unless it is already up
/// to date.
pub(super) fn build_once(
    workspace: &Workspace,
    step: &Step,
    name: &str,
    fill: impl FnOnce(&Path) -> Result<()>,
) -> Result<PathBuf> {
    let cache = workspace.cache.join("nodeimage");
    let dir = cache.join(format!("{name}-{}", key(workspace)?));
    if !fill_once(&dir, || fill(&dir))? {
        step.note("cached");
    }

    remove_older(&cache, &format!("{name}-"), &dir)?;
    Ok(dir)
}

/// Compiles the given packages of the Go module into `dir`.
pub(super) fn build(
    workspace: &Workspace,
    step: &Step,
    packages: &[&str],
    dir: &Path,
) -> Result<()> {
    let mut output = dir.as_os_str().to_owned();
    output.push("/");
    go(workspace)
        .dir(inputs(workspace).join("gomod"))
        .arg("build")
        .args(GO_FLAGS)
        // Otherwise, Go would embed our repository's state, and the binaries would change with
        // every commit.
        .args(["-buildvcs=false", "-ldflags"])
        .arg(linker_flags(&Versions::read(workspace)?.kubernetes))
        .arg("-o")
        .arg(output)
        .args(packages)
        .logged(step.log())
}

/// Returns the linker flags that set the Kubernetes version. kubeadm does not work without a
/// version.
fn linker_flags(kubernetes: &str) -> String {
    let mut parts = kubernetes.split('.');
    let major = parts.next().unwrap_or_default();
    let minor = parts.next().unwrap_or_default();
    let version = format!("v{kubernetes}");
    let values = [
        ("gitVersion", version.as_str()),
        ("gitMajor", major),
        ("gitMinor", minor),
        ("gitTreeState", "clean"),
        ("gitCommit", "0000000000000000000000000000000000000000"),
        ("buildDate", "1970-01-01T00:00:00Z"),
    ];

    let mut flags = "-s -w".to_owned();
    for (name, value) in values {
        for package in ["k8s.io/component-base/version", "k8s.io/client-go/pkg/version"] {
            let _ = write!(flags, " -X {package}.{name}={value}");
        }
    }
    flags
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn linker_flags_carry_the_version_of_kubernetes() {
        let flags = linker_flags("1.36.3");
        assert!(flags.contains("-X k8s.io/component-base/version.gitVersion=v1.36.3"));
        assert!(flags.contains("-X k8s.io/client-go/pkg/version.gitMinor=36"));
    }
}
