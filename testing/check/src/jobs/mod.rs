//! Checks the history of a job queue, which has unique ids, retried requests, time limits, pauses,
//! a lease limit and expiring dead letters. [`Schedule`] checks the jobs that a schedule pushed.
//!
//! Clients only know that a request took effect at some time between its invocation and its
//! response, and a request without a response may take effect at any later time. The checker
//! therefore derives bounds from the history, such as the period in which a lease was certainly
//! held, or the earliest time at which a job may have been cancelled. It reports an anomaly only if
//! no timing within these bounds explains the responses.
//!
//! The history must meet these conditions:
//! - All attempts to add a job carry the same token.
//! - All takes with the same sequence number, and all extensions of their leases, ask for the same
//!   duration. A late request then never shortens a lease.
//! - No dead letter is redriven, and no job has a time to live.
//! - The queue is empty at the end.

mod anomaly;
mod attempts;
mod ids;
mod job;
mod leases;
mod record;
mod schedule;

pub use anomaly::{Anomaly, AnomalyKind};
pub use record::{
    Add, AddReply, Cancel, DeadLetters, Delivery, History, PauseChange, Report, ReportKind,
    Settings, Span, Take, Taker,
};
pub use schedule::Schedule;

/// Finds every anomaly in `history`, in O(n²) for n records.
pub fn check(history: &History) -> Vec<Anomaly> {
    let jobs = job::collect(history);
    let mut anomalies = Vec::new();

    for job in &jobs {
        let found = [
            ids::added_twice(job),
            ids::unexpected(job),
            ids::second_holder(job, &jobs),
            ids::conflict_without_holder(job, &jobs, history),
            ids::delivered_after_withdrawal(job),
            leases::shared(job),
            leases::cut_short(job),
            leases::beyond_time_limit(job, history),
            leases::not_recovered(job, history),
            leases::granted_while_paused(job, history),
            attempts::miscounted(job, history),
            attempts::retried_early(job, history),
            attempts::delivered_after_end(job),
            attempts::missing_dead_letter(job, history),
            attempts::lost(job, history),
        ];
        anomalies.extend(found.into_iter().flatten());
    }

    anomalies.extend(leases::over_limit(&jobs, history));
    anomalies
}
