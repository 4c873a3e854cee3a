//! Aggregates the results of many runs.

use std::collections::BTreeMap;
use std::fmt;

use crate::coverage::Coverage;
use crate::fault::Role;
use crate::invariants::Counts;
use crate::plan::PlanSize;
use crate::run::RunOutcome;
use crate::workload::commit_faults::CommitCoverage;

/// The aggregated results of many runs.
#[derive(Clone, Debug)]
pub struct Report {
    /// The number of runs.
    pub seeds: u64,
    size: PlanSize,
    failed: u64,
    operations: u64,
    unknown: u64,
    duration_us: u64,
    counts: Counts,
    coverage: Coverage,
    commit_coverage: CommitCoverage,
}

impl Report {
    /// Creates an empty report.
    pub fn new(size: PlanSize) -> Self {
        Report {
            seeds: 0,
            size,
            failed: 0,
            operations: 0,
            unknown: 0,
            duration_us: 0,
            counts: Counts::default(),
            coverage: Coverage::new(),
            commit_coverage: CommitCoverage::new(),
        }
    }

    /// Adds a run's outcome to the totals.
    pub fn add(&mut self, outcome: &RunOutcome) {
        self.seeds += 1;
        self.failed += u64::from(!outcome.violations.is_empty());
        self.operations += outcome.history.len() as u64;
        self.unknown += outcome.unknown() as u64;
        self.duration_us += outcome.duration_us;
        self.counts.add(&outcome.counts);
        for (fault, count) in &outcome.commit_coverage {
            *self.commit_coverage.entry(*fault).or_default() += count;
        }
        for (fault, count) in &outcome.coverage {
            *self.coverage.entry(*fault).or_default() += count;
        }
    }

    /// Returns how often each kind of fault was injected into each role.
    fn by_kind(&self) -> BTreeMap<&'static str, [u64; Role::ALL.len()]> {
        let mut table = BTreeMap::new();
        for ((kind, role), count) in &self.coverage {
            let row: &mut [u64; Role::ALL.len()] = table.entry(*kind).or_default();
            let column = Role::ALL.iter().position(|known| known == role).unwrap_or(0);
            row[column] += count;
        }
        table
    }

    /// Formats the report as JSON.
    pub fn to_json(&self) -> String {
        let counts = self.counts.named().map(|(name, value)| format!("    \"{name}\": {value}"));
        let faults = self.by_kind().into_iter().map(|(kind, row)| {
            let roles = Role::ALL.iter().zip(row);
            let roles: Vec<_> = roles.map(|(role, n)| format!("\"{role}\": {n}")).collect();
            format!("    \"{kind}\": {{{}}}", roles.join(", "))
        });
        format!(
            "{{\n  \"seeds\": {},\n  \"failed\": {},\n  \"operations_per_seed\": {},\n  \
             \"faults_per_seed\": {},\n  \"operations_checked\": {},\n  \
             \"operations_of_unknown_outcome\": {},\n  \"deliveries\": {},\n  \"virtual_seconds\": \
             {},\n  \"counts\": {{\n{}\n  }},\n  \"faults\": {{\n{}\n  }}\n}}\n",
            self.seeds,
            self.failed,
            self.size.operations,
            self.size.faults,
            self.operations,
            self.unknown,
            self.counts.deliveries(),
            self.duration_us / 1_000_000,
            counts.collect::<Vec<_>>().join(",\n"),
            faults.collect::<Vec<_>>().join(",\n"),
        )
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "\n{} seeds, {} failed; {} operations checked ({} of unknown outcome), {} messages and \
             entries delivered, in {} s of simulated time",
            self.seeds,
            self.failed,
            self.operations,
            self.unknown,
            self.counts.deliveries(),
            self.duration_us / 1_000_000
        )?;
        let counts: Vec<_> =
            self.counts.named().map(|(name, value)| format!("{value} {name}")).collect();
        writeln!(f, "{}\n", counts.join(", "))?;

        write!(f, "{:<24}", "fault")?;
        for role in Role::ALL {
            write!(f, "{:>14}", role.to_string())?;
        }
        for (kind, row) in self.by_kind() {
            write!(f, "\n{kind:<24}")?;
            for count in row {
                write!(f, "{count:>14}")?;
            }
        }

        write!(f, "\n\nfaults of coordinators, by step")?;
        let mut last_step = None;
        for ((step, fault), count) in &self.commit_coverage {
            if last_step.replace(step) != Some(step) {
                write!(f, "\n{step:<8}")?;
            }
            write!(f, "{count:>7} {fault:?}")?;
        }
        Ok(())
    }
}
