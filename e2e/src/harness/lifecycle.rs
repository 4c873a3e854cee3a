//! Runs each scenario in its own namespace, which is created beforehand and deleted afterwards. If
//! the scenario fails, the error describes the contents of the namespace.

use std::time::Duration;

use anyhow::{Context, Result};
use k8s_openapi::api::core::v1::Namespace;
use kube::Api;
use kube::api::{DeleteParams, ListParams, PostParams};
use serde_json::json;

use super::condition::{Poll, await_condition};
use super::diagnostics;
use super::kubernetes::Kubernetes;
use super::namespace::TestNamespace;

/// The label on every namespace that this module creates.
const LABEL: &str = "flin.io/e2e=true";
/// How long deleting a namespace may take, even one with 1,000 clusters.
const DELETE_TIMEOUT: Duration = Duration::from_secs(600);

/// Runs `body` in its own namespace. If an earlier run left a namespace with the same name, that
/// namespace is removed first.
///
/// # Errors
/// Returns the error from `body`, along with a description of the namespace at the time of the
/// failure.
pub(crate) async fn with_namespace<T>(
    kubernetes: &Kubernetes,
    name: &str,
    body: impl AsyncFnOnce(&TestNamespace) -> Result<T>,
) -> Result<T> {
    remove(kubernetes, name).await?;
    await_removal(kubernetes, name).await?;
    create(kubernetes, name).await.with_context(|| format!("create namespace {name}"))?;

    let namespace = TestNamespace { kubernetes: kubernetes.clone(), name: name.to_owned() };
    let result = body(&namespace).await;
    match result {
        Ok(value) => {
            remove(kubernetes, name).await?;
            Ok(value)
        }
        Err(error) => {
            let text = diagnostics::describe(&namespace).await;
            if kubernetes.keep {
                return Err(error.context(format!("namespace {name} is kept\n{text}")));
            }
            remove(kubernetes, name).await.ok();
            Err(error.context(text))
        }
    }
}

/// Waits until all namespaces created by this module are gone.
///
/// # Errors
/// Fails if a namespace is not removed in time.
pub(crate) async fn await_all_removed(kubernetes: &Kubernetes) -> Result<()> {
    let api: Api<Namespace> = Api::all(kubernetes.client.clone());
    await_condition("the namespaces of the tests are gone", DELETE_TIMEOUT, async || {
        let left = api.list_metadata(&ListParams::default().labels(LABEL)).await?.items;
        let names: Vec<_> = left.into_iter().filter_map(|n| n.metadata.name).collect();
        Ok(Poll::when(names.is_empty(), names.join(", ")))
    })
    .await
}

async fn create(kubernetes: &Kubernetes, name: &str) -> Result<()> {
    let (key, value) = LABEL.split_once('=').context("the label has no value")?;
    let namespace: Namespace =
        serde_json::from_value(json!({"metadata": {"name": name, "labels": {key: value}}}))?;
    let api: Api<Namespace> = Api::all(kubernetes.client.clone());
    api.create(&PostParams::default(), &namespace).await?;
    Ok(())
}

async fn remove(kubernetes: &Kubernetes, name: &str) -> Result<()> {
    let api: Api<Namespace> = Api::all(kubernetes.client.clone());
    match api.delete(name, &DeleteParams::default()).await {
        Ok(_) => Ok(()),
        Err(kube::Error::Api(status)) if status.is_not_found() => Ok(()),
        Err(error) => Err(error).with_context(|| format!("remove namespace {name}")),
    }
}

async fn await_removal(kubernetes: &Kubernetes, name: &str) -> Result<()> {
    let api: Api<Namespace> = Api::all(kubernetes.client.clone());
    await_condition(
        &format!("namespace {name} of an earlier run is gone"),
        DELETE_TIMEOUT,
        async || {
            let left = api.get_metadata_opt(name).await?;
            Ok(Poll::when(left.is_none(), "it is still being removed"))
        },
    )
    .await
}
