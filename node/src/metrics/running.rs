//! Metrics for the components that exist only after a node has opened its data: its volume, its
//! cluster's role and pub/sub.

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use flin_groups::routing::cluster_view::{ClusterView, DiskSpace};
use flin_groups::routing::roles::RoleStatus;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::api::pubsub::Broker;

/// A collector whose metrics have no values until [`RunningCollector::attach`] is called, because a
/// value of zero would look like a full disk.
#[derive(Clone, Default, derive_more::Debug)]
#[debug("RunningCollector")]
pub(crate) struct RunningCollector(Arc<OnceLock<(Arc<ClusterView>, Arc<Broker>)>>);

impl RunningCollector {
    pub(crate) fn attach(&self, cluster_view: Arc<ClusterView>, broker: Arc<Broker>) {
        self.0.get_or_init(|| (cluster_view, broker));
    }

    fn disk(&self) -> Option<DiskSpace> {
        self.0.get().map(|(view, _)| view.disk(view.node())).filter(|disk| disk.total > 0)
    }

    fn encode_role(&self, encoder: &mut DescriptorEncoder) -> fmt::Result {
        let status = self.0.get().map(|(view, _)| view.role());

        let help = "The cluster's role, as far as this node knows";
        let mut family =
            encoder.encode_descriptor("cluster_role", help, None, MetricType::Gauge)?;
        if let Some(RoleStatus { role, .. }) = status {
            ConstGauge::new(1_i64).encode(family.encode_family(&[("role", role.name())])?)?;
        }

        let help = "Age of the last point in time that a standby has received";
        let family =
            encoder.encode_descriptor("standby_lag_seconds", help, None, MetricType::Gauge)?;
        let Some(time_ms) = status.and_then(|status| status.followed_until_ms) else {
            return Ok(());
        };
        let followed_until = SystemTime::UNIX_EPOCH + Duration::from_millis(time_ms);
        ConstGauge::new(followed_until.elapsed().unwrap_or_default().as_secs_f64()).encode(family)
    }
}

impl Collector for RunningCollector {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let disk = self.disk();
        let broker = self.0.get().map(|(_, broker)| broker);
        let subscriptions = broker.map(|broker| broker.subscriptions().total());

        for (name, help, value) in [
            ("disk_size_bytes", "Size of the data volume", disk.map(|disk| disk.total)),
            ("disk_free_bytes", "Free space on the data volume", disk.map(|disk| disk.free)),
            (
                "disk_full",
                "Whether only the reserve is free",
                disk.map(|disk| disk.is_short.into()),
            ),
            ("pubsub_subscriptions", "Subscriptions to channels and patterns", subscriptions),
        ] {
            let family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            value.map_or(Ok(()), |value| ConstGauge::new(value.cast_signed()).encode(family))?;
        }

        for (name, help, counter) in [
            (
                "pubsub_published",
                "Messages published on this node",
                broker.map(|broker| &broker.published),
            ),
            (
                "pubsub_delivered",
                "Messages for subscribers on this node",
                broker.map(|broker| &broker.delivered),
            ),
        ] {
            let family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
            counter.map_or(Ok(()), |counter| counter.encode(family))?;
        }
        self.encode_role(&mut encoder)
    }
}
