//! Checks the histories of all workloads at the end of a run.

use flin_check::linear::{self, FailureKind, Limits, Operation};
use flin_check::list_append;

use super::{Run, RunOutcome};
use crate::panics::Panic;

/// The linearizability checker's step budget for one object.
const STEPS_MAX: u64 = 5_000_000;

impl Run<'_> {
    /// Checks the histories and returns the run's outcome.
    pub(super) fn finish(mut self, panic: Option<Panic>) -> RunOutcome {
        let history = self.key_history.operations();
        self.check_linearizability(&history);
        self.check_serializability();
        self.check_pipelines();
        self.count_deliveries();

        let anomalies = [
            self.key_history.unexpected_replies(),
            self.stream_history.anomalies(),
            self.topic_history.anomalies(),
            self.sorted_set_history.anomalies(),
            self.pop_history.anomalies(),
            self.document_history.anomalies(),
        ];
        // The queue, job and hash histories are only complete after the final drain.
        let is_drained = !self.simulator.invariants.is_violated() && self.has_queues();
        let drained = is_drained.then(|| {
            [
                self.queue_history.anomalies(),
                self.job_history.anomalies(),
                self.field_history.anomalies(),
            ]
        });
        for anomaly in anomalies.into_iter().chain(drained.into_iter().flatten()).flatten() {
            self.report_violation(anomaly);
        }

        let now_us = self.simulator.time.now_us();
        for operation in &history {
            let text = format!("{operation:?}");
            self.simulator.trace.mix(now_us, u64::from(crc32fast::hash(text.as_bytes())));
        }

        let violations = self.simulator.invariants.violations().to_vec();
        for violation in &violations {
            self.simulator.log(format!("VIOLATION: {violation}"));
        }

        RunOutcome {
            plan: self.plan.clone(),
            violations,
            panic,
            counts: self.simulator.invariants.counts,
            initial_elections: self.initial_elections,
            coverage: std::mem::take(&mut self.simulator.coverage),
            commit_coverage: self.coordinators.coverage.take(),
            history,
            duration_us: now_us,
            trace: self.simulator.trace,
        }
    }

    fn count_deliveries(&mut self) {
        let counts = &mut self.simulator.invariants.counts;
        counts.queue_messages = self.queue_history.deliveries();
        counts.jobs = self.job_history.deliveries();
        counts.ticks = self.job_history.ticks();
        counts.stream_entries = self.stream_history.deliveries() as u64;
        counts.topic_entries = self.topic_history.deliveries() as u64;
        counts.sorted_set_members = self.sorted_set_history.deliveries() as u64;
        counts.document_appends = self.document_history.checked_appends();
        counts.ended_fields = self.field_history.ended() as u64;
        counts.blocking_pops = self.pop_history.deliveries();
        counts.woken_pops = self.pop_history.woken();
    }

    fn check_serializability(&mut self) {
        let history = self.transaction_history.transactions.take();
        self.simulator.invariants.counts.scripts = self.transaction_history.scripts.get();
        let acknowledged = history.iter().filter(|transaction| {
            transaction.outcome == flin_check::Outcome::Acknowledged
                && transaction.operations.len() > 1
        });
        self.simulator.invariants.counts.transactions = acknowledged.count() as u64;
        if let Err(anomaly) = list_append::check(&history) {
            self.report_violation(anomaly.to_string());
        }

        self.simulator.invariants.counts.flushes = self.flush_history.flushes();
        self.simulator.invariants.counts.renames = self.rename_history.renames();
        if let Some(anomaly) = self.flush_history.anomaly().or(self.rename_history.anomaly()) {
            self.report_violation(anomaly);
        }
    }

    fn check_pipelines(&mut self) {
        let counts = &mut self.simulator.invariants.counts;
        if let Some(anomaly) = self.pipeline_history.check(&self.simulator.availability, counts) {
            self.report_violation(anomaly);
        }
    }

    fn check_linearizability(&mut self, history: &[Operation]) {
        let clock_error_us = self.keyspace.clock_error_max_us();
        let failures =
            match linear::check(history, &Limits { clock_error_us, steps_max: STEPS_MAX }) {
                Ok(failures) => failures,
                Err(invalid) => return self.report_violation(invalid.to_string()),
            };
        for failure in failures {
            match failure.kind {
                FailureKind::NotLinearizable => self.report_violation(failure.to_string()),
                // An undecided check is counted in the report, but is not a violation.
                FailureKind::Undecided => self.simulator.invariants.counts.undecided += 1,
            }
        }
    }
}
