//! Writes the annotations that are not part of the desired objects.

use std::collections::BTreeMap;

use flin_crds::{Bootstrap, BootstrapPhase, FlinCluster, names};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::core::ObjectMeta;
use serde_json::json;

use super::Pass;
use crate::apply::Result;
use crate::observe::Obstacle;
use crate::plan::DesiredState;

impl Pass<'_> {
    /// Annotates a FlinCluster with its id and namespace once it is formed. Backup tools restore a
    /// resource's annotations but not its status.
    pub(super) async fn record_identity(&self, bootstrap: &Bootstrap) -> Result<()> {
        let identity = BTreeMap::from([
            (names::ANNOTATION_CLUSTER_ID, bootstrap.cluster_id.clone()),
            (names::ANNOTATION_NAMESPACE, self.object.namespace().unwrap_or_default()),
        ]);
        let annotations = self.object.annotations();
        let is_recorded = identity.iter().all(|(key, value)| annotations.get(*key) == Some(value));
        if bootstrap.phase == BootstrapPhase::Forming || is_recorded {
            return Ok(());
        }

        let patch = json!({"metadata": {"annotations": identity}});
        self.applier().patch_observed::<FlinCluster>(&self.object.metadata, patch).await
    }

    /// Annotates pods with the values that they should advertise. This makes the kubelet update
    /// their file immediately rather than up to a minute later.
    pub(super) async fn notify_pods(&self, state: &DesiredState) -> Result<()> {
        for pod in self.observed.pods.iter().filter(|pod| !pod.terminating) {
            let desired =
                state.advertisements.nodes.get(&pod.name).map(|entry| json!(entry).to_string());
            if desired != pod.advertised {
                let target = ObjectMeta {
                    name: Some(pod.name.clone()),
                    namespace: Some(self.cluster.namespace.clone()),
                    uid: Some(pod.uid.clone()),
                    ..ObjectMeta::default()
                };
                let patch =
                    json!({"metadata": {"annotations": {names::ANNOTATION_ADVERTISE: desired}}});
                self.applier().patch_observed::<Pod>(&target, patch).await?;
            }
        }
        Ok(())
    }

    /// Annotates the StatefulSet once Kubernetes accepts its pods again. This makes its controller
    /// retry immediately rather than after a backoff of up to 15 minutes.
    pub(super) async fn wake_statefulset(&self) -> Result<()> {
        let is_refused = self.observed.obstacle.as_ref().is_some_and(Obstacle::is_rejection);
        let is_accepted_again = self.cluster.recorded.was_pod_refused && !is_refused;
        let set = self.observed.statefulset.as_ref().filter(|_| is_accepted_again);
        let Some(set) = set else { return Ok(()) };

        let now = Timestamp::now().to_string();
        let patch = json!({"metadata": {"annotations": {"flin.io/retried-at": now}}});
        self.applier().patch_observed::<StatefulSet>(&set.metadata, patch).await
    }
}
