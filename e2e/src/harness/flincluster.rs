//! A FlinCluster as a user sees it: its spec and its status.

use std::time::Duration;

use anyhow::{Context, Result};
use flin_bench::client::Credentials;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::{
    ApiResource, DeleteParams, DynamicObject, ListParams, Patch, PatchParams, PostParams,
};
use serde_json::{Value, json};

use super::condition::{Poll, await_condition};
use super::job::JobOptions;
use super::namespace::TestNamespace;
use super::user::FlinUser;

/// How long a small cluster may take to become available on a busy host.
pub(crate) const AVAILABLE_TIMEOUT: Duration = Duration::from_secs(150);
/// How long the two steps to another TLS mode may take. A kubelet that misses a change to a Secret
/// checks again within 90 seconds.
const TLS_TIMEOUT: Duration = Duration::from_secs(240);

/// Returns the API for the FlinClusters in a namespace. The objects are untyped so that the tests
/// depend only on the public API.
pub(crate) fn flinclusters(namespace: &TestNamespace) -> Api<DynamicObject> {
    let resource = resource();
    Api::namespaced_with(namespace.kubernetes.client.clone(), &namespace.name, &resource)
}

fn resource() -> ApiResource {
    ApiResource {
        group: "flin.io".to_owned(),
        version: "v1alpha1".to_owned(),
        api_version: "flin.io/v1alpha1".to_owned(),
        kind: "FlinCluster".to_owned(),
        plural: "flinclusters".to_owned(),
    }
}

/// Returns the spec of a cluster that is small enough to run on three workers sharing two cores.
pub(crate) fn small_spec() -> Value {
    json!({
        "replicas": 3,
        "partitions": 8,
        "storage": {"size": "1Gi"},
        "resources": {"requests": {"cpu": "50m", "memory": "96Mi"}, "limits": {"memory": "768Mi"}},
    })
}

/// Returns the small spec with the given fields added or overridden.
pub(crate) fn small_spec_with(fields: Value) -> Value {
    let mut spec = small_spec();
    for (name, value) in fields.as_object().into_iter().flatten() {
        spec[name] = value.clone();
    }
    spec
}

/// A handle to a FlinCluster.
#[derive(Clone)]
pub(crate) struct FlinCluster {
    pub(crate) namespace: TestNamespace,
    pub(crate) name: String,
    /// Whether the cluster's Jobs reconnect every second.
    pub(crate) clients_reconnect: bool,
    /// Whether the cluster's Jobs log in as [`FlinCluster::user`].
    has_user: bool,
    pub(super) api: Api<DynamicObject>,
}

impl FlinCluster {
    /// Returns a handle to a cluster that may or may not exist.
    pub(crate) fn named(namespace: &TestNamespace, name: &str) -> Self {
        Self {
            namespace: namespace.clone(),
            name: name.to_owned(),
            clients_reconnect: false,
            has_user: false,
            api: flinclusters(namespace),
        }
    }

    /// Creates the cluster. Unless the spec has a `tls` field, the cluster requires TLS and a user
    /// is created for its Jobs. If that field is null, it is left out.
    ///
    /// # Errors
    /// Fails if the API server rejects the spec.
    pub(crate) async fn create(
        namespace: &TestNamespace,
        name: &str,
        mut spec: Value,
    ) -> Result<Self> {
        let mut cluster = Self::named(namespace, name);
        if spec.get("tls").is_none() {
            spec["tls"] = json!({"mode": "Required"});
            cluster.add_user().await?;
        } else if spec["tls"].is_null()
            && let Some(fields) = spec.as_object_mut()
        {
            fields.remove("tls");
        }

        let object = DynamicObject::new(name, &resource()).data(json!({"spec": spec}));
        let created = cluster.api.create(&PostParams::default(), &object).await;
        created.with_context(|| format!("create FlinCluster {name}"))?;
        Ok(cluster)
    }

    /// Creates the cluster and waits until it is available.
    ///
    /// # Errors
    /// Fails if the cluster does not become available.
    pub(crate) async fn create_available(
        namespace: &TestNamespace,
        name: &str,
        spec: Value,
    ) -> Result<Self> {
        let cluster = Self::create(namespace, name, spec).await?;
        cluster.await_available().await?;
        Ok(cluster)
    }

    /// Returns the `host:port` of the cluster's Service, for use within its namespace.
    pub(crate) fn address(&self) -> String {
        format!("{}:6380", self.name)
    }

    /// Returns the `host:port` of the cluster's admin Service, for use within its namespace.
    pub(crate) fn admin_address(&self) -> String {
        format!("{}:6381", self.name)
    }

    /// Returns the user that the cluster's Jobs log in as.
    pub(crate) fn user(&self) -> FlinUser {
        FlinUser::named(&self.namespace, &format!("{}-client", self.name))
    }

    /// Creates the user for the cluster's Jobs. The user is an administrator because the watcher
    /// queries the cluster state.
    ///
    /// # Errors
    /// Fails if the API server rejects the request.
    pub(crate) async fn add_user(&mut self) -> Result<()> {
        self.has_user = true;
        self.user().apply(json!({"cluster": self.name, "access": "admin"})).await
    }

    /// Returns the password of the `default` user, plus the CA certificates if the cluster uses
    /// TLS.
    ///
    /// # Errors
    /// Fails if a Secret cannot be read.
    pub(crate) async fn admin_credentials(&self) -> Result<Credentials> {
        let ca = self.namespace.credentials(&format!("{}-ca", self.name)).await?.ca;
        Ok(Credentials { ca, ..self.namespace.credentials(&self.secret()).await? })
    }

    /// Returns the options for a Job that has credentials for this cluster.
    pub(crate) fn job(&self, name: &str, args: Vec<String>) -> JobOptions {
        let secret = Some(if self.has_user { self.user().name } else { self.secret() });
        let reconnects = self.clients_reconnect;
        JobOptions { name: name.to_owned(), args, secret, reconnects, ..JobOptions::default() }
    }

    /// Returns the name of the Secret that holds the cluster's passwords.
    pub(crate) fn secret(&self) -> String {
        format!("{}-auth", self.name)
    }

    /// Fetches the FlinCluster object.
    ///
    /// # Errors
    /// Fails if the object cannot be read.
    pub(crate) async fn get(&self) -> Result<DynamicObject> {
        self.api.get(&self.name).await.with_context(|| format!("read FlinCluster {}", self.name))
    }

    /// Changes fields of the spec.
    ///
    /// # Errors
    /// Fails if the API server rejects the change.
    pub(crate) async fn change(&self, spec: Value) -> Result<()> {
        let patch = Patch::Merge(json!({"spec": spec}));
        self.api.patch(&self.name, &PatchParams::default(), &patch).await?;
        Ok(())
    }

    /// Changes the number of nodes, like `kubectl scale`.
    ///
    /// # Errors
    /// Fails if the API server rejects the change.
    pub(crate) async fn scale(&self, replicas: u32) -> Result<()> {
        let patch = Patch::Merge(json!({"spec": {"replicas": replicas}}));
        self.api.patch_scale(&self.name, &PatchParams::default(), &patch).await?;
        Ok(())
    }

    /// Deletes the object and waits until it and its pods are gone.
    ///
    /// # Errors
    /// Fails if the object or its pods are not removed in time.
    pub(crate) async fn delete(&self) -> Result<()> {
        self.api
            .delete(&self.name, &DeleteParams::default())
            .await
            .context("delete the FlinCluster")?;
        if self.has_user {
            self.user().delete().await?;
        }

        let timeout = Duration::from_secs(90);
        await_condition("the FlinCluster and its pods are gone", timeout, async || {
            let object = self.api.get_opt(&self.name).await?;
            let pods = self.pods().await?.len();
            let seen =
                format!("object {}, {pods} pods", if object.is_some() { "there" } else { "gone" });
            Ok(Poll::when(object.is_none() && pods == 0, seen))
        })
        .await
    }

    /// Returns the cluster's pods, sorted by name.
    ///
    /// # Errors
    /// Fails if the pods cannot be listed.
    pub(crate) async fn pods(&self) -> Result<Vec<Pod>> {
        let label = ListParams::default().labels(&format!("flin.io/cluster={}", self.name));
        let mut pods = self.namespace.api::<Pod>().list(&label).await?.items;
        pods.sort_by_key(|pod| pod.metadata.name.clone());
        Ok(pods)
    }

    /// Returns the pod with this name.
    ///
    /// # Errors
    /// Fails if there is no such pod.
    pub(crate) async fn pod(&self, name: &str) -> Result<Pod> {
        self.namespace.api::<Pod>().get(name).await.with_context(|| format!("read pod {name}"))
    }

    /// Returns the pod that leads the most partitions, according to the status.
    ///
    /// # Errors
    /// Fails if the status lists no members.
    pub(crate) async fn leading_pod(&self) -> Result<Pod> {
        let status = self.get().await?.data;
        let members = status.pointer("/status/members").and_then(Value::as_array);
        let leading = members.into_iter().flatten().max_by_key(|m| m["leaders"].as_i64());
        let name = leading.and_then(|member| member["name"].as_str()).map(str::to_owned);
        let name =
            name.with_context(|| format!("no member is the leader: {}", summary(&status)))?;
        self.pod(&name).await
    }

    /// Waits until the status reflects the current generation and shows the cluster as available
    /// with every node ready.
    ///
    /// # Errors
    /// Fails if that takes longer than [`AVAILABLE_TIMEOUT`].
    pub(crate) async fn await_available(&self) -> Result<Value> {
        let available = self.await_status(
            "it is Available with every node ready",
            AVAILABLE_TIMEOUT,
            |object| {
                let wanted = &object["spec"]["replicas"];
                let ready = &object["status"]["readyReplicas"];
                condition(object, "Available")["status"] == "True" && wanted == ready
            },
        );
        let object = available.await?;
        if self.has_user {
            self.user().credentials().await?;
        }
        Ok(object)
    }

    /// Waits until all nodes have loaded this TLS mode.
    ///
    /// # Errors
    /// Fails if that takes longer than [`TLS_TIMEOUT`].
    pub(crate) async fn await_tls_mode(&self, mode: &str) -> Result<()> {
        let is_loaded = |object: &Value| {
            object["status"]["tls"]["mode"] == mode
                && condition(object, "TLSReady")["status"] == "True"
        };
        self.await_status(&format!("its TLS mode is {mode}"), TLS_TIMEOUT, is_loaded).await?;
        Ok(())
    }

    /// Waits for a condition with this status and reason, and returns its message.
    ///
    /// # Errors
    /// Fails if the condition does not appear in time.
    pub(crate) async fn await_reason(
        &self,
        kind: &str,
        status: &str,
        reason: &str,
    ) -> Result<String> {
        let what = format!("its {kind} condition is {status} with reason {reason}");
        let object = self.await_status(&what, Duration::from_secs(60), |object| {
            let condition = condition(object, kind);
            condition["status"] == status && condition["reason"] == reason
        });
        let object = object.await?;
        Ok(condition(&object, kind)["message"].as_str().unwrap_or_default().to_owned())
    }

    /// Waits until the status reflects the current generation and satisfies `holds`.
    ///
    /// # Errors
    /// Fails if that takes longer than `timeout`.
    pub(crate) async fn await_status(
        &self,
        what: &str,
        timeout: Duration,
        holds: impl Fn(&Value) -> bool,
    ) -> Result<Value> {
        await_condition(&format!("{}: {what}", self.name), timeout, async || {
            let object = self.get().await?;
            let current = object.data["status"]["observedGeneration"].as_i64();
            let current = current.is_some() && current == object.metadata.generation;
            if current && holds(&object.data) {
                return Ok(Poll::Ready(object.data));
            }
            let old = if current { "" } else { "(from an earlier generation) " };
            Ok(Poll::Pending(format!("{old}{}", summary(&object.data))))
        })
        .await
    }
}

/// Returns the status condition of the given type, or null if there is none.
pub(crate) fn condition<'a>(object: &'a Value, kind: &str) -> &'a Value {
    let conditions = object.pointer("/status/conditions").and_then(Value::as_array);
    let found = conditions.into_iter().flatten().find(|condition| condition["type"] == kind);
    found.unwrap_or(&Value::Null)
}

/// Summarizes the status in one line.
pub(crate) fn summary(object: &Value) -> String {
    let status = &object["status"];
    let word = |value: &Value| value.as_str().unwrap_or("-").to_owned();
    let mut line = format!("phase {}, ready {}", word(&status["phase"]), word(&status["ready"]));
    for condition in status["conditions"].as_array().into_iter().flatten() {
        let [kind, state, reason, message] =
            ["type", "status", "reason", "message"].map(|field| word(&condition[field]));
        line += &format!("; {kind}={state} {reason} ({message})");
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_is_summarized_in_one_line() {
        let object = json!({"status": {"phase": "Forming", "conditions": [
            {
                "type": "Available",
                "status": "False",
                "reason": "NodesStarting",
                "message": "1 of 3",
            },
        ]}});
        let line = "phase Forming, ready -; Available=False NodesStarting (1 of 3)";
        assert_eq!(summary(&object), line);
        assert_eq!(condition(&object, "Available")["status"], "False");
        assert_eq!(condition(&object, "Degraded"), &Value::Null);
    }
}
