//! The complete results of one benchmark run, as written to the `--out` JSON file.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::process::Usage;
use super::system::System;
use super::workload::Workload;
use crate::bench::environment::Host;
use crate::bench::spread::Spread;
use crate::load::report::Load;

/// The results of one benchmark.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Report {
    #[serde(flatten)]
    pub(super) host: Host,
    pub(super) flin: String,
    /// The versions of the other stores, by name.
    pub(super) others: BTreeMap<String, String>,
    /// The time to write and sync one page on this disk.
    pub(super) sync_us: u64,
    pub(super) seconds: u32,
    pub(super) rounds: u32,
    /// The maximum requests per second that the generator itself can reach, by workload title.
    pub(super) ceilings: BTreeMap<String, f64>,
    pub(super) runs: Vec<Run>,
}

/// The result of one workload on one store in one round.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Run {
    pub(super) workload: String,
    pub(super) title: String,
    pub(super) system: System,
    /// The round, starting at 1.
    pub(super) round: u32,
    pub(super) per_second: f64,
    pub(super) p50_us: f64,
    pub(super) p99_us: f64,
    pub(super) p999_us: f64,
    /// The CPU time per request, summed over all servers. This field and the following ones include
    /// the warm-up.
    pub(super) cpu_us: f64,
    /// The bytes written to the data disk per byte of keys and values written.
    pub(super) written: Option<f64>,
    /// The number of log syncs per write, summed over all servers.
    pub(super) syncs: Option<f64>,
    /// The number of requests that failed or got no reply, plus reads that found nothing.
    pub(super) errors: u64,
    /// The first error.
    pub(super) error: Option<String>,
    /// The number of CPUs that the generator used.
    pub(super) generator: f64,
}

impl Report {
    /// Returns the spread of a measurement across all rounds of one workload on one store, or
    /// `None` if it was not measured.
    pub(super) fn spread(
        &self,
        title: &str,
        system: System,
        figure: impl Fn(&Run) -> Option<f64>,
    ) -> Option<Spread> {
        let runs = self.runs.iter().filter(|run| run.title == title && run.system == system);
        Spread::of(runs.filter_map(figure))
    }
}

impl Run {
    pub(super) fn new(
        system: System,
        workload: &Workload,
        round: u32,
        load: &Load,
        usage: &Usage,
    ) -> Run {
        let requests = (load.all.answered + load.answered_before).max(1) as f64;
        let entry_bytes = workload.name_bytes() + workload.value_bytes as usize;
        let writes = requests * f64::from(100 - workload.reads) / 100.0;
        let writes = (writes > 0.0).then_some(writes);
        Run {
            workload: workload.id.to_owned(),
            title: workload.title.to_owned(),
            system,
            round,
            per_second: load.all.per_second,
            p50_us: load.all.p50_us,
            p99_us: load.all.p99_us,
            p999_us: load.all.p999_us,
            cpu_us: usage.cpu_us as f64 / requests,
            written: writes
                .zip(usage.written_bytes)
                .map(|(writes, bytes)| bytes as f64 / writes / entry_bytes as f64),
            syncs: writes.zip(usage.syncs).map(|(writes, syncs)| syncs as f64 / writes),
            errors: load.errors.iter().map(|failed| failed.count).sum::<u64>() + load.misses,
            error: load.errors.first().map(|failed| failed.first.clone()),
            generator: load.generator_processors,
        }
    }
}
