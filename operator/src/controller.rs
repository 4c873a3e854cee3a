//! The controller of FlinClusters: which changes trigger a reconcile pass.
//!
//! Objects that the operator created are watched by their metadata alone, because each pass reads
//! them from the API server. Secrets are not watched: that would need the right to list them.

use std::sync::Arc;

use flin_crds::{FlinCluster, names};
use futures::StreamExt;
use futures::stream::BoxStream;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Service, ServiceAccount};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::core::{NamespaceResourceScope, PartialObjectMeta};
use kube::runtime::controller::{self, Config, Controller};
use kube::runtime::reflector::{self, ObjectRef, Store};
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Api, Client, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use tracing::{debug, warn};

use crate::concurrency;
use crate::error_chain::error_chain;
use crate::reconcile::{self, Context, error_policy, reconcile};

/// How many objects are read per page when a watch starts.
const PAGE_SIZE: u32 = 100;
/// Changes within this time trigger one pass.
const DEBOUNCE: std::time::Duration = std::time::Duration::from_millis(100);

/// Options of every controller.
#[derive(Clone, Debug)]
pub struct ControllerOptions {
    /// The namespace to watch; all if `None`.
    pub namespace: Option<String>,
    /// The class of the resources to manage; those without a class if `None`.
    pub class: Option<String>,
    /// How many objects of a kind are reconciled at the same time.
    pub concurrency: u16,
}

impl ControllerOptions {
    /// Watches the resources of a kind that this operator manages. The stream updates the store.
    pub(crate) fn watch<K>(
        &self,
        client: &Client,
    ) -> (Store<K>, BoxStream<'static, Result<K, watcher::Error>>)
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
        K: Clone + std::fmt::Debug + DeserializeOwned + Send + Sync + 'static,
    {
        let config = watcher_config().labels(&match &self.class {
            Some(class) => format!("{}={class}", names::LABEL_OPERATOR_CLASS),
            None => format!("!{}", names::LABEL_OPERATOR_CLASS),
        });
        let (store, writer) = reflector::store();
        let resources = watcher(api::<K>(client, self.namespace.as_deref()), config)
            .default_backoff()
            .modify(|resource| resource.managed_fields_mut().clear())
            .reflect(writer)
            .applied_objects();
        (store, resources.boxed())
    }
}

/// The configuration of every controller. [`concurrency::limit`] limits its passes.
pub(crate) fn controller_config() -> Config {
    Config::default().debounce(DEBOUNCE)
}

/// Runs the controller until the future is dropped.
pub async fn run(context: Arc<Context>, options: ControllerOptions) {
    let client = context.client.clone();
    let namespace = options.namespace.as_deref();
    let (reader, clusters) = options.watch::<FlinCluster>(&client);
    context.metrics.report_clusters(options.namespace.clone(), reader.clone());
    let reconcile = concurrency::limit(options.concurrency, reader.clone(), reconcile);
    let controller = Controller::for_stream(clusters, reader)
        .with_config(controller_config())
        .owns_stream(watch_managed::<StatefulSet>(&client, namespace))
        .owns_stream(watch_managed::<Service>(&client, namespace))
        .owns_stream(watch_managed::<ConfigMap>(&client, namespace))
        .owns_stream(watch_managed::<ServiceAccount>(&client, namespace))
        .owns_stream(watch_managed::<PodDisruptionBudget>(&client, namespace))
        .watches_stream(watch_managed::<Pod>(&client, namespace), |pod| {
            let cluster = pod.labels().get(names::LABEL_CLUSTER)?;
            Some(ObjectRef::new(cluster).within(&pod.namespace()?))
        });
    controller
        .run(reconcile, error_policy, Arc::clone(&context))
        .for_each(|result| {
            if let Some((namespace, name)) = result.err().and_then(deleted_object) {
                context.normalization.forget(&namespace, &name);
                context.failures.forget(&(namespace, name));
            }
            std::future::ready(())
        })
        .await;
}

/// Watches the metadata of objects that the operator created, also their deletion.
pub(crate) fn watch_managed<K>(
    client: &Client,
    namespace: Option<&str>,
) -> impl futures::Stream<Item = Result<PartialObjectMeta<K>, watcher::Error>> + Send + 'static
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + std::fmt::Debug
        + DeserializeOwned
        + Send
        + 'static,
{
    let labels = format!("{}={}", names::LABEL_MANAGED_BY, names::OPERATOR);
    watcher(api::<PartialObjectMeta<K>>(client, namespace), watcher_config().labels(&labels))
        .default_backoff()
        .touched_objects()
}

pub(crate) fn watcher_config() -> watcher::Config {
    watcher::Config::default().page_size(PAGE_SIZE)
}

pub(crate) fn api<K>(client: &Client, namespace: Option<&str>) -> Api<K>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
{
    match namespace {
        Some(namespace) => Api::namespaced(client.clone(), namespace),
        None => Api::all(client.clone()),
    }
}

/// Logs an error of the controller. Returns namespace and name of the object if it was deleted, so
/// that the caller can drop what it remembers of it.
pub(crate) fn deleted_object(
    error: controller::Error<reconcile::Error, watcher::Error>,
) -> Option<(String, String)> {
    match error {
        controller::Error::ObjectNotFound(object) => {
            debug!(name = %object.name, "object was deleted");
            return Some((object.namespace.unwrap_or_default(), object.name));
        }
        // Logged by the error policy.
        controller::Error::ReconcilerFailed(..) => {}
        other => warn!(error = %error_chain(&other), "watch failed"),
    }
    None
}
