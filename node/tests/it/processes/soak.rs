//! Steady load for minutes or hours, while one node after the other is away for half a minute.

use std::time::Duration;

use flin_load::{End, KeyDistribution, Outcome, Plan};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, sleep, sleep_until};

use super::cluster::Cluster;

const AWAY: Duration = Duration::from_secs(30);
/// Long enough for the log to reach its budget, and for several compactions.
const MAXIMUM_TIME: Duration = Duration::from_secs(60);
const LONG_WAIT_NS: u64 = 500_000_000;
const MEMORY_BYTES: f64 = (1 << 30) as f64;

pub(super) fn plan(cluster: &Cluster, time: Duration, rate: Option<u32>) -> Plan {
    Plan {
        // This node stays, so every error and every wait is the cluster's.
        servers: vec![cluster.resp_address(0)],
        cluster: false,
        connector: flin_load::Connector::plain(),
        user: None,
        password: None,
        connections: 128,
        pipeline: 8,
        threads: 1,
        reads_percent: 10,
        prefix: "soak:".into(),
        keys: 100_000,
        distribution: KeyDistribution::Uniform,
        value_bytes: 1 << 10,
        rate,
        fill: true,
        warm_up: Duration::ZERO,
        end: End::After(time),
        verify: true,
        timeout: Duration::from_secs(30),
    }
}

fn start_load(plan: Plan) -> JoinHandle<Outcome> {
    spawn_blocking(move || flin_load::run(&plan, |_| {}).expect("the load starts"))
}

async fn assert_steady(cluster: &Cluster) {
    for node in 0..3 {
        let peak = cluster.metric(node, "flin_process_resident_peak_bytes").await;
        println!("node {node}: at most {:.0} MiB of memory", peak / f64::from(1 << 20));
        assert!(peak < MEMORY_BYTES);
        assert_eq!(cluster.metric(node, "flin_snapshots_installed_total").await, 0.0);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: three minutes of load, or as many as SOAK_MINUTES says"]
async fn node_that_was_away_catches_up_from_the_log_under_steady_load() {
    let minutes = std::env::var("SOAK_MINUTES").map_or(3, |text| text.parse().expect("minutes"));
    let time = Duration::from_secs(60 * minutes);
    let mut cluster = Cluster::start(3, 64, &[("memory-bytes", "1GiB")]).await;
    let most = start_load(plan(&cluster, MAXIMUM_TIME, None)).await.expect("it ended");
    // At a higher rate a node misses more than a log of the default budget keeps.
    let rate = ((most.per_second() * 0.7) as u32).min(20_000);
    let (begin, load) = (Instant::now(), start_load(plan(&cluster, time, Some(rate))));
    for (minute, node) in (1..minutes).step_by(10).zip([1, 2].into_iter().cycle()) {
        sleep_until(begin + Duration::from_secs(60 * minute)).await;
        assert_steady(&cluster).await;
        cluster.terminate(node).await;
        sleep(AWAY).await;
        let back = Instant::now();
        cluster.launch(node);
        cluster.ready().await;
        println!("node {node} was ready after {:.1?}", back.elapsed());
    }
    let measured = load.await.expect("it ended").measurements;
    let all = measured.all();
    let ms = |quantile| all.latency_ns.value_at_quantile(quantile) / 1_000_000;
    println!(
        "{} requests at {rate}/s: p50 {} ms, p99 {} ms, the longest {} ms, {} over 500 ms",
        all.answered,
        ms(0.5),
        ms(0.99),
        ms(1.0),
        all.latency_ns.count_between(LONG_WAIT_NS, u64::MAX)
    );
    assert!(measured.wrong.is_empty(), "{:?}", measured.wrong);
    assert!(measured.errors.is_empty(), "{:?}", measured.errors);
    assert_steady(&cluster).await;
}
