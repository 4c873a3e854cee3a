//! Measures the load from this node's Redis clients over the last second. The node includes this
//! load in its reports to all other nodes.

use std::sync::Arc;
use std::time::Duration;

use flin_commands::{Command, Flag};
use flin_dispatch::Services;
use flin_groups::routing::cluster_view::ClusterView;
use flin_proto::peer::NodeLoad;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};

use super::Metrics;
use crate::api::resp::{LATENCY_BOUNDS_US, Stats, percentile_us};

type Buckets = [u64; LATENCY_BOUNDS_US.len() + 1];

/// The counters for all commands at one point in time.
#[derive(Default)]
struct Totals {
    calls: u64,
    transactions: u64,
    spanning: u64,
    routed: u64,
    /// The busy time, averaged over the event loops.
    busy: Duration,
    /// The latency histogram. It excludes blocking commands, which spend most of their time waiting
    /// for data.
    latency: Buckets,
}

/// Measures the load once per second. Never returns.
pub(crate) async fn measure(
    metrics: Arc<Metrics>,
    services: Arc<Services>,
    loops: Handle,
    cluster_view: Arc<ClusterView>,
) {
    let stats = &metrics.resp;
    let mut before = Totals::of(stats, &services, &loops);
    let mut since = Instant::now();
    loop {
        sleep(Duration::from_secs(1)).await;
        let totals = Totals::of(stats, &services, &loops);
        let seconds = std::mem::replace(&mut since, Instant::now()).elapsed().as_secs_f64();
        let rate = |count: u64| (count as f64 / seconds).round();
        let busy_seconds = totals.busy.saturating_sub(before.busy).as_secs_f64();
        let latency = std::array::from_fn(|at| totals.latency[at] - before.latency[at]);

        metrics.loops_busy_seconds.inc_by(busy_seconds);
        cluster_view.set_own_load(NodeLoad {
            commands_per_second: rate(totals.calls - before.calls) as u64,
            transactions_per_second: rate(totals.transactions - before.transactions) as u32,
            spanning_per_second: rate(totals.spanning - before.spanning) as u32,
            p99_us: p99_us(latency, stats.take_recent_max_us()),
            connections: stats.connections(),
            routed_commands_per_second: rate(totals.routed - before.routed) as u64,
            busy_percent: (busy_seconds / seconds * 100.0) as u32,
        });
        before = totals;
    }
}

impl Totals {
    fn of(stats: &Stats, services: &Services, loops: &Handle) -> Totals {
        let loops = loops.metrics();
        let busy = (0..loops.num_workers()).map(|worker| loops.worker_total_busy_duration(worker));
        let busy = busy.sum::<Duration>() / loops.num_workers() as u32;

        let routed = services.routed_requests();
        let (transactions, spanning) = stats.transactions.totals();
        let mut totals = Totals { transactions, spanning, routed, busy, ..Totals::default() };
        for (command, counts) in Command::all().iter().zip(stats.commands()) {
            totals.calls += counts.calls;
            if !command.has(Flag::Blocking) {
                let sums = totals.latency.iter_mut().zip(counts.latency.buckets);
                sums.for_each(|(sum, count)| *sum += count);
            }
        }
        totals
    }
}

fn p99_us(buckets: Buckets, max_us: u64) -> u64 {
    percentile_us(&buckets, 990, max_us)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentile_falls_within_its_bucket_and_never_exceeds_the_longest_latency() {
        let p99 = |counts: &[(usize, u64)], max_us| {
            let mut buckets = Buckets::default();
            counts.iter().for_each(|(at, count)| buckets[*at] = *count);
            p99_us(buckets, max_us)
        };
        assert_eq!(p99(&[], 0), 0);
        assert_eq!(p99(&[(0, 99), (9, 1)], 90_000), 100);
        assert_eq!(p99(&[(0, 98), (4, 2)], 2_500), 1_750);
        assert_eq!(p99(&[(0, 9), (13, 1)], 1_200_000), 1_200_000);
        assert_eq!(p99(&[(LATENCY_BOUNDS_US.len(), 1)], 9_000_000), 9_000_000);
    }
}
