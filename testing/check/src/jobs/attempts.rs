//! The checks of retries, dead letters and the end of a job.

use super::anomaly::{Anomaly, AnomalyKind};
use super::job::{Job, earliest};
use super::record::{History, Report, ReportKind};

/// Detects a job that got too many attempts, or became a dead letter after too few. A postponed
/// delivery is not an attempt.
pub(super) fn miscounted(job: &Job<'_>, history: &History) -> Option<Anomaly> {
    let attempts_max = history.settings.attempts_max;

    let deliveries = last_delivery(job);
    let fewest = deliveries.saturating_sub(postponements(job, Report::may_be_accepted));
    if fewest > attempts_max && history.is_configured_at(job.added.from) {
        let reason = format!("had {fewest} attempts in {deliveries} deliveries");
        return Some(job.anomaly(AnomalyKind::WrongAttemptCount, reason));
    }

    let (_, last) = job.seen_dead.first()?;
    let most = last.number.saturating_sub(postponements(job, Report::is_accepted));
    let may_be_rejected =
        job.reports().any(|report| report.kind == ReportKind::Reject && report.may_be_accepted());
    (most < attempts_max && !may_be_rejected).then(|| {
        let reason = format!("died after {most} attempts in {} deliveries", last.number);
        job.anomaly(AnomalyKind::WrongAttemptCount, reason)
    })
}

/// Detects a job that was delivered during the delay after a failure or a postponement.
pub(super) fn retried_early(job: &Job<'_>, history: &History) -> Option<Anomaly> {
    job.reports().filter(|report| report.is_accepted()).find_map(|report| {
        let delay = match report.kind {
            ReportKind::Postpone(delay) => delay,
            ReportKind::Fail if history.is_configured_at(report.span.from) => {
                history.settings.retry_delay
            }
            _ => return None,
        };
        let due = (report.span.from + delay).saturating_sub(history.tolerance);

        let next = job.leases.iter().find(|next| next.delivery.number > report.delivery.number)?;
        (next.granted.to < due).then(|| {
            let reason = format!("was leased by {}, but was not due until {due}", next.granted.to);
            job.anomaly(AnomalyKind::RetriedEarly, reason)
        })
    })
}

/// Detects a job that was delivered again after it had been acknowledged or rejected.
pub(super) fn delivered_after_end(job: &Job<'_>) -> Option<Anomaly> {
    let end = job.reports().find(|report| report.is_final() && report.is_accepted())?;
    let deliveries = last_delivery(job);

    (deliveries > end.delivery.number).then(|| {
        job.anomaly(AnomalyKind::Redelivered, format!("had delivery {deliveries} after {end:?}"))
    })
}

/// Detects a read that did not find a job which was dead and cannot have expired or been cancelled.
pub(super) fn missing_dead_letter(job: &Job<'_>, history: &History) -> Option<Anomaly> {
    let rejections =
        job.reports().filter(|report| report.kind == ReportKind::Reject && report.is_accepted());
    let sightings = job.seen_dead.iter().map(|(read, _)| read.to);
    let dead_by = earliest(rejections.map(|report| report.span.to).chain(sightings));

    let retention = history.settings.dead_retention.saturating_sub(history.tolerance);
    let kept_until = job.queued_until().saturating_add(retention).min(job.may_be_withdrawn_from);

    let read = history.dead_letters.iter().find(|read| {
        let is_found = read.deliveries.iter().any(|delivery| delivery.job == job.number);
        !is_found && read.span.from > dead_by && read.span.to < kept_until
    })?;
    let reason = format!("was dead by {dead_by}, but was not a dead letter at {}", read.span.to);
    Some(job.anomaly(AnomalyKind::MissingDeadLetter, reason))
}

/// Detects a job that left the queue although it cannot have ended, been withdrawn or died.
pub(super) fn lost(job: &Job<'_>, history: &History) -> Option<Anomaly> {
    let message = job.message()?;
    let may_have_ended = job.reports().any(|report| report.is_final() && report.may_be_accepted());

    // Each take without a response may have used an attempt, and the dead letter may have expired
    // before a client read it.
    let unanswered = history.takes.iter().filter(|take| take.deliveries.is_none()).count();
    let attempts = last_delivery(job).saturating_sub(postponements(job, Report::is_accepted));
    let may_have_died = attempts as usize + unanswered >= history.settings.attempts_max as usize;

    if may_have_ended || may_have_died || job.may_be_withdrawn() || !job.seen_dead.is_empty() {
        return None;
    }
    let reason = format!("was message {message}, and disappeared after {attempts} attempts");
    Some(job.anomaly(AnomalyKind::Lost, reason))
}

/// Returns the highest delivery number that a client has seen, or 0 if there is none.
fn last_delivery(job: &Job<'_>) -> u32 {
    let leased = job.leases.iter().map(|lease| lease.delivery);
    let dead = job.seen_dead.iter().map(|(_, delivery)| *delivery);
    leased.chain(dead).map(|delivery| delivery.number).max().unwrap_or(0)
}

/// Returns the number of the job's postponements for which `counts` holds.
fn postponements(job: &Job<'_>, counts: fn(&Report) -> bool) -> u32 {
    let postponed = job.reports().filter(|report| matches!(report.kind, ReportKind::Postpone(_)));
    postponed.map(|report| u32::from(counts(report))).sum()
}
