//! Builds our own kind node image, for hosts that cannot reach a container registry.
//!
//! The image consists of a Debian base file system (`base`), Kubernetes (`kubernetes`) and a few
//! other binaries (`programs`). `assemble` combines them and preloads their container images. Each
//! part is cached under a hash of its inputs, so a second run only takes seconds.

mod assemble;
mod base;
mod kubernetes;
mod mounts;
mod programs;

use std::path::PathBuf;

use anyhow::{Result, bail};

use self::assemble::Parts;
use self::kubernetes::Kubernetes;
use crate::docker::docker;
use crate::progress::{Progress, Step};
use crate::shell::{is_root, run};
use crate::versions::Versions;
use crate::workspace::{BuildMode, Key, Workspace, remove_older};

pub(crate) use programs::ensure_etcd;

/// The name of the image in Docker, without its tag.
pub(crate) const NAME: &str = "flin-kind-node";

/// The description of a node image, identified by a hash of its inputs. The image may not have been
/// built yet.
#[derive(Debug)]
pub(crate) struct NodeImage {
    kubernetes: Kubernetes,
    key: String,
    /// The image's name and tag in Docker.
    pub(crate) tag: String,
    file: PathBuf,
}

impl NodeImage {
    /// Chooses which image to use. Prefers Kubernetes from conda-forge, and installs its packages
    /// in that case.
    pub(crate) fn choose(workspace: &Workspace, step: &Step) -> Result<Self> {
        let prebuilt = Self::for_kubernetes(workspace, Kubernetes::Prebuilt)?;
        let compiled = Self::for_kubernetes(workspace, Kubernetes::Compiled)?;

        // Once Kubernetes has been compiled, keep using it, because switching would recreate the
        // cluster.
        let needs_compiled = workspace.mode == BuildMode::Release || compiled.file.is_file();
        if needs_compiled || !Kubernetes::try_prebuilt(workspace, step)? {
            return Ok(compiled);
        }
        Ok(prebuilt)
    }

    /// Returns whether either variant of the image has already been built and is still cached.
    pub(crate) fn is_any_cached(workspace: &Workspace) -> Result<bool> {
        Ok(Self::for_kubernetes(workspace, Kubernetes::Prebuilt)?.is_cached()
            || Self::for_kubernetes(workspace, Kubernetes::Compiled)?.is_cached())
    }

    fn for_kubernetes(workspace: &Workspace, kubernetes: Kubernetes) -> Result<Self> {
        let versions = Versions::read(workspace)?;
        let version = kubernetes.version(&versions);
        let key = Key::default()
            .add(format!("{kubernetes:?} {version}"))
            .add(programs::key(workspace)?)
            .add(base::key(&versions))
            .add(include_str!("assemble.rs"))
            .add(include_str!("../archive.rs"))
            .add_files(&inputs(workspace).join("node"))?
            .short();
        let tag = format!("{NAME}:v{version}-{key}");
        let file = workspace.cache.join(format!("nodeimage/node-{key}.tar.zst"));
        Ok(Self { kubernetes, key, tag, file })
    }

    fn is_cached(&self) -> bool {
        self.file.is_file() || self.is_loaded()
    }

    fn is_loaded(&self) -> bool {
        docker().args(["image", "inspect", &self.tag]).succeeds()
    }

    /// Builds any missing parts of the image, and loads it into Docker.
    pub(crate) fn ensure(&self, workspace: &Workspace, progress: &Progress) -> Result<()> {
        if !self.is_loaded() {
            if !self.file.is_file() {
                self.make(workspace, progress)?;
            }
            progress.step("load node image", |step| self.load(step))?;
        }

        if !workspace.tool("kubectl").is_file() {
            self.ensure_kubernetes(workspace, progress)?;
        }
        Ok(())
    }

    fn make(&self, workspace: &Workspace, progress: &Progress) -> Result<()> {
        if !is_root() {
            bail!(
                "building a node image requires root (it unpacks a system and mounts file \
                 systems): run this as root, or set FLIN_NODE_IMAGE=public if kind's public node \
                 image can be pulled"
            );
        }

        let base = progress
            .step("install Debian for the node image", |step| base::ensure(workspace, step))?;
        let programs =
            progress.step("compile etcd and CoreDNS", |step| programs::ensure(workspace, step))?;
        let kubernetes = self.ensure_kubernetes(workspace, progress)?;

        let version = format!("v{}", self.kubernetes.version(&Versions::read(workspace)?));
        let parts = Parts { base, programs, kubernetes, version };
        progress.step("assemble node image", |step| {
            assemble::assemble(workspace, step, &parts, &self.tag, &self.file)?;
            remove_older(&workspace.cache.join("nodeimage"), "node-", &self.file)?;
            step.note(format!("key {}", self.key));
            Ok(())
        })
    }

    /// Returns the directory of the Kubernetes binaries, and links its `kubectl` into our tools
    /// directory.
    fn ensure_kubernetes(&self, workspace: &Workspace, progress: &Progress) -> Result<PathBuf> {
        let dir = progress.step("Kubernetes", |step| self.kubernetes.ensure(workspace, step))?;
        workspace.link_tool("kubectl", &dir.join("kubectl"))?;
        Ok(dir)
    }

    fn load(&self, step: &Step) -> Result<()> {
        let pipe = format!("zstd -dcq '{}' | docker load", self.file.display());
        run("bash").args(["-o", "pipefail", "-c", &pipe]).logged(step.log())
    }
}

/// Returns the repository directory that contains the image's sources.
fn inputs(workspace: &Workspace) -> PathBuf {
    workspace.root.join("e2e/nodeimage")
}
