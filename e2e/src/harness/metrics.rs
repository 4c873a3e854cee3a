//! Scrapes the metrics of a cluster's nodes the way a metrics collector would, reaching each pod
//! through the API server.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use flin_bench::client::{Credentials, metric_value};
use futures::future::try_join_all;
use k8s_openapi::api::core::v1::Pod;

use super::flincluster::FlinCluster;

impl FlinCluster {
    /// Returns the sum of a metric over all pods.
    ///
    /// # Errors
    /// Fails if a pod does not respond or does not export the metric.
    pub(crate) async fn metric(&self, name: &str) -> Result<u64> {
        Ok(self.metric_by_pod(name).await?.into_values().sum())
    }

    /// Returns each pod's value of a metric, keyed by pod uid.
    ///
    /// # Errors
    /// See [`FlinCluster::metric`].
    pub(crate) async fn metric_by_pod(&self, name: &str) -> Result<BTreeMap<String, u64>> {
        let pods = self.pods().await?;
        let credentials = self.admin_credentials().await?;
        let found =
            try_join_all(pods.into_iter().map(|pod| self.metric_of(pod, name, &credentials)))
                .await?;
        Ok(found.into_iter().collect())
    }

    async fn metric_of(
        &self,
        pod: Pod,
        name: &str,
        credentials: &Credentials,
    ) -> Result<(String, u64)> {
        let pod = pod.metadata;
        let (uid, pod) = pod.uid.zip(pod.name).context("the pod has no uid or no name")?;
        let text = self.namespace.scrape(&pod, credentials).await;
        let text = text.with_context(|| format!("read the metrics of {pod}"))?;
        let value = metric_value(&text, name)
            .with_context(|| format!("{pod} does not report the metric {name}"))?;
        Ok((uid, value))
    }
}
