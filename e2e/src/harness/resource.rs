//! Access to Flin resources that have a `Ready` condition, such as a FlinQueue.

use std::time::Duration;

use anyhow::{Context, Result};
use kube::Api;
use kube::api::{
    ApiResource, DeleteParams, DynamicObject, GroupVersionKind, Patch, PatchParams, PostParams,
};
use serde_json::{Value, json};

use super::condition::{Poll, await_condition};
use super::flincluster::{condition, summary};
use super::kubernetes::Kubernetes;

/// How long a change may take. Message counts are only refreshed every 30 seconds.
const TIMEOUT: Duration = Duration::from_secs(150);

/// A handle to a resource that may or may not exist.
pub(crate) struct Resource {
    api: Api<DynamicObject>,
    type_: ApiResource,
    name: &'static str,
}

impl Resource {
    pub(crate) fn new(
        kubernetes: &Kubernetes,
        namespace: &str,
        kind: &str,
        name: &'static str,
    ) -> Self {
        let type_ = ApiResource::from_gvk(&GroupVersionKind::gvk("flin.io", "v1alpha1", kind));
        let api = Api::namespaced_with(kubernetes.client.clone(), namespace, &type_);
        Self { api, type_, name }
    }

    pub(crate) async fn create(&self, spec: Value) -> Result<()> {
        let object = DynamicObject::new(self.name, &self.type_).data(json!({"spec": spec}));
        let created = self.api.create(&PostParams::default(), &object).await;
        created.with_context(|| format!("create {}", self.name))?;
        Ok(())
    }

    pub(crate) async fn change(&self, spec: Value) -> Result<()> {
        let patch = Patch::Merge(json!({"spec": spec}));
        self.api.patch(self.name, &PatchParams::default(), &patch).await?;
        Ok(())
    }

    /// Returns the resource's status, or null if the resource has no status or does not exist.
    pub(crate) async fn status(&self) -> Result<Value> {
        let object = self.api.get_opt(self.name).await?;
        Ok(object.map(|object| object.data["status"].clone()).unwrap_or_default())
    }

    /// Waits until the resource is ready for its current spec and its status satisfies `holds`.
    pub(crate) async fn await_ready(
        &self,
        what: &str,
        holds: impl Fn(&Value) -> bool,
    ) -> Result<()> {
        await_condition(&format!("{}: {what}", self.name), TIMEOUT, async || {
            let object = self.api.get(self.name).await?;
            let status = &object.data["status"];
            let is_ready = condition(&object.data, "Ready")["status"] == "True"
                && status["observedGeneration"].as_i64() == object.metadata.generation;
            Ok(Poll::when(is_ready && holds(status), summary(&object.data)))
        })
        .await
    }

    /// Deletes the resource if it exists, and waits until it is gone.
    pub(crate) async fn delete(&self) -> Result<()> {
        match self.api.delete(self.name, &DeleteParams::default()).await {
            Err(kube::Error::Api(status)) if status.is_not_found() => return Ok(()),
            deleted => deleted.with_context(|| format!("delete {}", self.name))?,
        };
        await_condition(&format!("{} is gone", self.name), TIMEOUT, async || {
            let object = self.api.get_opt(self.name).await?;
            let seen = object.as_ref().map(|object| summary(&object.data));
            Ok(Poll::when(object.is_none(), seen.unwrap_or_default()))
        })
        .await
    }
}
