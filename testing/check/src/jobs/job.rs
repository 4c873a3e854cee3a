//! Derives from a history what is certain about each job and each of its leases.

use std::collections::{BTreeMap, BTreeSet};

use super::anomaly::{Anomaly, AnomalyKind};
use super::record::{Add, AddReply, Delivery, History, NEVER, Report, ReportKind, Span, Take};

/// What the history reveals about one job.
pub(super) struct Job<'a> {
    pub number: u32,
    /// The attempts to add the job.
    pub adds: Vec<&'a Add>,
    /// The leases that workers received, in the order of their deliveries.
    pub leases: Vec<Lease<'a>>,
    /// Each time that a read found the job as a dead letter, with the job's last delivery.
    pub seen_dead: Vec<(Span, Delivery)>,
    /// The numbers of the job's messages. A correct history has at most one.
    pub messages: BTreeSet<u64>,
    /// When the queue handled the first attempt to add the job.
    pub added: Span,
    /// The earliest time at which the job may have been cancelled or replaced.
    pub may_be_withdrawn_from: u64,
    /// The time by which a cancellation or a newer job has certainly taken away the job's id.
    pub lost_id_by: u64,
    /// The time by which the job has certainly been cancelled.
    cancelled_by: u64,
}

/// What the history reveals about one delivery of a job.
pub(super) struct Lease<'a> {
    pub delivery: Delivery,
    /// The takes that returned the lease.
    pub takes: Vec<&'a Take>,
    pub reports: Vec<&'a Report>,
    /// When the queue granted the lease.
    pub granted: Span,
    /// The time before which a correct queue does not end the lease.
    pub promised_until: u64,
    /// The latest invocation of a request that found the lease to be valid.
    pub confirmed_until: u64,
}

/// Returns every job that the history mentions.
pub(super) fn collect(history: &History) -> Vec<Job<'_>> {
    let taken = history.takes.iter().flat_map(|take| take.deliveries.iter().flatten());
    let dead = history.dead_letters.iter().flat_map(|read| &read.deliveries);
    let delivered = taken.chain(dead).map(|delivery| delivery.job);
    let numbers: BTreeSet<_> = history.adds.iter().map(|add| add.job).chain(delivered).collect();
    let mut jobs: Vec<_> = numbers.into_iter().map(|number| Job::new(number, history)).collect();

    // These bounds depend on the other jobs, so they need a second pass.
    for at in 0..jobs.len() {
        jobs[at].may_be_withdrawn_from = jobs[at].earliest_withdrawal(&jobs, history);
        jobs[at].cancelled_by = jobs[at].latest_cancellation(history);
        jobs[at].lost_id_by = jobs[at].cancelled_by.min(jobs[at].latest_succession(&jobs));
    }
    jobs
}

impl<'a> Job<'a> {
    fn new(number: u32, history: &'a History) -> Self {
        let adds: Vec<_> = history.adds.iter().filter(|add| add.job == number).collect();

        let mut takes = BTreeMap::<Delivery, Vec<&Take>>::new();
        for take in &history.takes {
            for delivery in take.deliveries.iter().flatten().filter(|taken| taken.job == number) {
                takes.entry(*delivery).or_default().push(take);
            }
        }
        let own_limit = adds.first().and_then(|add| add.time_limit);
        let time_limit = own_limit.unwrap_or(history.settings.time_limit);
        let leases: Vec<_> = takes
            .into_iter()
            .map(|(delivery, takes)| Lease::new(delivery, takes, time_limit, history))
            .collect();

        let mut seen_dead = Vec::new();
        for read in &history.dead_letters {
            let own = read.deliveries.iter().filter(|delivery| delivery.job == number);
            seen_dead.extend(own.map(|delivery| (read.span, *delivery)));
        }

        let mut messages = BTreeSet::new();
        for add in &adds {
            if let Some(AddReply::Added(message) | AddReply::Replaced(message)) = add.reply {
                messages.insert(message);
            }
        }
        messages.extend(leases.iter().map(|lease| lease.delivery.message));
        messages.extend(seen_dead.iter().map(|(_, delivery)| delivery.message));

        let replied = adds.iter().filter(|add| add.reply.is_some()).map(|add| add.span.to);
        let added = Span {
            from: earliest(adds.iter().map(|add| add.span.from)),
            to: earliest(replied.chain(leases.iter().map(|lease| lease.granted.to))),
        };

        Job {
            number,
            adds,
            leases,
            seen_dead,
            messages,
            added,
            may_be_withdrawn_from: NEVER,
            lost_id_by: NEVER,
            cancelled_by: NEVER,
        }
    }

    fn earliest_withdrawal(&self, jobs: &[Job<'_>], history: &History) -> u64 {
        let cancels = history.cancels.iter().filter(|cancel| {
            let may_find_job = match cancel.found {
                Some(found) => found && cancel.span.to >= self.added.from,
                None => true,
            };
            may_find_job && Some(cancel.unique_id) == self.unique_id()
        });
        let replacements =
            self.rivals(jobs).filter(|rival| rival.replaces() && !rival.precedes(self));

        let cancelled_from = earliest(cancels.map(|cancel| cancel.span.from));
        cancelled_from.min(earliest(replacements.map(|rival| rival.added.from)))
    }

    fn latest_cancellation(&self, history: &History) -> u64 {
        let cancels = history.cancels.iter().filter(|cancel| {
            let follows_job = cancel.found.is_some() && cancel.span.from > self.added.to;
            follows_job && Some(cancel.unique_id) == self.unique_id()
        });
        earliest(cancels.map(|cancel| cancel.span.to))
    }

    fn latest_succession(&self, jobs: &[Job<'_>]) -> u64 {
        let successors = self.rivals(jobs).filter(|rival| self.precedes(rival));
        earliest(successors.map(|rival| rival.added.to))
    }

    /// Returns the other jobs that may have been added with the same unique id.
    pub fn rivals<'j>(&self, jobs: &'j [Job<'j>]) -> impl Iterator<Item = &'j Job<'j>> {
        jobs.iter().filter(|other| {
            let shares_id = self.unique_id().is_some() && self.unique_id() == other.unique_id();
            shares_id && other.number != self.number && other.may_exist()
        })
    }

    /// Returns whether both jobs were certainly added, and this one was added first.
    pub fn precedes(&self, other: &Job<'_>) -> bool {
        self.message().zip(other.message()).is_some_and(|(own, other)| own < other)
    }

    /// Returns the number of the job's message, if a client has seen it.
    pub fn message(&self) -> Option<u64> {
        self.messages.first().copied()
    }

    pub fn unique_id(&self) -> Option<u32> {
        self.adds.first()?.unique_id
    }

    pub fn replaces(&self) -> bool {
        self.adds.first().is_some_and(|add| add.replaces)
    }

    /// Returns the responses to the attempts to add the job.
    pub fn replies(&self) -> impl Iterator<Item = AddReply> {
        self.adds.iter().filter_map(|add| add.reply)
    }

    /// Returns whether the queue may have added the job.
    pub fn may_exist(&self) -> bool {
        let is_duplicate = self.replies().any(|reply| matches!(reply, AddReply::Duplicate(_)));
        !self.adds.is_empty() && !is_duplicate
    }

    /// Returns whether the job may have been cancelled or replaced at any time.
    pub fn may_be_withdrawn(&self) -> bool {
        self.may_be_withdrawn_from != NEVER
    }

    /// Returns the reports for all of the job's leases.
    pub fn reports(&self) -> impl Iterator<Item = &'a Report> {
        self.leases.iter().flat_map(|lease| &lease.reports).copied()
    }

    /// Returns a time at or after which the job was certainly still queued.
    pub fn queued_until(&self) -> u64 {
        self.leases.iter().map(|lease| lease.confirmed_until).fold(self.added.from, u64::max)
    }

    /// Returns the time by which the job was certainly no longer a queued holder of its id.
    pub fn released_id_by(&self, history: &History) -> u64 {
        let ends = self.reports().filter(|report| report.is_final() && report.is_accepted());
        let ended_by = earliest(ends.map(|report| report.span.to));
        let dead_by = earliest(self.seen_dead.iter().map(|(read, _)| read.to));
        let withdrawn_by = self.cancelled_by.min(self.withdrawn_and_idle_by(history));
        withdrawn_by.min(ended_by).min(dead_by)
    }

    /// Returns the time by which the job had certainly lost its id and was no longer running. A job
    /// that is replaced while it is running keeps its id until its lease ends.
    fn withdrawn_and_idle_by(&self, history: &History) -> u64 {
        let mut unanswered = history.takes.iter().filter(|take| take.deliveries.is_none());
        if unanswered.any(|take| take.span.from <= self.lost_id_by) {
            return NEVER;
        }
        let Some(lease) = self.leases.last() else { return self.lost_id_by };

        let ends = lease.reports.iter().filter(|report| report.kind != ReportKind::Extend);
        let ended_by = earliest(ends.filter(|end| end.is_accepted()).map(|end| end.span.to));
        self.lost_id_by.max(ended_by)
    }

    /// Returns an anomaly of this job.
    pub fn anomaly(&self, kind: AnomalyKind, reason: String) -> Anomaly {
        Anomaly { kind, reason: format!("job {} {reason}", self.number) }
    }
}

impl<'a> Lease<'a> {
    fn new(
        delivery: Delivery,
        takes: Vec<&'a Take>,
        time_limit: u64,
        history: &'a History,
    ) -> Self {
        let reports: Vec<_> =
            history.reports.iter().filter(|report| report.delivery == delivery).collect();

        // An attempt without a response may have granted the lease that a retry returned.
        let unanswered =
            history.takes.iter().filter(|take| take.deliveries.is_none() && take.repeats(takes[0]));
        let granted = Span {
            from: earliest(takes.iter().copied().chain(unanswered).map(|take| take.span.from)),
            to: earliest(takes.iter().map(|take| take.span.to)),
        };

        let duration = takes[0].lease.min(time_limit).saturating_sub(history.tolerance);
        let ends = reports
            .iter()
            .filter(|report| report.kind != ReportKind::Extend && report.may_be_accepted());
        let promised_until =
            (granted.from + duration).min(earliest(ends.map(|report| report.span.from)));

        let accepted = reports.iter().filter(|report| report.is_accepted());
        let confirmations =
            takes.iter().map(|take| take.span.from).chain(accepted.map(|report| report.span.from));
        let confirmed_until = confirmations.fold(granted.from, u64::max);

        Lease { delivery, takes, reports, granted, promised_until, confirmed_until }
    }

    /// Returns whether the lease was certainly held at `time`.
    pub fn is_held_at(&self, time: u64) -> bool {
        (self.granted.to..self.promised_until.max(self.confirmed_until)).contains(&time)
    }
}

/// Returns the earliest of `times`, or [`NEVER`] if there are none.
pub(super) fn earliest(times: impl Iterator<Item = u64>) -> u64 {
    times.min().unwrap_or(NEVER)
}
