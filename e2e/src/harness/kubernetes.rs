//! Connects to the kind cluster the way a user would, through its kubeconfig context.

use std::time::Duration;

use anyhow::{Context, Result};
use k8s_openapi::NamespaceResourceScope;
use kube::config::KubeConfigOptions;
use kube::{Api, Client, Config};
use serde_json::Value;

/// How long an idle cluster is watched for writes by default.
const IDLE_TIME: Duration = Duration::from_secs(60);

/// A Kubernetes client, along with the image that the tests' Jobs run.
#[derive(Clone)]
pub(crate) struct Kubernetes {
    pub(crate) client: Client,
    pub(crate) context: String,
    pub(crate) image: String,
    /// Whether to keep the namespaces of failed scenarios.
    pub(crate) keep: bool,
    /// How long an idle cluster is watched for writes.
    pub(crate) rest: Duration,
}

impl Kubernetes {
    /// Connects to the cluster of a kubeconfig context.
    ///
    /// # Errors
    /// Fails if the context does not exist or the API server does not respond.
    pub(crate) async fn connect(context: &str, image: String, keep: bool) -> Result<Self> {
        let options = KubeConfigOptions { context: Some(context.to_owned()), ..Default::default() };
        let hint = || format!("use the kubeconfig context {context}; `cargo xtask up` creates it");
        let config = Config::from_kubeconfig(&options).await.with_context(hint)?;
        let client = Client::try_from(config).with_context(hint)?;
        client.apiserver_version().await.with_context(hint)?;
        Ok(Self { client, context: context.to_owned(), image, keep, rest: IDLE_TIME })
    }

    /// Returns the API for one kind of object in a namespace.
    pub(crate) fn api<K>(&self, namespace: &str) -> Api<K>
    where
        K: kube::Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    {
        Api::namespaced(self.client.clone(), namespace)
    }

    /// Sends a `GET` request to an arbitrary API path.
    ///
    /// # Errors
    /// Fails if the response is an error or is not JSON.
    pub(crate) async fn get(&self, path: &str, accept: &str) -> Result<Value> {
        let request = http::Request::get(path).header(http::header::ACCEPT, accept);
        let request = request.body(Vec::new()).with_context(|| format!("the path {path}"))?;
        self.client.request(request).await.with_context(|| format!("GET {path}"))
    }
}
