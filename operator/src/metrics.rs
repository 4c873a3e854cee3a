//! The operator's Prometheus metrics.

mod backups;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use flin_crds::{FlinCluster, FlinQueue, MessagesStatus, condition};
use kube::Resource;
use kube::runtime::reflector::Store;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::text::encode;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

use crate::requests::namespace_of;
use backups::BackupCollector;

/// The upper bounds of the buckets in the reconcile duration histogram, in seconds.
const DURATION_BUCKETS: [f64; 8] = [0.01, 0.025, 0.05, 0.1, 0.25, 1.0, 5.0, 30.0];

/// The label set of a metric that has exactly one label, as a name and a value.
type Label = [(&'static str, &'static str); 1];

/// The metrics and their registry.
#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
    reconciles: Family<Label, Counter>,
    durations: Histogram,
    writes: Family<Label, Counter>,
    leading: Gauge,
    clusters: Stores<FlinCluster>,
    queues: Stores<FlinQueue>,
    pub(crate) backups: BackupCollector,
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = Registry::with_prefix("flin_operator");
        let reconciles = Family::default();
        let writes = Family::default();
        let durations = Histogram::new(DURATION_BUCKETS);
        let leading = Gauge::default();

        registry.register("reconciles", "Reconcile passes, by outcome", reconciles.clone());
        let help = "Duration of reconcile passes";
        registry.register("reconcile_duration_seconds", help, durations.clone());
        registry.register("writes", "Writes to the API server, by kind", writes.clone());
        registry.register("leading", "Whether this operator holds the lease", leading.clone());

        let queues = Stores::<FlinQueue>::default();
        let clusters = Stores::<FlinCluster>::default();
        registry.register_collector(Box::new(queues.clone()));
        registry.register_collector(Box::new(clusters.clone()));
        let backups = BackupCollector { clusters: clusters.clone(), ..BackupCollector::default() };
        registry.register_collector(Box::new(backups.clone()));

        Self { registry, backups, clusters, reconciles, durations, writes, leading, queues }
    }
}

impl Metrics {
    /// Records the outcome and duration of a reconcile pass.
    pub fn observe_reconcile(&self, is_ok: bool, took: Duration) {
        let outcome = if is_ok { "ok" } else { "error" };
        self.reconciles.get_or_create(&[("outcome", outcome)]).inc();
        self.durations.observe(took.as_secs_f64());
    }

    /// Counts a write to the API server.
    pub fn count_write(&self, kind: &'static str) {
        self.writes.get_or_create(&[("kind", kind)]).inc();
    }

    /// Sets whether this operator holds the lease.
    pub fn set_leading(&self, is_leading: bool) {
        self.leading.set(i64::from(is_leading));
        if !is_leading {
            // The controllers have stopped, so the stores would go stale.
            self.clusters.clear();
            self.backups.backups.clear();
            self.backups.schedules.clear();
            self.queues.clear();
        }
    }

    /// Reports the conditions of the clusters in a watched namespace until the lease is lost.
    pub fn report_clusters(&self, namespace: Option<String>, clusters: Store<FlinCluster>) {
        self.clusters.insert(namespace, clusters);
    }

    /// Reports the message counts of these queues until the lease is lost.
    pub fn report_queues(&self, namespace: Option<String>, queues: Store<FlinQueue>) {
        self.queues.insert(namespace, queues);
    }

    /// Renders all metrics in the Prometheus text format.
    pub fn text(&self) -> String {
        let mut text = String::new();
        encode(&mut text, &self.registry).expect("writing to a String does not fail");
        text
    }
}

/// Reads the status of every FlinCluster on each scrape, so that a deleted cluster leaves no series
/// behind.
impl Collector for Stores<FlinCluster> {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let help = "Whether a condition of a FlinCluster is true";
        let mut family =
            encoder.encode_descriptor("cluster_condition", help, None, MetricType::Gauge)?;

        for cluster in self.all() {
            for condition in cluster.status.iter().flat_map(|status| &status.conditions) {
                let labels = [
                    ("namespace", namespace_of(&*cluster)),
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

/// Reads the status of every FlinQueue on each scrape, so that a deleted queue leaves no series
/// behind.
impl Collector for Stores<FlinQueue> {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let help = "Messages in each FlinQueue, by state";
        let mut family =
            encoder.encode_descriptor("queue_messages", help, None, MetricType::Gauge)?;

        for queue in &self.all() {
            let Some(MessagesStatus { ready, leased, delayed, dead }) = current_messages(queue)
            else {
                continue;
            };

            let namespace = namespace_of(&**queue);
            let name = queue.metadata.name.as_deref().unwrap_or_default();
            for (state, count) in
                [("ready", ready), ("leased", leased), ("delayed", delayed), ("dead", dead)]
            {
                let labels = [("namespace", namespace), ("name", name), ("state", state)];
                ConstGauge::new(count).encode(family.encode_family(&labels)?)?;
            }
        }
        Ok(())
    }
}

/// Returns the queue's message counts, or `None` if the queue is not ready, in which case the
/// counts in its status are stale.
fn current_messages(queue: &FlinQueue) -> Option<MessagesStatus> {
    let status = queue.status.as_ref()?;
    let conditions = &status.collection.conditions;
    let is_ready =
        conditions.iter().any(|entry| entry.type_ == condition::READY && entry.status == "True");
    if is_ready { status.messages } else { None }
}

type ByNamespace<K> = BTreeMap<Option<String>, Store<K>>;

/// The watched resources of one kind across all namespaces. Each watched namespace has its own
/// controller, which contributes one store. Clones share the same stores.
#[derive(Clone, Debug)]
pub(crate) struct Stores<K: Resource<DynamicType = ()> + 'static>(Arc<Mutex<ByNamespace<K>>>);

impl<K: Resource<DynamicType = ()>> Default for Stores<K> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<K: Resource<DynamicType = ()> + Clone> Stores<K> {
    /// Adds a controller's store, replacing the store of any previous controller for the namespace.
    pub(crate) fn insert(&self, namespace: Option<String>, store: Store<K>) {
        self.lock().insert(namespace, store);
    }

    pub(crate) fn all(&self) -> Vec<Arc<K>> {
        self.lock().values().flat_map(Store::state).collect()
    }

    pub(crate) fn clear(&self) {
        self.lock().clear();
    }

    fn lock(&self) -> MutexGuard<'_, ByNamespace<K>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
