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

/// The cluster's name. kind names the context `kind-flin` after it.
pub(crate) const NAME: &str = "flin";
/// The cluster's context in the user's kubeconfig.
pub(crate) const CONTEXT: &str = "kind-flin";
/// The name that kind gives the container of the control plane node.
const CONTROL_PLANE: &str = "flin-control-plane";
/// The timeout for checking whether a registry is reachable.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(10);
/// A tiny, widely available image that is pulled to check whether a registry is reachable.
const SMALL_IMAGE: &str = "hello-world";
/// How long to wait for the API server of a running cluster to respond.
const READY_TIMEOUT: Duration = Duration::from_secs(20);
/// The host ports that `kind-config.yaml` forwards to the cluster.
const HOST_PORTS: [u16; 2] = [6380, 6381];

/// The source of the image that the cluster's nodes run.
#[derive(Debug)]
pub(crate) enum NodeImageSource {
    /// kind's default node image.
    Public,
    /// Our own node image, which is built without a registry.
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

/// Ensures that kind and its node image are available. These are the slow parts of creating a
/// cluster.
pub(crate) fn prepare(workspace: &Workspace, progress: &Progress) -> Result<NodeImageSource> {
    progress.step("compile kind", |step| gotools::ensure_kind(workspace, step))?;
    let source = progress.step("choose a node image", |step| choose_node_image(workspace, step))?;
    if let NodeImageSource::Own(image) = &source {
        image.ensure(workspace, progress)?;
    }
    Ok(source)
}

/// Creates a cluster, or reuses the existing cluster if it is healthy.
///
/// The cluster is recreated if its nodes were restarted, for example along with the host or the
/// Docker daemon. Docker may have swapped their addresses, and kind can only repair single-node
/// clusters.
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

/// Chooses the public node image if a registry is reachable, and our own image otherwise.
/// `FLIN_NODE_IMAGE` (`public` or `own`) overrides the choice.
fn choose_node_image(workspace: &Workspace, step: &Step) -> Result<NodeImageSource> {
    let choice = std::env::var("FLIN_NODE_IMAGE").unwrap_or_default();
    let source = match choice.as_str() {
        "public" => NodeImageSource::Public,
        "" if has_public_image() => NodeImageSource::Public,
        "" if !NodeImage::is_any_cached(workspace)? && is_registry_reachable() => {
            NodeImageSource::Public
        }
        "" | "own" => NodeImageSource::Own(NodeImage::choose(workspace, step)?),
        other => bail!(
            "FLIN_NODE_IMAGE is `{other}`: set it to `public` or `own`, or unset it to choose \
             automatically"
        ),
    };
    step.note(source.image());
    Ok(source)
}

fn has_public_image() -> bool {
    let images = docker().args(["image", "ls", "--quiet", "kindest/node"]).output();
    images.is_ok_and(|images| !images.is_empty())
}

/// Checks for a registry by pulling an image through the Docker daemon, which may be able to reach
/// a registry that this process cannot.
fn is_registry_reachable() -> bool {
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

    // The marker file records which image and configuration the cluster was created from, and when
    // it started.
    let made_from = Key::default().add(source.image()).add(&text).short();
    let marker = workspace.cache.join("docker/cluster");
    let mark_now = || format!("{made_from}\n{}", control_plane_start_time());

    let clusters = kind(workspace).args(["get", "clusters"]).output()?;
    let mut note = "created";
    if clusters.lines().any(|name| name == NAME) {
        let recorded = std::fs::read_to_string(&marker).unwrap_or_default();
        if !recorded.starts_with(&made_from) {
            note = "recreated: its configuration changed";
        } else if recorded != mark_now() {
            note = "recreated: its nodes were restarted";
        } else if is_healthy(workspace) {
            step.note("running");
            return Ok(());
        } else {
            note = "recreated: it was broken";
        }
        delete(workspace)?;
    }

    let loopback = family.loopback();
    for port in HOST_PORTS {
        TcpListener::bind((loopback, port)).with_context(|| {
            format!(
                "port {port} of {loopback} is in use, but the cluster needs it: stop the process \
                 that uses it (perhaps `cargo xtask dev`)"
            )
        })?;
    }

    std::fs::remove_file(&marker).ok();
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
    std::fs::write(&marker, mark_now())?;

    if let NodeImageSource::Own(image) = source {
        let mut older = images::all_tags(nodeimage::NAME);
        older.retain(|tag| *tag != image.tag);
        images::remove(&older);
    }
    step.note(note);
    Ok(())
}

/// Returns the start time of the control plane node. Tests stop and start workers, but never this
/// node.
fn control_plane_start_time() -> String {
    let started = docker().args(["inspect", "--format", "{{.State.StartedAt}}", CONTROL_PLANE]);
    started.output().unwrap_or_default()
}

/// Returns whether the API server responds and every node is ready.
fn is_healthy(workspace: &Workspace) -> bool {
    let answers =
        || kubectl(workspace).args(["get", "--raw", "/readyz"]).timeout(READY_TIMEOUT).succeeds();
    // The context may be missing from the user's kubeconfig even though the cluster is healthy.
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

/// Copies kubectl from the control plane node, which has the matching version.
fn copy_kubectl(workspace: &Workspace) -> Result<()> {
    let from = format!("{CONTROL_PLANE}:/usr/bin/kubectl");
    docker().args(["cp", "--follow-link", &from]).arg(workspace.tool("kubectl")).quiet()
}

/// Loads images, given as pairs of name and key, into the nodes. kind skips nodes that already have
/// the same image.
pub(crate) fn load_images(
    workspace: &Workspace,
    step: &Step,
    images: &[(String, String)],
) -> Result<()> {
    // Record the images first, so that the next run knows about them if this run is interrupted.
    loaded_images::record(workspace, images)?;
    kind(workspace)
        .args(["load", "docker-image", "--name", NAME])
        .args(images.iter().map(|(name, _)| name))
        .logged(step.log())
}

/// Returns whether our cluster exists, healthy or not.
pub(crate) fn exists(workspace: &Workspace) -> bool {
    let clusters = kind(workspace).args(["get", "clusters"]).output();
    clusters.is_ok_and(|clusters| clusters.lines().any(|name| name == NAME))
}

pub(crate) fn delete(workspace: &Workspace) -> Result<()> {
    kind(workspace).args(["delete", "cluster", "--name", NAME]).quiet()
}
