//! A handle for the objects of one namespace.

use anyhow::{Context, Result};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::PostParams;
use serde_json::json;

use super::kubernetes::Kubernetes;
use crate::client::Credentials;

/// A namespace.
#[derive(Clone)]
pub(crate) struct TestNamespace {
    pub(crate) kubernetes: Kubernetes,
    pub(crate) name: String,
}

impl TestNamespace {
    /// The objects of one kind in it.
    pub(crate) fn api<K>(&self) -> Api<K>
    where
        K: kube::Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    {
        self.kubernetes.api(&self.name)
    }

    /// Puts credentials into a Secret for Jobs of this namespace.
    ///
    /// # Errors
    /// When the API server refuses.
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

    /// Deletes an object of such a collection.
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

    /// The path of a collection or an object, with this namespace in place of `{ns}`.
    pub(super) fn path(&self, template: &str) -> String {
        format!("/{}", template.replace("{ns}", &format!("namespaces/{}", self.name)))
    }
}
