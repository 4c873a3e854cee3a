//! The host and the software versions that benchmark results depend on.

use anyhow::Result;
use flin_bench::report::Host;
use k8s_openapi::api::core::v1::Node;
use kube::Api;
use kube::api::ListParams;
use serde::{Deserialize, Serialize};

use crate::harness::Kubernetes;

/// The environment of a benchmark in the kind cluster.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Environment {
    #[serde(flatten)]
    pub(crate) host: Host,
    pub(crate) kubernetes: String,
    /// The number of Kubernetes nodes. All of them are containers on this host.
    pub(crate) machines: usize,
    pub(crate) flin: String,
    /// The peer's image, if a peer was measured.
    #[serde(alias = "etcd")]
    pub(crate) peer: Option<String>,
}

/// Reads the environment from the host and the Kubernetes API.
///
/// # Errors
/// Fails if either cannot be read.
pub(super) async fn read(kubernetes: &Kubernetes, peer: Option<String>) -> Result<Environment> {
    let machines: Api<Node> = Api::all(kubernetes.client.clone());
    let machines = machines.list(&ListParams::default()).await?.items.len();
    let version = kubernetes.client.apiserver_version().await?;
    Ok(Environment {
        host: Host::read()?,
        kubernetes: version.git_version,
        machines,
        flin: env!("CARGO_PKG_VERSION").to_owned(),
        peer,
    })
}

impl Environment {
    /// Returns the sentence that says when, where and with which versions the benchmark ran.
    pub(super) fn describe(&self) -> String {
        let Environment { host, kubernetes, machines, flin, peer } = self;
        let peer = peer.as_ref().map(|image| format!(", {}", image.replace(':', " ")));
        let peer = peer.unwrap_or_default();
        host.describe(&format!(
            "Flin {flin}{peer}, Kubernetes {kubernetes} on {machines} kind nodes"
        ))
    }
}
