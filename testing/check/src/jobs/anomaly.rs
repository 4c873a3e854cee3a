//! The result of a job queue check.

use std::fmt;

/// An anomaly found in a job queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Anomaly {
    /// The kind of anomaly.
    pub kind: AnomalyKind,
    /// The evidence.
    pub reason: String,
}

/// The kinds of anomaly that a job queue can have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AnomalyKind {
    /// A retried request to add a job took effect again, or got another result.
    AddedTwice,
    /// A job was delivered although it was never added.
    Unexpected,
    /// A job was added while another queued job held its unique id.
    SecondHolder,
    /// A job was a duplicate or a replacement although no job can have held its unique id.
    ConflictWithoutHolder,
    /// A job was delivered after it had been cancelled or replaced.
    DeliveredAfterWithdrawal,
    /// One delivery went to two different requests.
    SharedLease,
    /// A lease ended too early.
    LeaseCutShort,
    /// A lease lasted beyond the job's time limit.
    TimeLimitExceeded,
    /// A retried take did not return the leases of the earlier attempt.
    TakeNotRepeated,
    /// A lease was granted while the queue was paused.
    LeasedWhilePaused,
    /// More jobs were leased at the same time than the limit allows.
    LeaseLimitExceeded,
    /// A job got too many or too few attempts.
    WrongAttemptCount,
    /// A job was retried before its delay had elapsed.
    RetriedEarly,
    /// A job was delivered after it had been acknowledged or rejected.
    Redelivered,
    /// A dead letter was never created, or expired too early.
    MissingDeadLetter,
    /// A job disappeared without a reason.
    Lost,
    /// A schedule pushed more than one job for a tick.
    RepeatedTick,
    /// A schedule pushed no job for a tick.
    MissedTick,
    /// A schedule pushed a job for a time that was not due.
    UnexpectedTick,
}

impl fmt::Display for AnomalyKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::AddedTwice => "added twice",
            Self::Unexpected => "unexpected job",
            Self::SecondHolder => "second holder of a unique id",
            Self::ConflictWithoutHolder => "conflict over a free id",
            Self::DeliveredAfterWithdrawal => "delivered after its withdrawal",
            Self::SharedLease => "shared lease",
            Self::LeaseCutShort => "lease cut short",
            Self::TimeLimitExceeded => "time limit exceeded",
            Self::TakeNotRepeated => "take not repeated",
            Self::LeasedWhilePaused => "leased while paused",
            Self::LeaseLimitExceeded => "lease limit exceeded",
            Self::WrongAttemptCount => "wrong attempt count",
            Self::RetriedEarly => "retried early",
            Self::Redelivered => "redelivered",
            Self::MissingDeadLetter => "missing dead letter",
            Self::Lost => "lost job",
            Self::RepeatedTick => "repeated tick",
            Self::MissedTick => "missed tick",
            Self::UnexpectedTick => "unexpected tick",
        })
    }
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.kind, self.reason)
    }
}
