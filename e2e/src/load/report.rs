//! The results that a benchmark reports. These types define the JSON output of
//! `flin-e2e bench --out`.

use flin_bench::load::store::System;
use serde::{Deserialize, Serialize};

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
            Self::Mixed => "95% GET, 5% SET",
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
