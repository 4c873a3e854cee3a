//! Tests Flin with the Prometheus exporter for Redis, as packaged by Debian.

use std::collections::BTreeSet;
use std::io;
use std::process::Command;
use std::time::{Duration, Instant};

use flin_kit::Process;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::cluster::{Cluster, TIMEOUT};
use super::place::free_ports;
use super::pubsub::connect;

/// The metrics that the panels in the exporter's `grafana_prometheus_redis_dashboard.json` query,
/// without the `redis_` prefix.
const PANEL_METRICS: &str = "blocked_clients commands_duration_seconds_total commands_total \
    connected_clients db_keys db_keys_expiring evicted_keys_total expired_keys_total \
    keyspace_hits_total keyspace_misses_total memory_max_bytes memory_used_bytes \
    net_input_bytes_total net_output_bytes_total uptime_in_seconds";
const OTHER_METRICS: &str = "cpu_sys_seconds_total cpu_user_seconds_total latency_percentiles_usec \
    latency_spike_last master_repl_offset rdb_last_bgsave_status slowlog_length";

async fn scrape(address: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    let mut text = String::new();
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await?;
    stream.read_to_string(&mut text).await?;
    Ok(text)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs prometheus-redis-exporter"]
async fn redis_exporter_has_data_for_every_panel_of_its_dashboard() {
    let cluster = Cluster::start(1, 4, &[("slowlog-threshold-ms", "0")]).await;
    let mut wire = connect(&cluster, 0).await;
    for request in ["SET a x EX 1000", "SET b 1 PX 1", "SET c 1 PX 1", "MGET a a none", "LLEN a"] {
        wire.query(request).await;
    }
    cluster.wait_for_metric(0, "flin_keys_expired_total", 2.0).await;

    let address = format!("127.0.0.1:{}", free_ports()[0]);
    let log = tempfile::NamedTempFile::new().expect("a log file");
    let mut command = Command::new("prometheus-redis-exporter");
    command.args(["-redis.addr", &cluster.resp_address(0), "-web.listen-address", &address]);
    let _exporter = Process::start(&mut command, log.path())
        .expect("prometheus-redis-exporter is missing; `cargo xtask test` installs it");
    let deadline = Instant::now() + TIMEOUT;
    let text = loop {
        match scrape(&address).await {
            Ok(text) => break text,
            Err(error) => assert!(Instant::now() < deadline, "{error}"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    };

    let samples: BTreeSet<_> =
        text.lines().filter_map(|line| line.strip_prefix("redis_")).collect();
    for name in PANEL_METRICS.split(' ').chain(OTHER_METRICS.split(' ')) {
        assert!(
            samples.iter().any(|sample| sample.split([' ', '{']).next() == Some(name)),
            "no {name} in {text}"
        );
    }
    for sample in [
        "up 1",
        "exporter_last_scrape_error{err=\"\"} 0",
        "keyspace_hits_total 2",
        "keyspace_misses_total 1",
        "expired_keys_total 2",
        "db_keys{db=\"db0\"} 1",
        "errors_total{err=\"WRONGTYPE\"} 1",
    ] {
        assert!(samples.contains(sample), "no {sample} in {text}");
    }
}
