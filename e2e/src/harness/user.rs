//! Manages FlinUsers and reads credentials from Secrets.

use std::time::Duration;

use anyhow::{Context, Result};
use flin_bench::client::Credentials;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::{ApiResource, DeleteParams, DynamicObject, GroupVersionKind, Patch, PatchParams};
use serde_json::{Value, json};

use super::condition::{Poll, await_condition};
use super::namespace::TestNamespace;

/// How long a change may take, even if the operator has just been killed.
const TIMEOUT: Duration = Duration::from_secs(90);

/// A handle to a FlinUser. The user's Secret has the same name.
pub(crate) struct FlinUser {
    namespace: TestNamespace,
    pub(crate) name: String,
    api: Api<DynamicObject>,
}

impl FlinUser {
    /// Returns a handle to a user that may or may not exist.
    pub(crate) fn named(namespace: &TestNamespace, name: &str) -> Self {
        let client = namespace.kubernetes.client.clone();
        let api = Api::namespaced_with(client, &namespace.name, &resource());
        Self { namespace: namespace.clone(), name: name.to_owned(), api }
    }

    /// Creates the user, or replaces its spec.
    ///
    /// # Errors
    /// Fails if the API server rejects the request.
    pub(crate) async fn apply(&self, spec: Value) -> Result<()> {
        let user = DynamicObject::new(&self.name, &resource()).data(json!({"spec": spec}));
        let parameters = PatchParams::apply("flin-e2e").force();
        let applied = self.api.patch(&self.name, &parameters, &Patch::Apply(user)).await;
        applied.with_context(|| format!("apply FlinUser {}", self.name))?;
        Ok(())
    }

    /// Waits until the user matches its spec, and returns the contents of its Secret.
    ///
    /// # Errors
    /// Fails if the user does not become ready in time.
    pub(crate) async fn credentials(&self) -> Result<Credentials> {
        await_condition(&format!("FlinUser {} is ready", self.name), TIMEOUT, async || {
            let user = self.api.get(&self.name).await?;
            let ready = &user.data["status"]["conditions"][0];
            let is_current = ready["observedGeneration"].as_i64() == user.metadata.generation;
            Ok(Poll::when(is_current && ready["status"] == "True", ready.to_string()))
        })
        .await?;
        self.namespace.credentials(&self.name).await
    }

    /// Deletes the user and waits until both the user and its Secret are gone.
    ///
    /// # Errors
    /// Fails if they are not removed in time.
    pub(crate) async fn delete(&self) -> Result<()> {
        self.api.delete(&self.name, &DeleteParams::default()).await.context("delete the user")?;
        await_condition(&format!("FlinUser {} is gone", self.name), TIMEOUT, async || {
            let user = self.api.get_opt(&self.name).await?;
            let secret = self.namespace.api::<Secret>().get_opt(&self.name).await?;
            Ok(Poll::when(
                user.is_none() && secret.is_none(),
                "the user or its Secret still exists",
            ))
        })
        .await
    }
}

fn resource() -> ApiResource {
    ApiResource::from_gvk(&GroupVersionKind::gvk("flin.io", "v1alpha1", "FlinUser"))
}

impl TestNamespace {
    /// Returns the credentials stored in a Secret. They are empty if the Secret does not exist.
    ///
    /// # Errors
    /// Fails if the Secret cannot be read.
    pub(crate) async fn credentials(&self, secret: &str) -> Result<Credentials> {
        let found = self.api::<Secret>().get_opt(secret).await;
        let found = found.with_context(|| format!("read Secret {secret}"))?;
        let data = found.and_then(|secret| secret.data).unwrap_or_default();
        Ok(Credentials::from_keys(|key| String::from_utf8(data.get(key)?.0.clone()).ok()))
    }
}
