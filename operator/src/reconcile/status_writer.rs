//! Writes the status and publishes events. Each write is a compare-and-set on the resource version
//! that the pass started with, so a pass with a stale object changes nothing.

use flin_crds::{Bootstrap, FlinCluster, FlinClusterStatus};
use k8s_openapi::api::core::v1::ObjectReference;
use kube::core::object::HasStatus;
use kube::runtime::events::{Event, EventType};
use kube::{Client, Resource, ResourceExt};
use tracing::warn;

use super::{Context, Error, Result};
use crate::error_chain::error_chain;
use crate::metrics::Metrics;
use crate::requests::{Namespaced, kind_of, namespaced_api, post_params};
use crate::status::{self, ClusterEvent};

/// Records the bootstrap, and returns the updated cluster.
pub(super) async fn record_bootstrap(
    context: &Context,
    cluster: &FlinCluster,
    bootstrap: Bootstrap,
) -> Result<FlinCluster> {
    let mut status = cluster.status.clone().unwrap_or_default();
    status.bootstrap = Some(bootstrap);
    replace(context, cluster, status).await
}

/// Writes the status if it has changed.
pub(super) async fn update(
    context: &Context,
    cluster: &FlinCluster,
    status: FlinClusterStatus,
) -> Result<()> {
    if cluster.status.as_ref() != Some(&status) {
        replace(context, cluster, status).await?;
    }
    Ok(())
}

async fn replace(
    context: &Context,
    cluster: &FlinCluster,
    status: FlinClusterStatus,
) -> Result<FlinCluster> {
    let events = status::events(cluster.status.as_ref(), &status);
    let stored = replace_status(&context.client, &context.metrics, cluster, status).await?;
    for event in events {
        publish(context, cluster, event).await;
    }
    Ok(stored)
}

/// Writes the status of `object`, and returns the stored object.
///
/// # Errors
/// Returns [`Error::Conflict`] if the object has changed since it was read.
pub(crate) async fn replace_status<K: Namespaced + HasStatus>(
    client: &Client,
    metrics: &Metrics,
    object: &K,
    status: K::Status,
) -> Result<K> {
    let mut object = object.clone();
    *object.status_mut() = Some(status);
    object.meta_mut().managed_fields = None;
    let api = namespaced_api::<K>(client, object.meta());
    let written = api.replace_status(&object.name_any(), &post_params(), &object).await;
    let stored = written.map_err(|error| write_error(error, Error::Status))?;
    metrics.count_write(kind_of::<K>());
    Ok(stored)
}

/// Converts the error from a compare-and-set write.
pub(crate) fn write_error(error: kube::Error, other: fn(Box<kube::Error>) -> Error) -> Error {
    match error {
        kube::Error::Api(status) if status.is_conflict() => Error::Conflict,
        // The object was deleted, or recreated with the same name.
        kube::Error::Api(status) if status.is_not_found() => Error::Conflict,
        error => other(Box::new(error)),
    }
}

/// Publishes an event. A failure is only logged, because events are purely informational.
pub(crate) async fn publish(
    context: &Context,
    object: &impl Resource<DynamicType = ()>,
    event: ClusterEvent,
) {
    // Include the pod, or events about different nodes would be merged as repeats of a single
    // event.
    let node = event.node.map(|name| ObjectReference {
        api_version: Some("v1".to_owned()),
        kind: Some("Pod".to_owned()),
        name: Some(name),
        namespace: object.namespace(),
        ..ObjectReference::default()
    });
    let published = Event {
        type_: if event.is_warning { EventType::Warning } else { EventType::Normal },
        reason: event.reason,
        note: Some(event.note),
        action: event.action,
        secondary: node,
    };

    match context.recorder.publish(&published, &object.object_ref(&())).await {
        Ok(()) => context.metrics.count_write("Event"),
        Err(error) => warn!(error = %error_chain(&error), "cannot publish an event"),
    }
}
