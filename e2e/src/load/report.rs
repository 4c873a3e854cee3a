//! The results that a benchmark reports. These types define the JSON output of
//! `flin-e2e bench --out`.

use flin_load::{ErrorCount, Outcome};
use serde::{Deserialize, Serialize};

/// The system under load, and how clients reach it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum System {
    /// Flin, with each client connecting to the node that leads its key.
    FlinRouted,
    /// Flin, accessed through its Service like any plain Redis client would.
    FlinProxied,
    /// A three-member etcd cluster, with each client connected to one member.
    Etcd,
}

impl System {
    /// Returns the name of the store. Both Flin variants write to the same cluster.
    pub(crate) const fn store(self) -> &'static str {
        match self {
            Self::FlinRouted | Self::FlinProxied => "flin",
            Self::Etcd => "etcd",
        }
    }

    /// Returns the name shown in tables.
    pub(crate) const fn title(self) -> &'static str {
        match self {
            Self::FlinRouted => "Flin, routed",
            Self::FlinProxied => "Flin, proxied",
            Self::Etcd => "etcd",
        }
    }
}

/// The mix of requests that each connection sends, one request at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Workload {
    /// Writes only.
    Set,
    /// Linearizable reads only.
    Get,
    /// 95% reads and 5% writes.
    Mixed,
}

impl Workload {
    /// All workloads, in the order in which a round runs them.
    pub(crate) const ALL: [Self; 3] = [Self::Set, Self::Get, Self::Mixed];

    /// Returns the name shown in tables.
    pub(crate) const fn title(self) -> &'static str {
        match self {
            Self::Set => "SET",
            Self::Get => "GET",
            Self::Mixed => "95/5",
        }
    }

    /// Returns the percentage of requests that are writes.
    pub(crate) const fn writes_percent(self) -> u32 {
        match self {
            Self::Set => 100,
            Self::Get => 0,
            Self::Mixed => 5,
        }
    }
}

/// The results of one workload on one system in one round.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Run {
    pub(crate) system: System,
    pub(crate) workload: Workload,
    /// The round number, starting at 1.
    pub(crate) round: u32,
    /// The number of requests that received a response.
    pub(crate) operations: u64,
    pub(crate) seconds: f64,
    pub(crate) per_second: f64,
    pub(crate) p50_us: u64,
    pub(crate) p99_us: u64,
    pub(crate) p999_us: u64,
    pub(crate) max_us: u64,
    /// The number of attempts that had to be retried.
    pub(crate) retries: u64,
}

/// The output of `flin bench -o json` and `flin-e2e load peer`, limited to the fields that are
/// needed here.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Load {
    pub(crate) all: Latencies,
    /// The number of responses received before the measurement began.
    pub(crate) answered_before: u64,
    /// The number of reads that found no value.
    pub(crate) misses: u64,
    pub(crate) errors: Vec<Failed>,
    /// The number of CPUs that the load generator used.
    pub(crate) generator_processors: f64,
    /// The maximum number of requests per second that the load generator can reach, if measured.
    pub(crate) ceiling_per_second: Option<f64>,
}

impl From<Outcome> for Load {
    fn from(outcome: Outcome) -> Load {
        let all = outcome.measurements.all();
        let per_second = outcome.per_second();
        let [p50_us, p99_us, p999_us] = [0.5, 0.99, 0.999]
            .map(|quantile| all.latency_ns.value_at_quantile(quantile) as f64 / 1e3);
        let failed = |ErrorCount { count, first }| Failed { count, first };
        Load {
            all: Latencies { answered: all.answered, per_second, p50_us, p99_us, p999_us },
            answered_before: outcome.answered_before,
            misses: outcome.measurements.misses,
            errors: outcome.measurements.errors.into_values().map(failed).collect(),
            generator_processors: outcome.cpu_seconds / outcome.seconds,
            ceiling_per_second: None,
        }
    }
}

/// The throughput and latency of the successful requests.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Latencies {
    pub(crate) answered: u64,
    pub(crate) per_second: f64,
    pub(crate) p50_us: f64,
    pub(crate) p99_us: f64,
    pub(crate) p999_us: f64,
}

/// A summary of failed requests.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Failed {
    pub(crate) count: u64,
    /// The error of the first failed request.
    pub(crate) first: String,
}

/// The statistics for one second of sustained load.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Second {
    /// The end of this second, in microseconds since the Unix epoch.
    pub(crate) at_us: u64,
    /// The number of writes acknowledged during this second.
    pub(crate) writes: u64,
    /// The number of reads completed during this second. All of them returned a correct value.
    pub(crate) reads: u64,
    /// The number of attempts that had to be retried.
    pub(crate) retries: u64,
    /// The number of those retries that were made by clients that only know the Service.
    pub(crate) proxied_retries: u64,
    /// The longest time that a topology-aware writer went without an acknowledgement, in
    /// milliseconds, including waits that are still ongoing. This counts its requests, their
    /// retries and any reads in between, but not its pauses.
    pub(crate) routed_ms: u64,
    /// The equivalent of `routed_ms` for writers that only know the Service.
    pub(crate) proxied_ms: u64,
}

/// The result of checking that all acknowledged writes were still present at the end.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct DurabilityResult {
    /// The name of the store.
    pub(crate) store: String,
    pub(crate) keys: u64,
    pub(crate) acknowledged: u64,
    pub(crate) maybe: u64,
    /// The number of acknowledged keys whose value was missing or wrong in the final read.
    pub(crate) lost: u64,
    /// The checker's message.
    pub(crate) verdict: String,
}

/// The measurements of how long writes were unavailable after a leader was killed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Outage {
    /// The name of the store.
    pub(crate) store: String,
    /// The number of writers, one per partition.
    pub(crate) writers: u32,
    /// The longest gap between two acknowledged writes of any single writer, in milliseconds.
    pub(crate) longest_ms: u64,
    /// The median of the writers' longest gaps, in milliseconds.
    pub(crate) median_ms: u64,
    /// The number of writers that waited longer than half a second.
    pub(crate) interrupted: u32,
    pub(crate) acknowledged: u64,
    pub(crate) maybe: u64,
    pub(crate) lost: u64,
}

#[cfg(test)]
mod tests {
    use flin_load::Measurements;

    use super::*;

    #[test]
    fn load_report_covers_the_measurement_window() {
        let mut measurements = Measurements { misses: 1, ..Measurements::default() };
        (measurements.reads.answered, measurements.reads.in_time) = (3, 2);
        measurements.reads.latency_ns.saturating_record(10_000_000);
        measurements.errors.insert("failed".into(), ErrorCount { count: 2, first: "no".into() });

        let outcome = Outcome { measurements, seconds: 2.0, answered_before: 1, cpu_seconds: 1.0 };
        let load = Load::from(outcome);
        assert_eq!((load.all.answered, load.answered_before, load.misses), (3, 1, 1));
        assert_eq!((load.all.per_second, load.generator_processors), (1.0, 0.5));
        assert!((load.all.p50_us - 10_000.0).abs() < 10.0, "{load:?}");
        assert_eq!(load.errors, [Failed { count: 2, first: "no".into() }]);
    }
}
