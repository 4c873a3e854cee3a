//! A node's metrics, served at `/metrics` in the OpenMetrics text format. Every metric name starts
//! with `flin_`.
//!
//! Replication metrics are in [`RaftMetrics`], and balancer metrics are in [`RebalanceMetrics`].
//! The RESP ports keep their own counters, which [`resp`] reads on each scrape. Likewise,
//! [`process`] reads the operating system's counters.

pub(crate) mod load;
mod process;
mod resp;
mod running;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use flin_dispatch::client_memory::ClientMemory;
use flin_groups::membership::rebalance::RebalanceMetrics;
use flin_groups::metrics::RaftMetrics;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::Registry;

use crate::api::auth::AuthMetrics;
use crate::api::listener::TlsMetrics;
use crate::api::resp::Stats;

/// All of a node's metrics, and the registry that encodes them.
pub struct Metrics {
    /// The replication metrics.
    pub core: RaftMetrics,
    /// The balancer's metrics.
    pub rebalance: RebalanceMetrics,
    /// The authentication metrics.
    pub auth: AuthMetrics,
    /// The metrics of the RESP ports.
    pub resp: Arc<Stats>,
    /// The memory that clients use.
    pub client_memory: Arc<ClientMemory>,
    /// The registry that [`crate::api::http::routes`] serves.
    pub registry: Arc<Registry>,
    pub(crate) tls: TlsMetrics,
    pub(crate) running: running::RunningCollector,
    pub(crate) leaderless: Gauge,
    pub(crate) scrubs: Counter,
    pub(crate) loops_busy_seconds: Counter<f64, AtomicU64>,
}

impl Metrics {
    /// Creates all metrics at zero, with a client memory limit of `client_memory_bytes`.
    pub fn new(client_memory_bytes: u64) -> Arc<Self> {
        let resp = Arc::new(Stats::default());
        let client_memory = ClientMemory::new(client_memory_bytes);
        let mut registry = Registry::with_prefix("flin");
        let build = Info::new([("version", env!("CARGO_PKG_VERSION"))]);
        registry.register("build", "The running version", build);

        let core = RaftMetrics::register(&mut registry);
        let auth = AuthMetrics::register(&mut registry);
        let rebalance = RebalanceMetrics::register(&mut registry);
        registry.register_collector(Box::new(resp::RespCollector {
            stats: resp.clone(),
            memory: client_memory.clone(),
        }));
        registry.register_collector(Box::new(process::ProcessCollector));
        resp.transactions.register(&mut registry);

        let running = running::RunningCollector::default();
        let leaderless = Gauge::default();
        registry.register_collector(Box::new(running.clone()));
        let help = "Partitions for which this node knows no leader";
        registry.register("partitions_leaderless", help, leaderless.clone());
        let scrubs = Counter::default();
        registry.register(
            "scrubs",
            "Full scans of the data that found no corruption",
            scrubs.clone(),
        );
        let loops_busy_seconds = Counter::default();
        let help = "Average time that the event loops were busy";
        registry.register("event_loop_busy_seconds", help, loops_busy_seconds.clone());
        let tls = TlsMetrics::register(&mut registry);

        let registry = Arc::new(registry);
        Arc::new(Metrics {
            auth,
            tls,
            running,
            leaderless,
            scrubs,
            loops_busy_seconds,
            core,
            rebalance,
            resp,
            client_memory,
            registry,
        })
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text::encode;

    use super::*;

    #[test]
    fn metrics_have_the_expected_names() {
        let metrics = Metrics::new(1 << 20);
        let mut text = String::new();
        encode(&mut text, &metrics.registry).unwrap();
        for line in [
            "flin_build_info{version=",
            "flin_log_syncs_total 0\n",
            "flin_log_sync_seconds_count 0\n",
            "flin_process_resident_bytes ",
            "flin_rebalance_moving 0\n",
            "flin_rebalance_replicas_left 0\n",
            "flin_rebalance_bytes_left 0\n",
            "flin_rebalance_moves_finished_total 0\n",
            "flin_rebalance_moves_undone_total 0\n",
            "flin_data_bytes 0\n",
            "flin_front_connections 0\n",
            "flin_client_memory_bytes 0\n",
            "flin_client_memory_refusals_total 0\n",
            "flin_clients_let_go_total 0\n",
            "flin_front_command_calls_total{command=\"get\"} 0\n",
            "flin_front_pipeline_seconds_bucket{le=\"+Inf\"} 0\n",
        ] {
            assert!(text.contains(line), "{line} is not in\n{text}");
        }
        assert!(text.ends_with("# EOF\n"));
    }
}
