//! Our own kind node image, for machines that reach no container registry.
//!
//! It consists of a base file system from Debian (`base`), Kubernetes (`kubernetes`) and a few
//! other programs (`programs`), put together with their container images preloaded (`assemble`).
//! Each part is kept in the cache under a key of its inputs, so a second run takes seconds.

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

/// The image as it has to be: what it is made of says which one that is.
#[derive(Debug)]
pub(crate) struct NodeImage {
    kubernetes: Kubernetes,
    key: String,
    /// Its name in Docker.
    pub(crate) tag: String,
    file: PathBuf,
}

impl NodeImage {
    /// Chooses the image with Kubernetes from conda-forge if possible, and installs those packages.
    pub(crate) fn choose(workspace: &Workspace, step: &Step) -> Result<Self> {
        let prebuilt = Self::described(workspace, Kubernetes::Prebuilt)?;
        let compiled = Self::described(workspace, Kubernetes::Compiled)?;

        // Once Kubernetes is compiled, keep it. Switching would create the cluster again.
        let needs_compiled = workspace.mode == BuildMode::Release || compiled.file.is_file();
        if needs_compiled || !Kubernetes::try_prebuilt(workspace, step)? {
            return Ok(compiled);
        }
        Ok(prebuilt)
    }

    /// Whether an image was made before and is still here.
    pub(crate) fn is_any_cached(workspace: &Workspace) -> Result<bool> {
        Ok(Self::described(workspace, Kubernetes::Prebuilt)?.is_cached()
            || Self::described(workspace, Kubernetes::Compiled)?.is_cached())
    }

    fn described(workspace: &Workspace, kubernetes: Kubernetes) -> Result<Self> {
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

    /// Makes what is missing of it, and gives it to Docker.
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
                "making a node image takes root (it unpacks a system and mounts file systems): run \
                 this as root, or set FLIN_NODE_IMAGE=public where kind's public node image can be \
                 pulled"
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

    /// Returns the directory of the programs of Kubernetes, and makes its `kubectl` ours.
    fn ensure_kubernetes(&self, workspace: &Workspace, progress: &Progress) -> Result<PathBuf> {
        let folder = progress.step("Kubernetes", |step| self.kubernetes.ensure(workspace, step))?;
        workspace.link_tool("kubectl", &folder.join("kubectl"))?;
        Ok(folder)
    }

    fn load(&self, step: &Step) -> Result<()> {
        let pipe = format!("zstd -dcq '{}' | docker load", self.file.display());
        run("bash").args(["-o", "pipefail", "-c", &pipe]).logged(step.log())
    }
}

/// The folder of the repository that the image is made from.
fn inputs(workspace: &Workspace) -> PathBuf {
    workspace.root.join("e2e/nodeimage")
}
