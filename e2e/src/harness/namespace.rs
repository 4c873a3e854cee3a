//! Access to the objects in a namespace.

use anyhow::{Context, Result};
use flin_bench::client::Credentials;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::PostParams;
use serde_json::json;

use super::kubernetes::Kubernetes;

/// A handle to a test namespace.
#[derive(Clone)]
pub(crate) struct TestNamespace {
    pub(crate) kubernetes: Kubernetes,
    pub(crate) name: String,
}

impl TestNamespace {
    /// Returns the API for one kind of object in this namespace.
    pub(crate) fn api<K>(&self) -> Api<K>
    where
        K: kube::Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    {
        self.kubernetes.api(&self.name)
    }

    /// Stores credentials in a Secret that Jobs in this namespace can use.
    ///
    /// # Errors
    /// Fails if the API server rejects the request.
    pub(crate) async fn copy_credentials(
        &self,
        name: &str,
        credentials: &Credentials,
    ) -> Result<()> {
        let secret: Secret = serde_json::from_value(json!({
            "metadata": {"name": name},
            "stringData": credentials,
        }))?;
        self.api().create(&PostParams::default(), &secret).await.context("copy the credentials")?;
        Ok(())
    }

    /// Creates an object in a collection such as `apis/flin.io/v1alpha1/{ns}/flinqueues`.
    pub(crate) async fn post(
        &self,
        collection: &str,
        object: serde_json::Value,
    ) -> Result<serde_json::Value> {
        let path = self.path(collection);
        let request = http::Request::post(&path).header("content-type", "application/json");
        let request = request.body(serde_json::to_vec(&object)?)?;
        self.kubernetes.client.request(request).await.with_context(|| format!("POST {path}"))
    }

    /// Deletes an object, given its path in the same form as for `post`.
    pub(crate) async fn delete(&self, object: &str) -> Result<()> {
        let path = self.path(object);
        let request = http::Request::delete(&path).body(Vec::new())?;
        self.kubernetes
            .client
            .request_text(request)
            .await
            .with_context(|| format!("DELETE {path}"))?;
        Ok(())
    }

    /// Returns the path of a collection or object, substituting this namespace for `{ns}`.
    pub(super) fn path(&self, template: &str) -> String {
        format!("/{}", template.replace("{ns}", &format!("namespaces/{}", self.name)))
    }
}
