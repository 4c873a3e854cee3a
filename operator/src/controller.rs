//! The code shared by all controllers, and the FlinCluster controller, which determines the changes
//! that trigger a reconcile pass.
//!
//! Only the metadata of a cluster's objects is watched. A change invalidates the
//! [cache](crate::cache), and the next pass reads the full objects. Secrets are not watched,
//! because that would require permission to list them.

use std::future::ready;
use std::sync::Arc;

use flin_crds::{FlinCluster, names};
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Service, ServiceAccount};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::core::{NamespaceResourceScope, PartialObjectMeta};
use kube::runtime::controller::{self, Action, Config, Controller};
use kube::runtime::reflector::{self, ObjectRef, Store};
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Api, Client, Resource, ResourceExt};
use tracing::{debug, warn};

use crate::concurrency;
use crate::error_chain::error_chain;
use crate::nodes::RemoteNodes;
use crate::reconcile::{self, Context, Failures, reconcile_watched, requeue_after_error};
use crate::requests::Namespaced;
use crate::user::keep_deleting_orphans;

/// The number of objects to list per page when a watch starts.
const PAGE_SIZE: u32 = 100;
/// The window within which multiple changes trigger only one pass.
const DEBOUNCE: std::time::Duration = std::time::Duration::from_millis(100);

/// The options shared by all controllers.
#[derive(Clone, Debug)]
pub struct ControllerOptions {
    /// The namespace to watch, or `None` to watch all namespaces.
    pub namespace: Option<String>,
    /// The operator class of the resources to manage, or `None` to manage resources that have no
    /// class.
    pub class: Option<String>,
    /// The maximum number of objects of one kind that are reconciled concurrently.
    pub concurrency: u16,
}

impl ControllerOptions {
    /// Watches the resources of kind `K` that this operator manages. Polling the returned stream
    /// keeps the returned store up to date.
    pub(crate) fn watch<K: Namespaced + Send + Sync + 'static>(
        &self,
        client: &Client,
    ) -> (Store<K>, BoxStream<'static, Result<K, watcher::Error>>) {
        let (store, events) = self.watch_events(client);
        (store, events.applied_objects().boxed())
    }

    /// Works like [`ControllerOptions::watch`], but returns all events, including deletions.
    pub(crate) fn watch_events<K: Namespaced + Send + Sync + 'static>(
        &self,
        client: &Client,
    ) -> (Store<K>, BoxStream<'static, Result<watcher::Event<K>, watcher::Error>>) {
        let config = watcher_config().labels(&match &self.class {
            Some(class) => format!("{}={class}", names::LABEL_OPERATOR_CLASS),
            None => format!("!{}", names::LABEL_OPERATOR_CLASS),
        });
        let (store, writer) = reflector::store();
        let events = watcher(api::<K>(client, self.namespace.as_deref()), config)
            .default_backoff()
            .modify(|resource| resource.managed_fields_mut().clear())
            .reflect(writer);
        (store, events.boxed())
    }

    /// Runs a controller's passes and retries failed passes with backoff. Yields the namespace and
    /// name of each deleted object, so that the caller can drop its state for that object.
    pub(crate) fn run_passes<K, C, F>(
        &self,
        controller: Controller<K>,
        reconcile: impl Fn(Arc<K>, Arc<C>) -> F + Copy + Send + 'static,
        context: Arc<C>,
        failures: Failures,
    ) -> impl Stream<Item = (String, String)>
    where
        K: Namespaced + Send + Sync + 'static,
        C: Send + Sync + 'static,
        F: Future<Output = Result<Action, reconcile::Error>> + Send,
    {
        let reconcile = concurrency::limit(self.concurrency, controller.store(), reconcile);
        let counted = failures.clone();
        controller
            .with_config(Config::default().debounce(DEBOUNCE))
            .run(
                reconcile,
                move |object, error, _| requeue_after_error(&*object, error, &counted),
                context,
            )
            .filter_map(|result| ready(result.err().and_then(deleted_object)))
            .inspect(move |deleted| failures.forget(deleted))
    }
}

/// Runs the FlinCluster controller until the future is dropped. The clusters that the controller
/// watches are also checked for users that have no FlinUser.
pub async fn run(context: Arc<Context>, options: ControllerOptions) {
    let (store, clusters) = options.watch::<FlinCluster>(&context.client);
    context.metrics.report_clusters(options.namespace.clone(), store.clone());
    let orphans =
        keep_deleting_orphans(&context.client, &RemoteNodes, store.clone(), options.concurrency);

    let controller = Controller::for_stream(clusters, store)
        .owns_stream(watch_cached::<StatefulSet>(&context, &options))
        .owns_stream(watch_cached::<Service>(&context, &options))
        .owns_stream(watch_cached::<ConfigMap>(&context, &options))
        .owns_stream(watch_cached::<ServiceAccount>(&context, &options))
        .owns_stream(watch_cached::<PodDisruptionBudget>(&context, &options))
        .watches_stream(watch_cached::<Pod>(&context, &options), owning_cluster_ref)
        .watches_stream(
            watch_cached::<PersistentVolumeClaim>(&context, &options),
            owning_cluster_ref,
        );

    let passes = options
        .run_passes(controller, reconcile_watched, Arc::clone(&context), context.failures.clone())
        .for_each(|(namespace, name)| {
            context.normalization.forget(&namespace, &name);
            context.cache.forget(&namespace, &name);
            ready(())
        });

    tokio::select! {
        () = passes => {}
        never = orphans => match never {},
    }
}

/// Watches the metadata of objects that have a cluster label. Each event invalidates the cache
/// before it triggers a pass.
fn watch_cached<K: Namespaced + Send + 'static>(
    context: &Context,
    options: &ControllerOptions,
) -> BoxStream<'static, Result<PartialObjectMeta<K>, watcher::Error>> {
    let cache = context.cache.clone();
    let api = api(&context.client, options.namespace.as_deref());
    watcher(api, watcher_config().labels(names::LABEL_CLUSTER))
        .default_backoff()
        .inspect(move |event| cache.invalidate(event))
        .touched_objects()
        .boxed()
}

fn owning_cluster_ref(object: impl ResourceExt) -> Option<ObjectRef<FlinCluster>> {
    Some(ObjectRef::new(object.labels().get(names::LABEL_CLUSTER)?).within(&object.namespace()?))
}

/// Watches the metadata of objects that the operator created, including their deletion.
pub(crate) fn watch_managed<K: Namespaced + Send + 'static>(
    client: &Client,
    namespace: Option<&str>,
) -> BoxStream<'static, Result<PartialObjectMeta<K>, watcher::Error>> {
    let labels = format!("{}={}", names::LABEL_MANAGED_BY, names::OPERATOR);
    let events = watcher(api(client, namespace), watcher_config().labels(&labels));
    events.default_backoff().touched_objects().boxed()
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

/// Logs a controller error. If the error means that the object was deleted, returns the object's
/// namespace and name.
fn deleted_object(
    error: controller::Error<reconcile::Error, watcher::Error>,
) -> Option<(String, String)> {
    match error {
        controller::Error::ObjectNotFound(object) => {
            debug!(name = %object.name, "object was deleted");
            return Some((object.namespace.unwrap_or_default(), object.name));
        }
        // The error policy has already logged this error.
        controller::Error::ReconcilerFailed(..) => {}
        other => warn!(error = %error_chain(&other), "watch failed"),
    }
    None
}
