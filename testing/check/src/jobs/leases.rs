//! The checks of when leases begin and end.

use super::anomaly::{Anomaly, AnomalyKind};
use super::job::{Job, Lease, earliest};
use super::record::{History, PauseChange, ReportKind, Span, Take};

/// Detects a delivery that went to two takes, unless one was a retry of the other.
pub(super) fn shared(job: &Job<'_>) -> Option<Anomaly> {
    let is_shared =
        |lease: &&Lease<'_>| lease.takes.windows(2).any(|pair| !pair[0].repeats(pair[1]));
    let lease = job.leases.iter().find(is_shared)?;

    let reason = format!("had delivery {} returned by unrelated takes", lease.delivery.number);
    Some(job.anomaly(AnomalyKind::SharedLease, reason))
}

/// Detects a lease whose receipt was rejected, or whose job was delivered again, before its end.
pub(super) fn cut_short(job: &Job<'_>) -> Option<Anomaly> {
    job.leases.iter().find_map(|lease| {
        // A cancelled job keeps its lease, but can no longer extend it.
        let rejections = lease.reports.iter().filter(|report| {
            let may_be_cancelled = job.may_be_withdrawn_from <= report.span.to;
            !(report.may_be_accepted() || report.kind == ReportKind::Extend && may_be_cancelled)
        });
        let later = job.leases.iter().filter(|next| next.delivery.number > lease.delivery.number);
        let ended_by = earliest(
            rejections.map(|report| report.span.to).chain(later.map(|next| next.granted.to)),
        );

        (ended_by < lease.promised_until).then(|| {
            let reason =
                format!("lost a lease by {ended_by} that lasts until {}", lease.promised_until);
            job.anomaly(AnomalyKind::LeaseCutShort, reason)
        })
    })
}

/// Detects a lease that was still valid after the time limit of its delivery.
pub(super) fn beyond_time_limit(job: &Job<'_>, history: &History) -> Option<Anomaly> {
    let own_limit = job.adds.first()?.time_limit;

    job.leases.iter().find_map(|lease| {
        let has_default = history.is_configured_at(lease.granted.from);
        let limit = own_limit.or(has_default.then_some(history.settings.time_limit))?;
        let deadline = lease.granted.to + limit + history.tolerance;

        (lease.confirmed_until > deadline).then(|| {
            let reason = format!("was leased at {}, after {deadline}", lease.confirmed_until);
            job.anomaly(AnomalyKind::TimeLimitExceeded, reason)
        })
    })
}

/// Detects a retried take that omitted a valid lease of an earlier attempt, or returned additional
/// leases alongside it.
pub(super) fn not_recovered(job: &Job<'_>, history: &History) -> Option<Anomaly> {
    job.leases.iter().find_map(|lease| {
        let first = lease.takes.iter().min_by_key(|take| take.span.to)?;
        let valid_until = lease.promised_until.min(job.may_be_withdrawn_from);
        let differs = |retry: &&Take| {
            let Some(deliveries) = &retry.deliveries else { return false };
            !retry.returned(lease.delivery) || deliveries.iter().any(|new| !first.returned(*new))
        };

        let mut retries = history.takes.iter().filter(|retry| {
            retry.repeats(first) && retry.span.from >= first.span.to && retry.span.to < valid_until
        });
        let retry = retries.find(differs)?;
        let reason = format!("was leased by {first:?}, but the retry was {retry:?}");
        Some(job.anomaly(AnomalyKind::TakeNotRepeated, reason))
    })
}

/// Detects a lease that was granted while the queue was certainly paused.
pub(super) fn granted_while_paused(job: &Job<'_>, history: &History) -> Option<Anomaly> {
    let lease = job.leases.iter().find(|lease| is_paused_throughout(lease.granted, history))?;
    let Span { from, to } = lease.granted;
    Some(job.anomaly(AnomalyKind::LeasedWhilePaused, format!("was leased from {from} to {to}")))
}

fn is_paused_throughout(span: Span, history: &History) -> bool {
    let changes = &history.pause_changes;
    let may_be_undone = |pause: &PauseChange| {
        changes.iter().filter(|change| !change.pauses).any(|resume| {
            let may_follow_pause = !resume.is_confirmed || resume.span.to >= pause.span.from;
            may_follow_pause && resume.span.from <= span.to
        })
    };

    let mut pauses = changes.iter().filter(|change| change.pauses && change.is_confirmed);
    pauses.any(|pause| pause.span.to < span.from && !may_be_undone(pause))
}

/// Detects a moment at which more leases were certainly held than the limit allows. Leases that may
/// predate the limit are not counted.
pub(super) fn over_limit(jobs: &[Job<'_>], history: &History) -> Option<Anomaly> {
    let leases: Vec<_> = jobs
        .iter()
        .flat_map(|job| &job.leases)
        .filter(|lease| history.is_configured_at(lease.granted.from))
        .collect();

    // The number of leases only grows at the start of a lease.
    leases.iter().map(|lease| lease.granted.to).find_map(|time| {
        let held = leases.iter().filter(|lease| lease.is_held_at(time));
        let holders: Vec<_> = held.map(|lease| lease.delivery.job).collect();

        (holders.len() > history.settings.leases_max).then(|| Anomaly {
            kind: AnomalyKind::LeaseLimitExceeded,
            reason: format!("the jobs {holders:?} were all leased at {time}"),
        })
    })
}
