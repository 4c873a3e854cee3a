//! Recorded histories of a job queue. Requests that failed without an effect are not recorded.

/// A time that is later than every recorded time.
pub(super) const NEVER: u64 = u64::MAX;

/// Everything that was recorded until the queue was drained. Each list is in any order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History {
    /// The settings that the clients give the queue.
    pub settings: Settings,
    /// When the queue first confirmed the settings. Until then, it may have no limits, or a higher
    /// number of attempts.
    pub configured: Option<u64>,
    /// The most by which the queue's clocks can misjudge a duration.
    pub tolerance: u64,
    /// The attempts to add jobs.
    pub adds: Vec<Add>,
    /// The requests to cancel jobs.
    pub cancels: Vec<Cancel>,
    /// The requests for leases.
    pub takes: Vec<Take>,
    /// The requests that end or extend leases.
    pub reports: Vec<Report>,
    /// The requests that pause or resume the queue.
    pub pause_changes: Vec<PauseChange>,
    /// The reads of all dead letters.
    pub dead_letters: Vec<DeadLetters>,
}

/// The settings of a queue. Durations have the same unit as the recorded times.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Settings {
    /// The number of failed attempts after which a job becomes a dead letter.
    pub attempts_max: u32,
    /// The maximum number of concurrent leases.
    pub leases_max: usize,
    /// The time limit of a job that has none of its own.
    pub time_limit: u64,
    /// The shortest delay after a failed attempt.
    pub retry_delay: u64,
    /// How long dead letters are kept.
    pub dead_retention: u64,
}

/// The period in which something happened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Span {
    /// The earliest time. For a request, this is its invocation.
    pub from: u64,
    /// The latest time. For a request, this is when its response arrived or the client timed out.
    pub to: u64,
}

/// One attempt to add a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Add {
    /// The number that identifies the job among all jobs. It is the job's payload and its token.
    pub job: u32,
    /// The job's unique id.
    pub unique_id: Option<u32>,
    /// Whether the job replaces the holder of its unique id.
    pub replaces: bool,
    /// The job's own time limit.
    pub time_limit: Option<u64>,
    /// When the request ran.
    pub span: Span,
    /// The response, or `None` if there was none.
    pub reply: Option<AddReply>,
}

/// The response to an [`Add`]. A queue numbers its messages in the order in which it adds them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AddReply {
    /// The job was added as this message.
    Added(u64),
    /// The job was added as this message, and a waiting job was removed.
    Replaced(u64),
    /// The job was not added, because this message holds its unique id.
    Duplicate(u64),
}

/// A request to cancel the holder of a unique id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cancel {
    /// The unique id.
    pub unique_id: u32,
    /// When the request ran.
    pub span: Span,
    /// Whether the id had a holder, or `None` if there was no response.
    pub found: Option<bool>,
}

/// A request for leases.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Take {
    /// The identity that the request shares with its retries, if it can be retried.
    pub taker: Option<Taker>,
    /// The duration of the leases.
    pub lease: u64,
    /// When the request ran.
    pub span: Span,
    /// The deliveries, or `None` if there was no response.
    pub deliveries: Option<Vec<Delivery>>,
}

/// The identity of a [`Take`] and its retries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Taker {
    /// The worker.
    pub worker: u32,
    /// The worker's sequence number.
    pub sequence: u64,
}

/// One delivery of a job to a worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Delivery {
    /// The job, as in [`Add::job`].
    pub job: u32,
    /// The number of the job's message.
    pub message: u64,
    /// The number of deliveries so far, including this one.
    pub number: u32,
}

/// A worker's request about one of its leases.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Report {
    /// The delivery that the lease belongs to.
    pub delivery: Delivery,
    /// What the worker asked for.
    pub kind: ReportKind,
    /// When the request ran.
    pub span: Span,
    /// Whether the receipt was still valid, or `None` if there was no response.
    pub accepted: Option<bool>,
}

/// What a worker can do with a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReportKind {
    /// The worker renews the lease.
    Extend,
    /// The job is done.
    Acknowledge,
    /// The attempt has failed.
    Fail,
    /// The job is retried after this delay, and the attempt does not count.
    Postpone(u64),
    /// The job becomes a dead letter.
    Reject,
}

/// A request that pauses or resumes the queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PauseChange {
    /// Whether the request pauses the queue.
    pub pauses: bool,
    /// When the request ran.
    pub span: Span,
    /// Whether there was a response.
    pub is_confirmed: bool,
}

/// A read of all dead letters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetters {
    /// When the request ran.
    pub span: Span,
    /// The last delivery of each dead letter.
    pub deliveries: Vec<Delivery>,
}

impl History {
    /// Returns whether the settings certainly applied at `time`.
    pub(super) fn is_configured_at(&self, time: u64) -> bool {
        self.configured.is_some_and(|configured| configured < time)
    }
}

impl Take {
    /// Returns whether the response contains `delivery`.
    pub(super) fn returned(&self, delivery: Delivery) -> bool {
        self.deliveries.as_ref().is_some_and(|deliveries| deliveries.contains(&delivery))
    }

    /// Returns whether both takes are attempts of the same request.
    pub(super) fn repeats(&self, other: &Take) -> bool {
        self.taker.is_some() && self.taker == other.taker
    }
}

impl Report {
    /// Returns whether the queue is known to have accepted the request.
    pub(super) fn is_accepted(&self) -> bool {
        self.accepted == Some(true)
    }

    /// Returns whether the queue may have accepted the request.
    pub(super) fn may_be_accepted(&self) -> bool {
        self.accepted != Some(false)
    }

    /// Returns whether the job never runs again if the queue accepts the request.
    pub(super) fn is_final(&self) -> bool {
        matches!(self.kind, ReportKind::Acknowledge | ReportKind::Reject)
    }
}
