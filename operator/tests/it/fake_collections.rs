//! A fake collection in the `demo` cluster, and a harness that reconciles its resource.

use std::sync::{Arc, Mutex};

use flin_operator::collection::{Collection, Collections, Context, reconcile};
use flin_operator::metrics::Metrics;
use flin_operator::nodes::{ClusterEndpoint, NodeError};
use flin_operator::reconcile::Failures;
use kube::runtime::controller::Action;
use kube::runtime::{reflector, watcher};
use serde_json::{Value, json};
use tonic::Status;

use crate::fake_api_server::FakeApiServer;
use crate::test_cluster::{SERVICE, TestCluster};

/// A fake cluster that holds at most one collection.
pub struct FakeCollections<K: Collection> {
    /// The collection, if it exists.
    pub found: Mutex<Option<K::Observed>>,
    /// The error that every call fails with, if any.
    pub refusal: Mutex<Option<Status>>,
    /// The error that only changes fail with, if any.
    pub change_refusal: Mutex<Option<Status>>,
    /// The changes and deletions since the last call to `done`.
    pub done: Mutex<Vec<String>>,
    /// A function that applies a change to the collection.
    pub take_effect: fn(Option<K::Observed>, &K::Change) -> K::Observed,
}

/// A resource under test, with its cluster.
pub struct CollectionTest<K: Collection> {
    pub cluster: TestCluster,
    pub collections: Arc<FakeCollections<K>>,
}

impl<K: Collection> FakeCollections<K> {
    /// Runs `act`, or returns the configured error instead.
    fn respond<T>(&self, at: &ClusterEndpoint, act: impl FnOnce() -> T) -> Result<T, NodeError> {
        assert_eq!(at.address, "10.96.0.7:6381");
        let refusal = self.refusal.lock().expect("not poisoned").clone();
        refusal.map_or_else(|| Ok(act()), |status| Err(call_error(at, status)))
    }

    fn record_call(&self, done: String) {
        self.done.lock().expect("not poisoned").push(done);
    }
}

fn call_error(at: &ClusterEndpoint, status: Status) -> NodeError {
    NodeError::Call { call: "ask", address: at.address.clone(), status: Box::new(status) }
}

#[tonic::async_trait]
impl<K: Collection<Observed: Clone>> Collections<K> for FakeCollections<K> {
    async fn get(&self, at: &ClusterEndpoint, _: &str) -> Result<Option<K::Observed>, NodeError> {
        self.respond(at, || self.found.lock().expect("not poisoned").clone())
    }

    async fn change(
        &self,
        at: &ClusterEndpoint,
        key: &str,
        change: &K::Change,
    ) -> Result<K::Observed, NodeError> {
        if let Some(status) = self.change_refusal.lock().expect("not poisoned").clone() {
            return Err(call_error(at, status));
        }
        self.respond(at, || {
            self.record_call(format!("change {key}"));
            let mut found = self.found.lock().expect("not poisoned");
            let made = (self.take_effect)(found.take(), change);
            found.insert(made).clone()
        })
    }

    async fn delete(&self, at: &ClusterEndpoint, key: &str) -> Result<(), NodeError> {
        self.respond(at, || {
            self.record_call(format!("delete {key}"));
            *self.found.lock().expect("not poisoned") = None;
        })
    }
}

impl<K: Collection<Observed: Clone>> CollectionTest<K> {
    /// Creates a running `demo` cluster that holds the collection `found`, if there is one.
    pub async fn new(
        found: Option<K::Observed>,
        take_effect: fn(Option<K::Observed>, &K::Change) -> K::Observed,
    ) -> Self {
        let cluster = TestCluster::running().await;
        cluster.api.change(SERVICE, |service| service["spec"]["clusterIP"] = json!("10.96.0.7"));
        let found = Mutex::new(found);
        let refusal = Mutex::default();
        let change_refusal = Mutex::default();
        let done = Mutex::default();
        Self {
            cluster,
            collections: Arc::new(FakeCollections {
                found,
                refusal,
                change_refusal,
                done,
                take_effect,
            }),
        }
    }

    /// Creates a resource as a user would.
    pub fn apply(&self, name: &str, spec: Value) {
        let kind = K::kind(&());
        let metadata = json!({"generation": 1, "creationTimestamp": "2026-01-01T00:00:00Z"});
        self.api().put(
            &Self::path(name),
            json!({"apiVersion": "flin.io/v1alpha1", "kind": kind, "metadata": metadata,
                   "spec": spec}),
        );
    }

    /// Deletes a resource as a user would. A resource without a finalizer is removed immediately.
    pub fn delete(&self, name: &str) {
        let path = Self::path(name);
        self.api().change(&path, |resource| {
            resource["metadata"]["deletionTimestamp"] = json!("2026-01-02T00:00:00Z");
        });
        if self.resource(name).expect("it is there")["metadata"]["finalizers"].is_null() {
            self.api().remove(&path);
        }
    }

    /// Reconciles a resource.
    pub async fn pass(&self, name: &str) -> Action {
        let parse = |json| serde_json::from_value::<K>(json).expect("the object is of that kind");
        let (all, mut writer) = reflector::store();
        writer.apply_watcher_event(&watcher::Event::Init);
        for resource in self.api().all(&Self::collection()) {
            writer.apply_watcher_event(&watcher::Event::InitApply(parse(resource)));
        }
        writer.apply_watcher_event(&watcher::Event::InitDone);

        let context = Arc::new(Context {
            client: self.api().client(),
            collections: Arc::clone(&self.collections) as Arc<dyn Collections<K>>,
            all,
            metrics: Arc::new(Metrics::default()),
            failures: Failures::default(),
        });

        let resource = Arc::new(parse(self.resource(name).expect("it is there")));
        reconcile(resource, context).await.expect("nothing fails here")
    }

    pub fn resource(&self, name: &str) -> Option<Value> {
        self.api().get(&Self::path(name))
    }

    /// Returns the status and reason of the Ready condition, as in `True Settled`.
    pub fn condition_summary(&self, name: &str) -> String {
        let status = self.resource(name).expect("it is there")["status"].clone();
        let [status, reason] =
            ["status", "reason"].map(|field| status["conditions"][0][field].clone());
        format!("{} {}", status.as_str().unwrap_or("?"), reason.as_str().unwrap_or("?"))
    }

    /// Returns the changes and deletions in the cluster since the last call.
    pub fn done(&self) -> Vec<String> {
        std::mem::take(&mut self.collections.done.lock().expect("not poisoned"))
    }

    /// Makes all calls fail with this error from now on, or succeed again if it is `None`.
    pub fn refuse(&self, refusal: Option<Status>) {
        *self.collections.refusal.lock().expect("not poisoned") = refusal;
    }

    pub fn api(&self) -> &FakeApiServer {
        &self.cluster.api
    }

    fn collection() -> String {
        format!("/apis/flin.io/v1alpha1/namespaces/flin/{}", K::plural(&()))
    }

    pub fn path(name: &str) -> String {
        format!("{}/{name}", Self::collection())
    }
}
