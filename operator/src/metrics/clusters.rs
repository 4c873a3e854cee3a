//! The status of FlinClusters as metrics.

use std::fmt;

use flin_crds::FlinCluster;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::stores::Stores;

/// Reads the status for each scrape, so that a deleted cluster leaves no series.
#[derive(Debug)]
pub(super) struct ClusterCollector(pub(super) Stores<FlinCluster>);

impl Collector for ClusterCollector {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let help = "Whether a condition of a FlinCluster is true";
        let mut family =
            encoder.encode_descriptor("cluster_condition", help, None, MetricType::Gauge)?;
        for cluster in self.0.all() {
            for condition in cluster.status.iter().flat_map(|status| &status.conditions) {
                let labels = [
                    ("namespace", cluster.metadata.namespace.as_deref().unwrap_or_default()),
                    ("flin_cluster", cluster.metadata.name.as_deref().unwrap_or_default()),
                    ("condition", &condition.type_),
                    ("reason", &condition.reason),
                ];
                let value = ConstGauge::new(i64::from(condition.status == "True"));
                value.encode(family.encode_family(&labels)?)?;
            }
        }
        Ok(())
    }
}
