//! Finds out what keeps a node from running, and quotes the explanation from admission control, the
//! scheduler, the kubelet, a volume provisioner or DNS.

use flin_crds::{names, reason};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Event;
use k8s_openapi::jiff::Timestamp;
use kube::api::ListParams;
use kube::core::ObjectMeta;
use kube::{Api, Client};
use tracing::debug;

use super::admission::{try_claim, try_pod};
use super::{Observed, Observer, Pod, Result};
use crate::error_chain::error_chain;
use crate::pod_config;

/// How long a pod may wait before it is reported as stuck. Most pods wait a few seconds for their
/// volume.
const STUCK_AFTER_SECONDS: i64 = 15;

/// A problem that keeps a node from running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    /// The reason for the NodesBlocked condition.
    pub reason: &'static str,
    /// A summary of what is affected and what kind of problem it has.
    pub summary: String,
    /// The explanation from Kubernetes, if any.
    pub words: Option<String>,
}

impl Obstacle {
    /// Returns the message for the condition.
    pub fn message(&self) -> String {
        match &self.words {
            Some(words) => format!("{}: {words}", self.summary),
            None => self.summary.clone(),
        }
    }

    /// Returns whether the API server rejects pods.
    pub fn is_rejection(&self) -> bool {
        self.reason == reason::POD_REFUSED
    }
}

impl Observer<'_> {
    /// Finds the first obstacle, based on the rest of the `observed` state. Makes no requests for a
    /// healthy cluster.
    pub(super) async fn obstacle(&self, observed: &Observed) -> Result<Option<Obstacle>> {
        let Some(set) = &observed.statefulset else { return Ok(None) };
        if let Some(refused) = self.find_rejected_pod(set, observed).await? {
            return Ok(Some(refused));
        }

        let now = Timestamp::now().as_second();
        let is_old = |since: Option<Timestamp>| {
            since.is_some_and(|since| now - since.as_second() >= STUCK_AFTER_SECONDS)
        };
        if let Some(pod) = observed.pods.iter().find(|pod| is_old(pod.deletion_deadline)) {
            let summary = format!(
                "{} is not stopping: check its Kubernetes node and its finalizers",
                pod.name
            );
            return Ok(Some(Obstacle { reason: reason::POD_STUCK, summary, words: None }));
        }

        let mut late =
            observed.pods.iter().filter(|pod| !pod.terminating && is_old(pod.unready_since));
        let runs_unready = late.clone().any(|pod| pod.ip.is_some());
        match late.find(|pod| pod.is_pending || pod.problem().is_some()) {
            Some(pod) => Ok(self.stuck_pod(pod, observed).await),
            None if runs_unready && observed.ready() == 0 => Ok(self.unresolved_name().await),
            None => Ok(None),
        }
    }

    /// Dry-runs the creation of the first missing pod or, if none is missing, of the pod that a
    /// rollout would delete next.
    async fn find_rejected_pod(
        &self,
        set: &StatefulSet,
        observed: &Observed,
    ) -> Result<Option<Obstacle>> {
        let replicas = observed.statefulset_replicas().unwrap_or_default();
        let lacks = |pods: &[Pod], ordinal| pods.iter().all(|pod| pod.ordinal != ordinal);
        let refused =
            |summary, words| Obstacle { reason: reason::POD_REFUSED, summary, words: Some(words) };

        if let Some(ordinal) = (0..replicas).find(|ordinal| lacks(&observed.pods, *ordinal)) {
            let mut words = None;
            if observed.claims.iter().all(|claim| claim.ordinal != ordinal) {
                words = try_claim(self.client, set, ordinal).await?;
            }
            if words.is_none() {
                words = try_pod(self.client, set, ordinal, None).await?;
            }

            // The StatefulSet may have created the pod in the meantime, which could be what used up
            // the quota.
            if words.is_none() || !lacks(&self.pods(Some(set)).await?, ordinal) {
                return Ok(None);
            }
            let summary = format!("{} cannot be created", names::pod(&self.cluster.name, ordinal));
            return Ok(words.map(|words| refused(summary, words)));
        }

        let is_outdated = |pod: &&Pod| pod.revision.as_deref() != pod_config::revision(set);
        let staying = observed.pods.iter().filter(|pod| pod.ordinal < replicas && !pod.terminating);
        let Some(next) = staying.rev().find(is_outdated) else { return Ok(None) };
        let summary =
            format!("{} will not be restarted, because it could not be recreated", next.name);
        let words = try_pod(self.client, set, next.ordinal, Some(next)).await?;
        Ok(words.map(|words| refused(summary, words)))
    }

    /// Describes why a pod is stuck. Returns `None` for a pod that is merely slow, for example
    /// because it is pulling its image.
    async fn stuck_pod(&self, pod: &Pod, observed: &Observed) -> Option<Obstacle> {
        let mut words = None;
        let mut claims = observed.claims.iter().filter(|claim| claim.capacity_bytes.is_none());
        if let Some(claim) = claims.find(|claim| claim.ordinal == pod.ordinal) {
            words = last_warning(self.client, &claim.metadata).await;
        }
        words = words.or_else(|| pod.waiting_message.clone());
        if words.is_none() && pod.is_pending {
            let namespace = Some(self.cluster.namespace.clone());
            let uid = Some(pod.uid.clone());
            let object = ObjectMeta { namespace, uid, ..ObjectMeta::default() };
            words = last_warning(self.client, &object).await;
        }

        let problem = pod.problem().or(words.as_ref().map(|_| "Pending"))?;
        let summary = format!("{} fails to start: {problem}", pod.name);
        Some(Obstacle { reason: reason::POD_STUCK, summary, words })
    }

    async fn unresolved_name(&self) -> Option<Obstacle> {
        let name = format!("{}.", self.cluster.nodes_host());
        let error = self.nodes.resolve(&name).await.err()?;
        let summary = format!(
            "the nodes cannot find each other by the name `{name}`. Check DNS, and that the \
             operator's clusterDomain matches the Kubernetes cluster domain"
        );
        let words = Some(error.to_string());
        Some(Obstacle { reason: reason::NAME_NOT_RESOLVED, summary, words })
    }
}

/// Returns the newest warning event for an object. Returns `None` if the operator lacks permission
/// to list events.
pub(crate) async fn last_warning(client: &Client, object: &ObjectMeta) -> Option<String> {
    let selector = format!("type=Warning,involvedObject.uid={}", object.uid.as_ref()?);
    let api = Api::<Event>::namespaced(client.clone(), object.namespace.as_ref()?);
    let events = api.list(&ListParams::default().fields(&selector)).await;
    let events = events.inspect_err(|error| debug!(error = %error_chain(error), "no events"));
    events.ok()?.items.into_iter().max_by_key(|event| event.last_timestamp.clone())?.message
}
