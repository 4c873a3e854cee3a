//! Reconciles a queue or topic: fetches it from its cluster, changes it to match the spec and
//! writes its counts to the status.

use std::sync::Arc;
use std::time::Duration;

use flin_crds::{FlinCluster, RetainPolicy, reason};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::runtime::controller::Action;
use tracing::info;

use super::context::{Context, SyncError};
use super::reference::{creation_order_key, with_same_key};
use super::{Collection, CollectionRef, Plan, finalizer};
use crate::not_ready::NotReady;
use crate::observe::{ClusterAccess, read_cluster};
use crate::reconcile::{Result, replace_status, run_with_deadline};
use crate::requests::{kind_of, namespace_of};
use crate::status::ConditionStatus;

/// The delay before the next pass over a ready resource. That pass refreshes the counts and reverts
/// manual changes.
const REQUEUE_READY: Duration = Duration::from_secs(30);
/// The delay before the next attempt if the spec has not been applied.
const REQUEUE_NOT_READY: Duration = Duration::from_secs(5);

/// Reconciles a resource within a deadline and returns when to reconcile it next.
///
/// # Errors
/// Returns an [`Error`](crate::reconcile::Error), for which the error policy schedules the next
/// attempt.
pub async fn reconcile<K: Collection>(
    resource: Arc<K>,
    context: Arc<Context<K>>,
) -> Result<Action> {
    let pass = pass(&*resource, &context);
    run_with_deadline(&*resource, &context.metrics, &context.failures, pass).await
}

async fn pass<K: Collection>(resource: &K, context: &Context<K>) -> Result<Action> {
    if resource.meta().deletion_timestamp.is_some() {
        return finalize(resource, context).await;
    }
    let deletes_data = resource.reference().deletion_policy == RetainPolicy::Delete;
    let resource = finalizer::set_finalizer(&context.client, resource, deletes_data).await?;
    let resource = record_intent(resource, context).await?;
    write_status(&resource, sync(&resource, context).await, context).await
}

/// Stores [`Collection::record_intent`] if that changes the status, and returns the resource.
async fn record_intent<K: Collection>(resource: K, context: &Context<K>) -> Result<K> {
    let before = resource.status().cloned().unwrap_or_default();
    let mut status = before.clone();
    resource.record_intent(&mut status);
    if status == before {
        return Ok(resource);
    }
    replace_status(&context.client, &context.metrics, &resource, status).await
}

/// Handles a resource that is being deleted by deleting its data, if the policy asks for that, and
/// then removing the finalizer.
async fn finalize<K: Collection>(resource: &K, context: &Context<K>) -> Result<Action> {
    if !finalizer::has_finalizer(resource.meta()) {
        return Ok(Action::await_change());
    }
    if let Err(error) = delete_collection(resource, context).await {
        return write_status(resource, Err(error), context).await;
    }
    finalizer::set_finalizer(&context.client, resource, false).await?;
    Ok(Action::await_change())
}

/// Deletes the collection of a resource that is being deleted, provided that the deletion policy
/// asks for it and the collection definitely belongs to the resource. Once this succeeds, the
/// finalizer can be removed.
async fn delete_collection<K: Collection>(
    resource: &K,
    context: &Context<K>,
) -> Result<(), SyncError> {
    let reference = resource.reference();
    let mut status = resource.status().cloned().unwrap_or_default();
    let created_in = K::common_status(&mut status).cluster_id.take();
    let is_shared = !with_same_key(resource, &context.all.state()).is_empty();
    if reference.deletion_policy == RetainPolicy::Retain || created_in.is_none() || is_shared {
        return Ok(());
    }

    let cluster = read_cluster(&context.client, namespace_of(resource), reference.cluster).await?;
    if cluster.as_ref().is_some_and(FlinCluster::is_standby) {
        // The cluster now holds its source's data, which this resource did not create.
        return Ok(());
    }

    let cluster = ClusterAccess::of(&context.client, cluster.as_ref()).await?;
    if cluster.cluster_id() != created_in.as_deref() {
        // The original cluster was deleted, and a different cluster may have taken its name.
        return Ok(());
    }
    let ClusterAccess::Available(endpoint) = cluster else {
        return Err(NotReady::cluster_not_available(&reference).while_deleting().into());
    };

    // Leave the key alone if it holds something that this resource could not have managed.
    let observed = match context.get(&reference, &endpoint).await {
        Err(not_ready) if not_ready.reason == reason::KEY_IN_USE => None,
        observed => observed.map_err(NotReady::while_deleting)?,
    };
    if observed.is_some_and(|observed| resource.plan(Some(observed)).is_ok()) {
        let deleted = context.collections.delete(&endpoint, reference.key).await;
        deleted.map_err(|error| NotReady::from_call(&reference, &error).while_deleting())?;
        let CollectionRef { cluster, key, .. } = reference;
        info!(cluster, key, "deleted the collection along with its resource");
    }
    Ok(())
}

/// Changes the collection to match the spec, if it differs.
async fn sync<K: Collection>(
    resource: &K,
    context: &Context<K>,
) -> Result<SyncOutcome<K>, SyncError> {
    let reference = resource.reference();
    let others = with_same_key(resource, &context.all.state());
    if let Some(oldest) = others
        .first()
        .filter(|oldest| creation_order_key(&***oldest) < creation_order_key(resource))
    {
        return Err(NotReady::claimed_twice(&reference, kind_of::<K>(), &oldest.name_any()).into());
    }

    let cluster = read_cluster(&context.client, namespace_of(resource), reference.cluster).await?;
    if let Some(reason) = cluster.as_ref().and_then(FlinCluster::passive_reason) {
        return Ok(SyncOutcome::Deferred { reason });
    }

    let endpoint = match ClusterAccess::of(&context.client, cluster.as_ref()).await? {
        ClusterAccess::Available(endpoint) => endpoint,
        ClusterAccess::Unavailable { .. } => {
            return Err(NotReady::cluster_not_available(&reference).into());
        }
        ClusterAccess::NotFound => {
            return Err(NotReady::cluster_not_found(reference.cluster).into());
        }
    };

    let observed = context.get(&reference, &endpoint).await?;
    let observed = match resource.plan(observed)? {
        Plan::Keep(observed) => observed,
        Plan::Change(change) => {
            let observed = context.collections.change(&endpoint, reference.key, &change).await;
            let observed = observed.map_err(|error| NotReady::from_change(&reference, &error))?;
            let CollectionRef { cluster, key, .. } = reference;
            info!(kind = kind_of::<K>(), key, cluster, ?change, "changed the collection");
            observed
        }
    };
    Ok(SyncOutcome::Applied { cluster_id: endpoint.cluster_id, observed })
}

/// Writes the status if it has changed. After a failure, the previous counts are kept. The same
/// result always produces the same status, so nothing is written while nothing changes.
async fn write_status<K: Collection>(
    resource: &K,
    result: Result<SyncOutcome<K>, SyncError>,
    context: &Context<K>,
) -> Result<Action> {
    let mut status = resource.status().cloned().unwrap_or_default();
    let is_applied = matches!(result, Ok(SyncOutcome::Applied { .. }));
    let delay = if is_applied { REQUEUE_READY } else { REQUEUE_NOT_READY };
    let state = match result {
        Ok(SyncOutcome::Applied { cluster_id, observed }) => {
            K::set_observed(&mut status, &observed);
            K::common_status(&mut status).cluster_id = Some(cluster_id);
            ConditionStatus::True.because(reason::SETTLED, "it matches its spec")
        }
        Ok(SyncOutcome::Deferred { reason }) => {
            let role = if reason == reason::STANDBY { "a standby" } else { "demoted" };
            let cluster = resource.reference().cluster;
            let message = format!(
                "FlinCluster {cluster} is {role}: the spec is applied once it serves clients"
            );
            ConditionStatus::True.because(reason, message)
        }
        Err(SyncError::NotReady(not_ready)) => not_ready.into(),
        Err(SyncError::Failed(error)) => return Err(error),
    };

    let common = K::common_status(&mut status);
    let generation = resource.meta().generation;
    common.conditions = state.as_ready(&common.conditions, generation, Timestamp::now());
    common.observed_generation = generation;

    if resource.status() != Some(&status) {
        replace_status(&context.client, &context.metrics, resource, status).await?;
    }
    Ok(Action::requeue(delay))
}

/// The result of a successful pass.
enum SyncOutcome<K: Collection> {
    /// The collection matches its spec.
    Applied {
        /// The id of the collection's cluster.
        cluster_id: String,
        observed: K::Observed,
    },
    /// The cluster rejects clients because its own spec says so, which leaves nothing to do.
    Deferred { reason: &'static str },
}
