//! The context shared by the reconcile passes for FlinBackups and FlinBackupSchedules.

use std::sync::Arc;

use flin_crds::{FlinCluster, Phase, names, reason};
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::core::object::HasStatus;

use super::pod::PodBuilder;
use crate::apply::Applier;
use crate::not_ready::NotReady;
use crate::observe::read;
use crate::reconcile::{self, Failures, Result, publish, replace_status};
use crate::requests::Namespaced;
use crate::status::ClusterEvent;

/// The state shared by all reconcile passes for one kind of resource.
pub struct Context {
    pub(super) operator: Arc<reconcile::Context>,
    pub(super) failures: Failures,
}

impl Context {
    /// Creates the context for a newly started controller.
    pub fn new(operator: &Arc<reconcile::Context>) -> Arc<Self> {
        Arc::new(Self { operator: Arc::clone(operator), failures: Failures::default() })
    }

    pub(super) fn applier(&self) -> Applier<'_> {
        self.operator.applier()
    }

    pub(super) async fn write_status<K>(&self, object: &K, status: K::Status) -> Result<()>
    where
        K: Namespaced + HasStatus,
    {
        let operator = &self.operator;
        replace_status(&operator.client, &operator.metrics, object, status).await.map(drop)
    }

    pub(super) async fn warn(&self, object: &impl Namespaced, reason: &str, message: &str) {
        publish(&self.operator, object, ClusterEvent::warning(reason, message)).await;
    }

    /// Returns the pod builder for a cluster, or the reason why the cluster cannot be backed up.
    pub(super) async fn find_cluster(
        &self,
        namespace: &str,
        name: &str,
    ) -> Result<Result<PodBuilder, NotReady>> {
        let at = (&self.operator.client, namespace);
        let cluster = read::<FlinCluster>(at, name.to_owned()).await?;
        if cluster.as_ref().and_then(FlinCluster::passive_reason) == Some(reason::STANDBY) {
            let message =
                format!("FlinCluster {name} is a standby: backups start once it is promoted");
            return Ok(Err(NotReady::new(reason::STANDBY, message)));
        }

        let nodes = read::<StatefulSet>(at, names::statefulset(name)).await?;
        let builder = cluster.ok_or("does not exist in this namespace").and_then(|cluster| {
            check_cluster(&cluster)?;
            nodes.and_then(|nodes| PodBuilder::new(&cluster, &nodes)).ok_or("has no nodes")
        });
        let builder = builder.map_err(|problem| format!("FlinCluster {name} {problem}"));
        Ok(builder.map_err(|message| NotReady::new(reason::CLUSTER_NOT_AVAILABLE, message)))
    }
}

fn check_cluster(cluster: &FlinCluster) -> Result<(), &'static str> {
    let status = cluster.status.as_ref();
    if cluster.metadata.deletion_timestamp.is_some() {
        Err("is being deleted")
    } else if cluster.is_restoring() {
        Err("is being restored")
    } else if cluster.is_standby() {
        Err("is a standby")
    } else if status.and_then(|status| status.phase) == Some(Phase::Hibernated) {
        Err("is hibernated")
    } else if status.is_none_or(|status| status.upgrade.is_none()) {
        Err("is not formed yet")
    } else {
        Ok(())
    }
}
