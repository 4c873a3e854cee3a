//! Provides the Kubernetes binaries, either from conda-forge or compiled from source.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::Result;

use super::programs;
use crate::conda;
use crate::progress::Step;
use crate::versions::Versions;
use crate::workspace::Workspace;

/// The binaries that kubeadm runs in containers.
pub(super) const IN_CONTAINERS: [&str; 4] =
    ["kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy"];

/// The binaries that run directly on the node.
pub(super) const ON_THE_NODE: [&str; 3] = ["kubelet", "kubeadm", "kubectl"];

/// The conda-forge packages that contain these binaries.
const PACKAGES: [&str; 3] = ["kubernetes-server", "kubernetes-node", "kubernetes-client"];

/// The source of the Kubernetes binaries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kubernetes {
    Prebuilt,
    /// Compiled into a single executable, `kube`, which behaves as whichever binary it is invoked
    /// as.
    Compiled,
}

impl Kubernetes {
    pub(super) fn version(self, versions: &Versions) -> &str {
        match self {
            Self::Prebuilt => &versions.prebuilt.kubernetes,
            Self::Compiled => &versions.kubernetes,
        }
    }

    /// Installs the conda-forge packages, unless they are already installed. Returns whether they
    /// are available.
    pub(super) fn try_prebuilt(workspace: &Workspace, step: &Step) -> Result<bool> {
        let prefix = prebuilt_dir(workspace)?;
        let version = Versions::read(workspace)?.prebuilt.kubernetes;
        let packages = PACKAGES.map(|package| format!("{package}={version}"));

        let install = || conda::install(&prefix, &packages, step);
        Ok(conda::try_prebuilt("Kubernetes", &prefix, step, install))
    }

    /// Returns the directory that contains each binary or a link to it, compiling Kubernetes first
    /// if necessary.
    pub(super) fn ensure(self, workspace: &Workspace, step: &Step) -> Result<PathBuf> {
        if self == Self::Prebuilt {
            step.note("from conda-forge");
            return Ok(prebuilt_dir(workspace)?.join("bin"));
        }

        programs::build_once(workspace, step, "kubernetes", |dir: &Path| {
            programs::build(workspace, step, &["./cmd/kube"], dir)?;
            for name in IN_CONTAINERS.iter().chain(&ON_THE_NODE) {
                symlink("kube", dir.join(name))?;
            }
            Ok(())
        })
    }
}

fn prebuilt_dir(workspace: &Workspace) -> Result<PathBuf> {
    let version = Versions::read(workspace)?.prebuilt.kubernetes;
    Ok(conda::prebuilt_dir(workspace, "kubernetes", &version))
}
