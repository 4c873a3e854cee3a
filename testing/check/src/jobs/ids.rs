//! The checks of tokens and unique ids.

use super::anomaly::{Anomaly, AnomalyKind};
use super::job::Job;
use super::record::{AddReply, History};

/// Detects a job whose token did not make a retry harmless.
pub(super) fn added_twice(job: &Job<'_>) -> Option<Anomaly> {
    let replies: Vec<_> = job.replies().collect();
    let reason = if job.messages.len() > 1 {
        format!("has the messages {:?}", job.messages)
    } else if replies.iter().any(|reply| *reply != replies[0]) {
        format!("got the replies {replies:?}")
    } else {
        return None;
    };
    Some(job.anomaly(AnomalyKind::AddedTwice, reason))
}

/// Detects a job that was in the queue although it was a duplicate or was never sent.
pub(super) fn unexpected(job: &Job<'_>) -> Option<Anomaly> {
    let message = job.message().filter(|_| !job.may_exist())?;
    let reason = format!("is message {message}, but the queue did not accept the job");
    Some(job.anomaly(AnomalyKind::Unexpected, reason))
}

/// Detects a job that was added while an earlier job with the same unique id was still queued.
pub(super) fn second_holder(job: &Job<'_>, jobs: &[Job<'_>]) -> Option<Anomaly> {
    if job.replaces() {
        return None;
    }

    let holder = job.rivals(jobs).find(|rival| {
        let holds_id_until = rival.queued_until().min(rival.may_be_withdrawn_from);
        rival.precedes(job) && holds_id_until > job.added.to
    })?;
    let reason =
        format!("was added by {}, while job {} was still queued", job.added.to, holder.number);
    Some(job.anomaly(AnomalyKind::SecondHolder, reason))
}

/// Detects a "duplicate" or "replaced" reply although no fitting job can have held the id.
pub(super) fn conflict_without_holder(
    job: &Job<'_>,
    jobs: &[Job<'_>],
    history: &History,
) -> Option<Anomaly> {
    let reply = job.replies().find(|reply| !matches!(reply, AddReply::Added(_)))?;
    let may_be_holder = |rival: &Job<'_>| {
        let fits_reply = match reply {
            AddReply::Duplicate(message) => rival.message().is_none_or(|own| own == message),
            _ => !job.precedes(rival),
        };
        fits_reply
            && rival.added.from <= job.added.to
            && rival.released_id_by(history) >= job.added.from
    };
    if job.rivals(jobs).any(may_be_holder) {
        return None;
    }

    let reason = format!("got the reply {reply:?} at {}", job.added.to);
    Some(job.anomaly(AnomalyKind::ConflictWithoutHolder, reason))
}

/// Detects a lease that was granted after the job had been cancelled or replaced. An earlier lease
/// may continue.
pub(super) fn delivered_after_withdrawal(job: &Job<'_>) -> Option<Anomaly> {
    let lease = job.leases.iter().find(|lease| lease.granted.from > job.lost_id_by)?;
    let reason = format!(
        "lost its id by {}, but was leased at or after {}",
        job.lost_id_by, lease.granted.from
    );
    Some(job.anomaly(AnomalyKind::DeliveredAfterWithdrawal, reason))
}
