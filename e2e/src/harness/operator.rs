//! Finds and kills the active operator pod.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use kube::api::ListParams;
use serde_json::Value;

use super::condition::{Poll, await_condition};
use super::kubernetes::Kubernetes;
use super::namespace::TestNamespace;
use super::{OPERATOR, OPERATOR_NAMESPACE};

/// How long the operator may take to resume after being killed. Its old lease must expire first.
pub(crate) const OPERATOR_TIMEOUT: Duration = Duration::from_secs(90);
/// The number of seconds without a renewal after which a lease has no active holder.
const LEASE_SECONDS: i64 = 15;

/// Returns the spec of the operator's lease, which contains its holder and last renewal time.
///
/// # Errors
/// Fails if the lease has no holder.
pub(super) async fn lease(kubernetes: &Kubernetes) -> Result<Value> {
    let path = format!("/apis/coordination.k8s.io/v1/namespaces/{OPERATOR_NAMESPACE}/leases");
    let mut lease = kubernetes.get(&format!("{path}/{OPERATOR}"), "application/json").await?;
    let lease = lease["spec"].take();
    let holder = lease["holderIdentity"].as_str().unwrap_or_default();
    ensure!(!holder.is_empty(), "no operator holds the lease: {lease}");
    Ok(lease)
}

/// Returns the pod of the active operator, which is the running pod that holds a recently renewed
/// lease.
///
/// # Errors
/// Fails if the API server does not respond.
pub(super) async fn active_pod(kubernetes: &Kubernetes) -> Result<Option<Pod>> {
    let Ok(lease) = lease(kubernetes).await else { return Ok(None) };
    let renewed = lease["renewTime"].as_str().and_then(|time| time.parse::<Timestamp>().ok());
    let age = renewed.map(|renewed| Timestamp::now().as_second() - renewed.as_second());
    if age.is_none_or(|age| age > LEASE_SECONDS) {
        return Ok(None);
    }

    let holder = lease["holderIdentity"].as_str().unwrap_or_default();
    let pods = kubernetes.api::<Pod>(OPERATOR_NAMESPACE).list(&ListParams::default()).await?;
    let mut running = pods.items.into_iter().filter(is_running);
    Ok(running.find(|pod| pod.metadata.name.as_deref() == Some(holder)))
}

impl TestNamespace {
    /// Kills the running operator. If the operator was killed earlier, this first waits for its
    /// replacement to start.
    ///
    /// # Errors
    /// Fails if no operator starts.
    pub(crate) async fn kill_operator(&self) -> Result<()> {
        let api = self.kubernetes.api::<Pod>(OPERATOR_NAMESPACE);
        let pods = await_condition("an operator runs", OPERATOR_TIMEOUT, async || {
            let pods = api.list(&ListParams::default()).await?.items;
            let count = pods.len();
            Ok(if pods.iter().any(is_running) {
                Poll::Ready(pods)
            } else {
                Poll::Pending(format!("{count} pods"))
            })
        });
        self.force_delete(&pods.await?).await.context("kill the operator")
    }
}

/// Returns whether all containers of a pod are running, with none waiting for a restart.
fn is_running(pod: &Pod) -> bool {
    let status = pod.status.as_ref();
    let containers = status.and_then(|status| status.container_statuses.as_deref());
    let is_up = |container: &ContainerStatus| {
        container.state.as_ref().is_some_and(|state| state.running.is_some())
    };
    pod.metadata.deletion_timestamp.is_none()
        && status.and_then(|status| status.phase.as_deref()) == Some("Running")
        && containers.is_some_and(|containers| containers.iter().all(is_up))
}
