//! The context shared by the reconcile passes for FlinBackups and FlinBackupSchedules.

use std::sync::Arc;

use flin_crds::{BackupStore, FlinCluster, Phase, names, reason};
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::core::object::HasStatus;

use super::pod::{FEATURE_LEVEL_MIN, PodBuilder};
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

    /// Returns the pod builder for a cluster, or the reason why the cluster cannot be backed up to
    /// `store`.
    pub(super) async fn find_cluster(
        &self,
        namespace: &str,
        name: &str,
        store: &BackupStore,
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
        let builder = builder.and_then(|pods| Ok(pods.check_store(store).map(|()| pods)?));
        Ok(builder.map_err(|message| NotReady::new(reason::CLUSTER_NOT_AVAILABLE, message)))
    }
}

fn check_cluster(cluster: &FlinCluster) -> Result<(), &'static str> {
    let status = cluster.status.as_ref();
    let level =
        status.and_then(|status| status.upgrade.as_ref()).map(|upgrade| upgrade.feature_level);

    match level {
        _ if cluster.metadata.deletion_timestamp.is_some() => Err("is being deleted"),
        _ if cluster.is_restoring() => Err("is being restored"),
        _ if cluster.is_standby() => Err("is a standby"),
        _ if status.and_then(|status| status.phase) == Some(Phase::Hibernated) => {
            Err("is hibernated")
        }
        None => Err("is not formed yet, or its nodes are older than 0.2.0"),
        Some(..FEATURE_LEVEL_MIN) => Err("needs a finalized upgrade to 0.2.0 or later"),
        Some(_) => Ok(()),
    }
}
