//! Exports the counters for the RESP ports and for client memory, which are read on each scrape.

use std::fmt;
use std::sync::Arc;

use flin_dispatch::client_memory::ClientMemory;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType::{Counter, Gauge, Histogram};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::api::resp::{LATENCY_BOUNDS_US, LatencyCounts, Stats};

/// A collector for the RESP ports' counters and for client memory usage.
#[derive(Debug)]
pub(super) struct RespCollector {
    pub(super) stats: Arc<Stats>,
    pub(super) memory: Arc<ClientMemory>,
}

impl Collector for RespCollector {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let RespCollector { stats, memory } = self;
        let mut gauge = |name, help, value: u64| {
            let family = encoder.encode_descriptor(name, help, None, Gauge)?;
            ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX)).encode(family)
        };
        let connections = stats.connections();
        let reserved = memory.reserved_bytes();
        gauge("front_connections", "Open RESP client connections", connections)?;
        gauge("client_memory_bytes", "Memory used by client requests and replies", reserved)?;

        let mut counter = |name, help, count: u64| {
            ConstCounter::new(count).encode(encoder.encode_descriptor(name, help, None, Counter)?)
        };
        for (name, help, count) in [
            ("front_connections_accepted", "Connections accepted", &stats.connections_accepted),
            (
                "front_connections_refused",
                "Connections rejected at the connection limit",
                &stats.connections_refused,
            ),
            ("front_unknown_commands", "Requests for unknown commands", &stats.unknown_commands),
            (
                "front_protocol_errors",
                "Connections closed for protocol errors",
                &stats.protocol_errors,
            ),
            ("front_wrong_passwords", "Failed authentications", &stats.wrong_passwords),
            ("front_input_bytes", "Bytes received", &stats.input_bytes),
            ("front_output_bytes", "Bytes sent", &stats.output_bytes),
        ] {
            counter(name, help, count.get())?;
        }

        let refusals = memory.refusals();
        let slow_clients = memory.slow_clients();
        counter("client_memory_refusals", "Requests rejected for lack of client memory", refusals)?;
        counter("clients_let_go", "Clients disconnected for making no progress", slow_clients)?;

        self.encode_commands(&mut encoder)?;
        self.encode_latency(&mut encoder)
    }
}

impl RespCollector {
    fn encode_commands(&self, encoder: &mut DescriptorEncoder) -> fmt::Result {
        type Count = fn(&crate::api::resp::CommandCounts) -> u64;
        let families: [(&str, &str, Count); 2] = [
            ("front_command_calls", "Calls by command", |counts| counts.calls),
            ("front_command_errors", "Calls that returned an error", |counts| counts.errors),
        ];
        for (name, help, count) in families {
            let mut family = encoder.encode_descriptor(name, help, None, Counter)?;
            for counts in self.stats.commands() {
                let label = [("command", counts.name)];
                ConstCounter::new(count(&counts)).encode(family.encode_family(&label)?)?;
            }
        }
        Ok(())
    }

    fn encode_latency(&self, encoder: &mut DescriptorEncoder) -> fmt::Result {
        let help = "Seconds from decoding a pipeline to having its replies";
        let pipelines =
            encoder.encode_descriptor("front_pipeline_seconds", help, None, Histogram)?;
        encode_histogram(pipelines, &self.stats.latency())?;
        let help = "Seconds until the reply to a command is ready";
        let mut family =
            encoder.encode_descriptor("front_command_seconds", help, None, Histogram)?;
        for counts in self.stats.commands().filter(|counts| counts.calls > 0) {
            let label = [("command", counts.name)];
            encode_histogram(family.encode_family(&label)?, &counts.latency)?;
        }
        Ok(())
    }
}

fn encode_histogram(mut encoder: MetricEncoder, latency: &LatencyCounts) -> fmt::Result {
    let bounds = LATENCY_BOUNDS_US.iter().map(|us| *us as f64 / 1e6).chain([f64::INFINITY]);
    let buckets: Vec<(f64, u64)> = bounds.zip(latency.buckets).collect();
    let count: u64 = latency.buckets.iter().sum();
    encoder.encode_histogram::<NoLabelSet>(latency.sum_us as f64 / 1e6, count, &buckets, None)
}
