//! Caches the API server's responses from the last pass over each cluster, until a watch reports a
//! change or the operator writes.
//!
//! Only objects that the controller watches are cached, so Secrets never are. Responses are stored
//! as JSON, which is far smaller than parsed objects. Only dry runs read from the cache, so no
//! write is ever based on a stale object (see docs/internals/operator-design.md).

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use flin_crds::names;
use http::{Method, Request, Response, Uri};
use kube::client::Body;
use kube::runtime::watcher;
use kube::{Client, ResourceExt};
use serde_json::Value;

/// The kinds that [`crate::controller::run`] watches.
const WATCHED: [&str; 7] = [
    "StatefulSet",
    "Service",
    "ConfigMap",
    "ServiceAccount",
    "PodDisruptionBudget",
    "Pod",
    "PersistentVolumeClaim",
];

/// The cached responses of all clusters, keyed by namespace and name. Clones share the same cache.
#[derive(Clone, Debug, Default)]
pub struct ResponseCache(Arc<Mutex<HashMap<(String, String), Responses>>>);

/// The cached responses of one cluster. Clones share the same responses.
#[derive(Clone, Debug, Default)]
pub(crate) struct Responses(Arc<Mutex<HashMap<Uri, Bytes>>>);

impl ResponseCache {
    /// Drops the responses that a watch event makes stale. Clears the whole cache when a watch
    /// restarts or fails, because the watch may have missed deletions.
    pub fn invalidate<K: ResourceExt>(&self, event: &Result<watcher::Event<K>, watcher::Error>) {
        let Ok(watcher::Event::Apply(object) | watcher::Event::Delete(object)) = event else {
            return lock(&self.0).clear();
        };

        // Invalidate the owner too, because the cluster label itself may be what changed.
        let owners = object.owner_references().iter().map(|owner| &owner.name);
        for cluster in owners.chain(object.labels().get(names::LABEL_CLUSTER)) {
            self.forget(&object.namespace().unwrap_or_default(), cluster);
        }
    }

    /// Drops a cluster's cached responses. A response that is still in flight is added to the
    /// detached [`Responses`], which no later pass sees.
    pub(crate) fn forget(&self, namespace: &str, cluster: &str) {
        lock(&self.0).remove(&(namespace.to_owned(), cluster.to_owned()));
    }

    /// Returns the cached responses for a pass that is about to start.
    pub(crate) fn of(&self, namespace: &str, cluster: &str) -> Responses {
        lock(&self.0).entry((namespace.to_owned(), cluster.to_owned())).or_default().clone()
    }

    /// Returns a client for one pass over a cluster. The client sends every request to the API
    /// server and caches the responses until its first write.
    pub(crate) fn recording_client(&self, client: &Client, namespace: &str, name: &str) -> Client {
        self.forget(namespace, name);
        let responses = self.of(namespace, name);
        let cache = self.clone();
        let client = client.clone();
        let cluster = (namespace.to_owned(), name.to_owned());

        let send = move |request: Request<Body>| {
            let (namespace, name) = cluster.clone();
            if request.method() != Method::GET {
                cache.forget(&namespace, &name);
            }
            let responses = responses.clone();
            let client = client.clone();
            async move { responses.record(&name, &client, request).await }
        };

        Client::new(tower::service_fn(send), namespace)
    }
}

impl Responses {
    pub(crate) fn is_empty(&self) -> bool {
        lock(&self.0).is_empty()
    }

    pub(crate) fn get(&self, uri: &Uri) -> Option<Response<Body>> {
        lock(&self.0).get(uri).map(|json| Response::new(Body::from(json.clone())))
    }

    async fn record(
        &self,
        cluster: &str,
        client: &Client,
        request: Request<Body>,
    ) -> kube::Result<Response<Body>> {
        let is_read = request.method() == Method::GET;
        let uri = request.uri().clone();
        let response = client.send(request).await?;
        if !is_read || !response.status().is_success() {
            return Ok(response);
        }

        let (head, body) = response.into_parts();
        let body = body.collect_bytes().await?;
        if let Some(json) = cacheable_json(cluster, &uri, &body) {
            lock(&self.0).insert(uri, json);
        }
        Ok(Response::from_parts(head, body.into()))
    }
}

/// Returns the response without `managedFields`, or `None` if it cannot be cached. A response can
/// only be cached if the watches attribute every change to its objects to this cluster.
fn cacheable_json(cluster: &str, uri: &Uri, body: &[u8]) -> Option<Bytes> {
    let mut json: Value = serde_json::from_slice(body).ok()?;
    let kind = json["kind"].as_str()?;
    if !WATCHED.contains(&kind.trim_end_matches("List")) {
        return None;
    }

    // A list is only cacheable if it selects by this cluster's label.
    let objects = if kind.ends_with("List") {
        uri.query().filter(|query| query.ends_with(&format!("cluster%3D{cluster}")))?;
        json["items"].as_array_mut()?.as_mut_slice()
    } else {
        std::slice::from_mut(&mut json)
    };

    for object in objects {
        let metadata = object.get_mut("metadata")?.as_object_mut()?;
        metadata.remove("managedFields");
        metadata.get("labels")?.get(names::LABEL_CLUSTER).filter(|label| *label == cluster)?;
    }

    Some(json.to_string().into_bytes().into_boxed_slice().into())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
