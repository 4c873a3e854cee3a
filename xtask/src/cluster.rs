//! Creates the kind cluster, or reuses the one that exists.

use std::net::TcpListener;
use std::time::Duration;

use anyhow::{Context, Result, bail};

use crate::docker::docker;
use crate::gotools;
use crate::images;
use crate::ip_family::IpFamily;
use crate::loaded_images;
use crate::network;
use crate::nodeimage::{self, NodeImage};
use crate::progress::{Progress, Step};
use crate::shell::{Run, run};
use crate::workspace::{Key, Workspace};

/// Its name; kind calls the context `kind-flin`.
pub(crate) const NAME: &str = "flin";
/// The context in the user's kubeconfig.
pub(crate) const CONTEXT: &str = "kind-flin";
/// The node of the control plane, as kind names its container.
const CONTROL_PLANE: &str = "flin-control-plane";
/// How long a registry may take to answer when we ask whether there is one.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(10);
/// A very small image that registries have, to ask for.
const SMALL_IMAGE: &str = "hello-world";
/// How long the API server of a running cluster may take to answer.
const READY_TIMEOUT: Duration = Duration::from_secs(20);
/// The ports of this machine that `kind-config.yaml` forwards to the cluster.
const HOST_PORTS: [u16; 2] = [6380, 6381];

/// Where the image of the cluster's nodes comes from.
#[derive(Debug)]
pub(crate) enum NodeImageSource {
    /// The image that kind itself asks for.
    Public,
    /// Ours, made without a registry.
    Own(NodeImage),
}

impl NodeImageSource {
    fn image(&self) -> &str {
        match self {
            Self::Public => "the public one",
            Self::Own(image) => &image.tag,
        }
    }
}

pub(crate) fn kind(workspace: &Workspace) -> Run {
    run(workspace.tool("kind"))
}

pub(crate) fn kubectl(workspace: &Workspace) -> Run {
    run(gotools::kubectl_program(workspace)).args(["--context", CONTEXT])
}

/// Makes sure of kind and of the image that its nodes run: all of a cluster that takes long.
pub(crate) fn prepare(workspace: &Workspace, progress: &Progress) -> Result<NodeImageSource> {
    progress.step("compile kind", |step| gotools::ensure_kind(workspace, step))?;
    let source = progress.step("choose a node image", |step| choose(workspace, step))?;
    if let NodeImageSource::Own(image) = &source {
        image.ensure(workspace, progress)?;
    }
    Ok(source)
}

/// Starts a cluster, or keeps the one that works.
///
/// A cluster is created again if its nodes were restarted, as with the machine or the Docker
/// daemon: Docker may have swapped their addresses, and kind repairs only clusters of one node.
pub(crate) fn start(
    workspace: &Workspace,
    progress: &Progress,
    source: &NodeImageSource,
) -> Result<()> {
    if let NodeImageSource::Own(_) = source {
        progress.step("network isolation", |_| network::isolate(workspace))?;
    }
    progress.step("kind cluster", |step| create_or_keep(workspace, step, source))?;
    if !gotools::kubectl_program(workspace).is_file() {
        progress.step("kubectl", |_| copy_kubectl(workspace))?;
    }
    progress.step("cluster ready", |step| wait_ready(workspace, step))
}

/// Public where a registry is reachable, ours where not; `FLIN_NODE_IMAGE` (`public`, `own`)
/// decides.
fn choose(workspace: &Workspace, step: &Step) -> Result<NodeImageSource> {
    let choice = std::env::var("FLIN_NODE_IMAGE").unwrap_or_default();
    let source = match choice.as_str() {
        "public" => NodeImageSource::Public,
        "" if has_public_image() => NodeImageSource::Public,
        "" if !NodeImage::is_any_cached(workspace)? && registry_answers() => {
            NodeImageSource::Public
        }
        "" | "own" => NodeImageSource::Own(NodeImage::choose(workspace, step)?),
        other => bail!(
            "FLIN_NODE_IMAGE is `{other}`: say `public` or `own`, or nothing to let us choose"
        ),
    };
    step.note(source.image());
    Ok(source)
}

fn has_public_image() -> bool {
    let images = docker().args(["image", "ls", "--quiet", "kindest/node"]).output();
    images.is_ok_and(|images| !images.is_empty())
}

/// Pulls through the daemon, which may reach a registry that this process does not.
fn registry_answers() -> bool {
    let pulled =
        docker().args(["pull", "--quiet", SMALL_IMAGE]).timeout(REGISTRY_TIMEOUT).succeeds();
    if pulled {
        docker().args(["image", "rm", SMALL_IMAGE]).succeeds();
    }
    pulled
}

fn create_or_keep(workspace: &Workspace, step: &Step, source: &NodeImageSource) -> Result<()> {
    let config = workspace.root.join("kind-config.yaml");
    let text =
        std::fs::read_to_string(&config).with_context(|| format!("read {}", config.display()))?;
    let family = IpFamily::chosen()?;
    let text = family.kind_config(&text);
    let made_from = Key::default().add(source.image()).add(&text).short();
    let mark = workspace.cache.join("docker/cluster");
    let mark_now = || format!("{made_from}\n{}", control_plane_started());
    let clusters = kind(workspace).args(["get", "clusters"]).output()?;
    let mut note = "created";
    if clusters.lines().any(|name| name == NAME) {
        let known = std::fs::read_to_string(&mark).unwrap_or_default();
        if !known.starts_with(&made_from) {
            note = "created again: its configuration changed";
        } else if known != mark_now() {
            note = "created again: its nodes were restarted";
        } else if is_whole(workspace) {
            step.note("running");
            return Ok(());
        } else {
            note = "created again: it was broken";
        }
        delete(workspace)?;
    }
    let loopback = family.loopback();
    for port in HOST_PORTS {
        TcpListener::bind((loopback, port)).with_context(|| {
            format!(
                "port {port} of {loopback} is taken, and the cluster needs it: end what uses it \
                 (perhaps `cargo xtask dev`)"
            )
        })?;
    }
    std::fs::remove_file(&mark).ok();
    loaded_images::forget(workspace)?;
    let config = workspace.cache.join("docker/kind-config.yaml");
    std::fs::write(&config, text).with_context(|| format!("write {}", config.display()))?;
    let mut create = kind(workspace)
        .args(["create", "cluster", "--name", NAME, "--wait", "120s", "--config"])
        .arg(&config);
    if let NodeImageSource::Own(image) = source {
        create = create.args(["--image", &image.tag]);
    }
    create.logged(step.log())?;
    std::fs::write(&mark, mark_now())?;
    if let NodeImageSource::Own(image) = source {
        let mut older = images::all_tags(nodeimage::NAME);
        older.retain(|tag| *tag != image.tag);
        images::remove(&older);
    }
    step.note(note);
    Ok(())
}

/// When the control plane was started. Tests stop and start workers, never this node.
fn control_plane_started() -> String {
    let started = docker().args(["inspect", "--format", "{{.State.StartedAt}}", CONTROL_PLANE]);
    started.output().unwrap_or_default()
}

/// Whether the API server answers and every node is ready.
fn is_whole(workspace: &Workspace) -> bool {
    let answers =
        || kubectl(workspace).args(["get", "--raw", "/readyz"]).timeout(READY_TIMEOUT).succeeds();
    // The user's kubeconfig may have lost the context while the cluster is well.
    if !answers() {
        kind(workspace).args(["export", "kubeconfig", "--name", NAME]).succeeds();
        if !answers() {
            return false;
        }
    }
    kubectl(workspace)
        .args(["wait", "--for=condition=Ready", "node", "--all", "--timeout=60s"])
        .succeeds()
}

fn wait_ready(workspace: &Workspace, step: &Step) -> Result<()> {
    kubectl(workspace)
        .args(["wait", "--for=condition=Ready", "node", "--all", "--timeout=300s"])
        .logged(step.log())?;
    kubectl(workspace)
        .args(["--namespace", "kube-system", "rollout", "status", "deployment/coredns"])
        .arg("--timeout=300s")
        .logged(step.log())
}

/// The control plane has a kubectl of the right version.
fn copy_kubectl(workspace: &Workspace) -> Result<()> {
    let from = format!("{CONTROL_PLANE}:/usr/bin/kubectl");
    docker().args(["cp", "--follow-link", &from]).arg(workspace.tool("kubectl")).quiet()
}

/// Loads images into the nodes, by name and key. kind skips a node that has the same image.
pub(crate) fn load_images(
    workspace: &Workspace,
    step: &Step,
    images: &[(String, String)],
) -> Result<()> {
    // Before the load: if this run is interrupted, the next one knows.
    loaded_images::record(workspace, images)?;
    kind(workspace)
        .args(["load", "docker-image", "--name", NAME])
        .args(images.iter().map(|(name, _)| name))
        .logged(step.log())
}

/// Whether there is a cluster of our name, whole or broken.
pub(crate) fn exists(workspace: &Workspace) -> bool {
    let clusters = kind(workspace).args(["get", "clusters"]).output();
    clusters.is_ok_and(|clusters| clusters.lines().any(|name| name == NAME))
}

pub(crate) fn delete(workspace: &Workspace) -> Result<()> {
    kind(workspace).args(["delete", "cluster", "--name", NAME]).quiet()
}
