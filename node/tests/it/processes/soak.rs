//! A soak test that applies a steady load for minutes or hours, while the leader and a follower
//! take turns being down for 30 seconds.

use std::time::Duration;

use flin_load::{End, KeyDistribution, Outcome, Plan, Progress, Stage};
use redis::aio::MultiplexedConnection;
use tokio::sync::watch;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, sleep, sleep_until};

use super::cluster::Cluster;

const DOWNTIME: Duration = Duration::from_secs(30);
/// The minimum time for measuring the maximum rate. It is long enough for the log to reach its
/// budget and for several compactions to run.
const RATE_MEASUREMENT_TIME_MIN: Duration = Duration::from_secs(60);
/// How long a node may take to catch up. Catching up yields to client requests, so it takes longer
/// when the host is slow.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(300);
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
const PROBE_PAUSE: Duration = Duration::from_millis(20);
const PROBE_KEYS: u32 = 8;
const LONG_WAIT_NS: u64 = 500_000_000;
/// The load as a fraction of the maximum rate.
const LOAD_SHARE: f64 = 0.4;
const MEMORY_BYTES: f64 = (1 << 30) as f64;

pub(super) fn plan(cluster: &Cluster, time: Duration, rate: Option<u32>) -> Plan {
    Plan {
        servers: vec![cluster.resp_address(0)],
        cluster: false,
        unordered: false,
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

/// Starts the load. The returned receiver reports its progress once the keys have been populated.
fn start_load(plan: Plan) -> (JoinHandle<Outcome>, watch::Receiver<Option<Progress>>) {
    let (sender, progress) = watch::channel(None);
    let publish = move |now: Progress| {
        sender.send_replace(Some(now).filter(|now| now.stage == Stage::Measure));
    };
    (spawn_blocking(move || flin_load::run(&plan, publish).expect("the load starts")), progress)
}

/// Measures the highest rate that the cluster sustains. A longer soak test uses a longer warm-up
/// and a longer measurement.
async fn maximum_rate(plan: Plan, soak_time: Duration) -> f64 {
    let time = (soak_time / 40).max(RATE_MEASUREMENT_TIME_MIN);
    let plan = Plan { warm_up: soak_time / 120, end: End::After(time), ..plan };
    let rate = start_load(plan).0.await.expect("it ended").per_second();
    println!("the maximum is {rate:.0} requests/s");
    rate
}

/// Sends small batches of writes from an additional client for one report interval, and returns the
/// highest latency.
async fn longest_wait(probe: &mut MultiplexedConnection) -> Duration {
    let end = Instant::now() + REPORT_INTERVAL;
    let mut longest = Duration::ZERO;
    for round in (0_u32..).take_while(|_| Instant::now() < end) {
        let mut writes = redis::pipe();
        for key in 0..PROBE_KEYS {
            writes.set(format!("probe:{}", round * PROBE_KEYS + key), round);
        }
        let sent = Instant::now();
        writes.exec_async(probe).await.expect("the probe writes");
        longest = longest.max(sent.elapsed());
        sleep(PROBE_PAUSE).await;
    }
    longest
}

/// Prints a line for each interval until the load finishes, and returns the probe's longest wait.
///
/// A cluster stall shows up in the probe's wait. A host that has become too slow for the rate shows
/// up only in the backlog, which is how far the load has fallen behind its schedule.
async fn report(
    mut probe: MultiplexedConnection,
    progress: watch::Receiver<Option<Progress>>,
    rate: u32,
) -> Duration {
    let mut longest = Duration::ZERO;
    let mut before = (0.0, 0.0, 0);
    while progress.has_changed().is_ok() {
        let wait = longest_wait(&mut probe).await;
        longest = longest.max(wait);
        let Some(Progress { elapsed, answered, slow, .. }) = *progress.borrow() else { continue };
        let seconds = elapsed.as_secs_f64();
        let answered = answered as f64;
        println!(
            "{seconds:5.0} s: {:6.0} requests/s, backlog {:5.1} s, longest wait {:4} ms, {:5} slow",
            (answered - before.1) / (seconds - before.0),
            seconds - answered / f64::from(rate),
            wait.as_millis(),
            slow - before.2
        );
        before = (seconds, answered, slow);
    }
    longest
}

async fn assert_steady(cluster: &Cluster) {
    for node in 0..3 {
        let peak = cluster.metric(node, "flin_process_resident_peak_bytes").await;
        let now = cluster.metric(node, "flin_process_resident_bytes").await;
        let [now_mib, peak_mib] = [now, peak].map(|bytes| bytes / f64::from(1 << 20));
        println!("node {node}: {now_mib:.0} MiB of memory, at most {peak_mib:.0}");
        assert!(peak < MEMORY_BYTES);
        assert_eq!(cluster.metric(node, "flin_snapshots_installed_total").await, 0.0);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: three minutes of load, or as many as SOAK_MINUTES says"]
async fn node_that_was_down_catches_up_from_the_log_under_steady_load() {
    let minutes = std::env::var("SOAK_MINUTES").map_or(3, |text| text.parse().expect("minutes"));
    let time = Duration::from_secs(60 * minutes);
    let mut cluster = Cluster::start(3, 64, &[("memory-bytes", "1GiB")]).await;
    let leader = cluster.leader(0).await;

    // Clients connect to the node that stays up, so every error and every delay is caused by the
    // cluster.
    let follower = (leader + 1) % 3;
    let entry = (leader + 2) % 3;
    let plan = Plan { servers: vec![cluster.resp_address(entry)], ..plan(&cluster, time, None) };
    // Cap the rate, because a stopped node would otherwise miss more entries than the log keeps
    // with its default budget.
    let rate = ((maximum_rate(plan.clone(), time).await * LOAD_SHARE) as u32).min(20_000);

    let begin = Instant::now();
    let (load, progress) = start_load(Plan { rate: Some(rate), ..plan });
    let report = tokio::spawn(report(cluster.redis(entry).await, progress, rate));
    for (minute, node) in (1..minutes).step_by(10).zip([leader, follower].into_iter().cycle()) {
        sleep_until(begin + Duration::from_secs(60 * minute)).await;
        assert_steady(&cluster).await;
        println!("node {node} stops, and node {} leads", cluster.leader(entry).await);
        cluster.terminate(node).await;
        sleep(DOWNTIME).await;
        let back = Instant::now();
        cluster.launch(node);
        cluster.ready_within(CATCH_UP_TIMEOUT).await;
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
    println!("{:.2}% took 100 ms or more", 100.0 * all.slow as f64 / all.answered as f64);
    println!("the probe waited at most {:.0?}", report.await.expect("it ended"));

    assert!(measured.wrong.is_empty(), "{:?}", measured.wrong);
    assert!(measured.errors.is_empty(), "{:?}", measured.errors);
    assert_steady(&cluster).await;
}
