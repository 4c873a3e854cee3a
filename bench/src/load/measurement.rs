//! The result of one run of a load generator.

use flin_load::{ErrorCount, Outcome};
use serde::{Deserialize, Serialize};

/// The output of `flin bench -o json` and `flin-bench load`, limited to the fields that are
/// needed here.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Load {
    /// The results of reads and writes together.
    pub all: Latencies,
    /// The number of responses received before the measurement began.
    pub answered_before: u64,
    /// The number of reads that found no value.
    pub misses: u64,
    /// The failed requests, grouped by the kind of error.
    pub errors: Vec<Failed>,
    /// The number of CPUs that the load generator used.
    pub generator_processors: f64,
    /// The maximum number of requests per second that the load generator can reach, if measured.
    pub ceiling_per_second: Option<f64>,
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
pub struct Latencies {
    /// The number of successful requests.
    pub answered: u64,
    /// The number of successful requests per second.
    pub per_second: f64,
    /// The median latency.
    pub p50_us: f64,
    /// The 99th percentile latency.
    pub p99_us: f64,
    /// The 99.9th percentile latency.
    pub p999_us: f64,
}

/// A summary of failed requests.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failed {
    /// The number of failed requests.
    pub count: u64,
    /// The error of the first failed request.
    pub first: String,
}

#[cfg(test)]
mod tests {
    use flin_load::Measurements;

    use super::*;

    #[test]
    fn load_has_the_figures_of_the_measured_time() {
        let mut measurements = Measurements { misses: 1, ..Measurements::default() };
        measurements.reads.answered = 3;
        measurements.reads.in_time = 2;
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
