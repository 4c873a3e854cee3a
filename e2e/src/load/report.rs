//! What a benchmark reports; these shapes are the JSON of `flin-e2e bench --out`.

use flin_load::{ErrorCount, Outcome};
use serde::{Deserialize, Serialize};

/// The system under load, and how clients reach it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum System {
    /// Flin, every client on the node that leads its key.
    FlinRouted,
    /// Flin through its Service, as any Redis client does it.
    FlinProxied,
    /// Three etcd members, each client on one of them.
    Etcd,
}

impl System {
    /// The name of the store. Both ways to Flin write to the same cluster.
    pub(crate) const fn store(self) -> &'static str {
        match self {
            Self::FlinRouted | Self::FlinProxied => "flin",
            Self::Etcd => "etcd",
        }
    }

    /// The name in tables.
    pub(crate) const fn title(self) -> &'static str {
        match self {
            Self::FlinRouted => "Flin, routed",
            Self::FlinProxied => "Flin, proxied",
            Self::Etcd => "etcd",
        }
    }
}

/// What each connection does, one request after the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Workload {
    /// Writes only.
    Set,
    /// Linearizable reads only.
    Get,
    /// 95 reads to 5 writes.
    Mixed,
}

impl Workload {
    /// All of them, in the order in which a round runs them.
    pub(crate) const ALL: [Self; 3] = [Self::Set, Self::Get, Self::Mixed];

    /// The name in tables.
    pub(crate) const fn title(self) -> &'static str {
        match self {
            Self::Set => "SET",
            Self::Get => "GET",
            Self::Mixed => "95/5",
        }
    }

    /// How many of a hundred requests are writes.
    pub(crate) const fn writes_percent(self) -> u32 {
        match self {
            Self::Set => 100,
            Self::Get => 0,
            Self::Mixed => 5,
        }
    }
}

/// One workload on one system in one round.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Run {
    pub(crate) system: System,
    pub(crate) workload: Workload,
    /// Counted from 1.
    pub(crate) round: u32,
    /// Requests that were answered.
    pub(crate) operations: u64,
    pub(crate) seconds: f64,
    pub(crate) per_second: f64,
    pub(crate) p50_us: u64,
    pub(crate) p99_us: u64,
    pub(crate) p999_us: u64,
    pub(crate) max_us: u64,
    /// Attempts that had to be repeated.
    pub(crate) retries: u64,
}

/// What `flin bench -o json` answers, and `flin-e2e load peer`, as far as it is needed here.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Load {
    pub(crate) all: Latencies,
    /// Answers before the measured part.
    pub(crate) answered_before: u64,
    /// Reads that found nothing.
    pub(crate) misses: u64,
    pub(crate) errors: Vec<Failed>,
    /// Processors that the generator used.
    pub(crate) generator_processors: f64,
    /// Requests per second that the generator reaches at most, if that was measured.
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

/// How many requests were answered, and how soon.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Latencies {
    pub(crate) answered: u64,
    pub(crate) per_second: f64,
    pub(crate) p50_us: f64,
    pub(crate) p99_us: f64,
    pub(crate) p999_us: f64,
}

/// Requests without an answer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Failed {
    pub(crate) count: u64,
    /// Why the first of them had none.
    pub(crate) first: String,
}

/// One second of sustained load.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Second {
    /// When it ended, microseconds since 1970.
    pub(crate) at_us: u64,
    /// Writes acknowledged in it.
    pub(crate) writes: u64,
    /// Reads answered in it, each of them the right value.
    pub(crate) reads: u64,
    /// Attempts that had to be repeated.
    pub(crate) retries: u64,
    /// Those of them by clients that know only the Service.
    pub(crate) proxied_retries: u64,
    /// The longest that a writer that routes itself was or has been without an acknowledgement,
    /// milliseconds: requests and their retries, its reads in between included, its pauses not.
    pub(crate) routed_ms: u64,
    /// The same of a writer that knows only the Service.
    pub(crate) proxied_ms: u64,
}

/// Whether acknowledged writes were there at the end.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct DurabilityResult {
    /// The name of the store.
    pub(crate) store: String,
    pub(crate) keys: u64,
    pub(crate) acknowledged: u64,
    pub(crate) maybe: u64,
    /// Acknowledged keys with a missing or wrong value in the last read.
    pub(crate) lost: u64,
    /// The message of the checker.
    pub(crate) verdict: String,
}

/// How long writes were impossible while a leader was killed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Outage {
    /// The name of the store.
    pub(crate) store: String,
    /// How many writers there were, one per partition.
    pub(crate) writers: u32,
    /// The longest time between two acknowledged writes of any one writer, milliseconds.
    pub(crate) longest_ms: u64,
    /// The same of the median writer.
    pub(crate) median_ms: u64,
    /// How many writers waited longer than half a second.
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
    fn load_has_the_figures_of_the_measured_time() {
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
