//! Tests the checker for job queues. Each test has a bad history, and similar ones that are valid.

use flin_check::jobs::AddReply::{Added, Duplicate, Replaced};
use flin_check::jobs::ReportKind::{Acknowledge, Extend, Fail, Postpone, Reject};
use flin_check::jobs::{
    Add, AddReply, AnomalyKind, Cancel, DeadLetters, Delivery, History, PauseChange, Report,
    ReportKind, Schedule, Settings, Span, Take, Taker, check,
};

/// The duration of every lease.
const LEASE: u64 = 100;
const SETTINGS: Settings = Settings {
    attempts_max: 2,
    leases_max: 2,
    time_limit: 300,
    retry_delay: 50,
    dead_retention: 500,
};

/// A job and its delivery number. Each job's message has the same number as the job.
type Receipt = (u32, u32);

/// Builds a history in which every request takes 5 units of time.
#[derive(Clone)]
struct Story(History);

fn story() -> Story {
    Story(History { settings: SETTINGS, configured: Some(0), tolerance: 10, ..History::default() })
}

fn span(from: u64) -> Span {
    Span { from, to: from + 5 }
}

fn delivery((job, number): Receipt) -> Delivery {
    Delivery { job, message: job.into(), number }
}

fn deliveries(receipts: &[Receipt]) -> Vec<Delivery> {
    receipts.iter().copied().map(delivery).collect()
}

impl Story {
    fn try_add(mut self, from: u64, job: u32, reply: Option<AddReply>) -> Self {
        let span = span(from);
        let add = Add { job, unique_id: None, replaces: false, time_limit: None, span, reply };
        self.0.adds.push(add);
        self
    }

    fn add(self, from: u64, job: u32) -> Self {
        self.try_add(from, job, Some(Added(job.into())))
    }

    fn add_unique(mut self, from: u64, job: u32, reply: Option<AddReply>) -> Self {
        self = self.try_add(from, job, reply);
        self.0.adds.last_mut().expect("a job was added").unique_id = Some(0);
        self
    }

    fn replace(mut self, from: u64, job: u32, reply: Option<AddReply>) -> Self {
        self = self.add_unique(from, job, reply);
        self.0.adds.last_mut().expect("a job was added").replaces = true;
        self
    }

    fn cancel(mut self, from: u64, found: Option<bool>) -> Self {
        self.0.cancels.push(Cancel { unique_id: 0, span: span(from), found });
        self
    }

    fn take_once(mut self, from: u64, sequence: u64, receipts: Option<&[Receipt]>) -> Self {
        let taker = Some(Taker { worker: 0, sequence });
        let deliveries = receipts.map(deliveries);
        self.0.takes.push(Take { taker, lease: LEASE, span: span(from), deliveries });
        self
    }

    fn take(self, from: u64, receipts: &[Receipt]) -> Self {
        self.take_once(from, 1_000 + from, Some(receipts))
    }

    fn try_report(
        mut self,
        from: u64,
        receipt: Receipt,
        kind: ReportKind,
        accepted: Option<bool>,
    ) -> Self {
        let delivery = delivery(receipt);
        self.0.reports.push(Report { delivery, kind, span: span(from), accepted });
        self
    }

    fn report(self, from: u64, receipt: Receipt, kind: ReportKind) -> Self {
        self.try_report(from, receipt, kind, Some(true))
    }

    /// Takes a job, and ends its lease 10 units later.
    fn work(self, from: u64, receipt: Receipt, kind: ReportKind) -> Self {
        self.take(from, &[receipt]).report(from + 10, receipt, kind)
    }

    fn set_paused(mut self, from: u64, pauses: bool, is_confirmed: bool) -> Self {
        self.0.pause_changes.push(PauseChange { pauses, span: span(from), is_confirmed });
        self
    }

    fn dead(mut self, from: u64, receipts: &[Receipt]) -> Self {
        let deliveries = deliveries(receipts);
        self.0.dead_letters.push(DeadLetters { span: span(from), deliveries });
        self
    }

    fn anomalies(&self) -> Vec<AnomalyKind> {
        check(&self.0).iter().map(|anomaly| anomaly.kind).collect()
    }
}

/// Returns a history in which job 1 holds the unique id.
fn with_holder() -> Story {
    story().add_unique(10, 1, Some(Added(1)))
}

#[test]
fn retried_add_must_get_the_first_result() {
    let done = story().try_add(1, 1, None).add(10, 1).work(30, (1, 1), Acknowledge);

    assert_eq!(done.clone().add(90, 1).anomalies(), []);
    assert_eq!(done.clone().try_add(90, 1, Some(Added(2))).anomalies(), [AnomalyKind::AddedTwice]);

    let duplicate_of_itself = done.try_add(20, 1, Some(Duplicate(1)));
    assert!(duplicate_of_itself.anomalies().contains(&AnomalyKind::AddedTwice));
}

#[test]
fn duplicate_job_must_not_be_delivered() {
    let after = |reply| story().try_add(10, 1, reply).work(30, (1, 1), Acknowledge).anomalies();

    assert_eq!(after(None), []);
    assert!(after(Some(Duplicate(7))).contains(&AnomalyKind::Unexpected));
}

#[test]
fn unique_id_must_not_get_a_second_holder_while_the_first_is_leased() {
    let first = with_holder().take(20, &[(1, 1)]).report(60, (1, 1), Acknowledge);
    let second_at =
        |from| first.clone().add_unique(from, 2, Some(Added(2))).work(90, (2, 1), Acknowledge);

    assert_eq!(second_at(40).anomalies(), [AnomalyKind::SecondHolder]);
    assert_eq!(second_at(58).anomalies(), []);
    assert_eq!(second_at(40).cancel(1, None).anomalies(), []);
    assert_eq!(second_at(40).cancel(1, Some(true)).anomalies(), [AnomalyKind::SecondHolder]);
}

#[test]
fn duplicate_needs_a_holder_that_may_still_be_queued() {
    let done = with_holder().work(30, (1, 1), Acknowledge);
    let duplicate = |from, of| done.clone().add_unique(from, 2, Some(Duplicate(of)));

    assert_eq!(duplicate(42, 1).anomalies(), []);
    assert_eq!(duplicate(50, 1).anomalies(), [AnomalyKind::ConflictWithoutHolder]);
    assert_eq!(duplicate(1, 1).anomalies(), [AnomalyKind::ConflictWithoutHolder]);
    assert_eq!(duplicate(20, 9).anomalies(), [AnomalyKind::ConflictWithoutHolder]);
    assert_eq!(duplicate(60, 9).add_unique(50, 9, None).anomalies(), []);
}

#[test]
fn replaced_job_holds_its_id_only_while_it_is_running() {
    let replaced =
        |story: Story| story.replace(30, 2, Some(Added(2))).work(40, (2, 1), Acknowledge);
    let running = replaced(with_holder().take(20, &[(1, 1)])).report(80, (1, 1), Fail);
    let duplicate = |story: Story, from| story.add_unique(from, 3, Some(Duplicate(1))).anomalies();

    assert_eq!(duplicate(running.clone(), 60), []);
    assert_eq!(duplicate(running, 90), [AnomalyKind::ConflictWithoutHolder]);
    assert_eq!(duplicate(replaced(with_holder()), 60), [AnomalyKind::ConflictWithoutHolder]);
}

#[test]
fn replacement_needs_a_predecessor() {
    let replace =
        |story: Story| story.replace(50, 2, Some(Replaced(2))).work(70, (2, 1), Acknowledge);

    assert_eq!(replace(with_holder()).anomalies(), []);
    assert_eq!(replace(story()).anomalies(), [AnomalyKind::ConflictWithoutHolder]);
}

#[test]
fn cancelled_job_must_not_be_delivered() {
    let after = |found| with_holder().cancel(20, found).work(30, (1, 1), Acknowledge).anomalies();

    assert_eq!(after(None), []);
    assert_eq!(after(Some(true)), [AnomalyKind::DeliveredAfterWithdrawal]);
    assert_eq!(after(Some(false)), [AnomalyKind::DeliveredAfterWithdrawal]);
}

#[test]
fn replaced_job_may_finish_its_lease_but_must_not_be_retried() {
    let replaced = with_holder()
        .take_once(20, 1, None)
        .replace(30, 2, Some(Added(2)))
        .take_once(40, 1, Some(&[(1, 1)]))
        .report(50, (1, 1), Fail)
        .work(70, (2, 1), Acknowledge);
    assert_eq!(replaced.anomalies(), []);

    let retried = replaced.work(200, (1, 2), Acknowledge);
    assert_eq!(retried.anomalies(), [AnomalyKind::DeliveredAfterWithdrawal]);
}

#[test]
fn retried_take_must_return_the_same_leases_while_they_last() {
    let retry = |from, receipts| {
        let taken = story().add(1, 1).add(1, 2).take_once(10, 1, Some(&[(1, 1)]));
        let retried = taken.take_once(from, 1, Some(receipts));
        retried.work(400, (1, 2), Acknowledge).work(420, (2, 2), Acknowledge).anomalies()
    };

    assert_eq!(retry(30, &[(1, 1)]), []);
    assert_eq!(retry(30, &[]), [AnomalyKind::TakeNotRepeated]);
    assert_eq!(retry(30, &[(1, 1), (2, 1)]), [AnomalyKind::TakeNotRepeated]);
    assert_eq!(retry(100, &[(2, 1)]), []);
}

#[test]
fn delivery_must_not_go_to_two_requests() {
    let shared = story().add(1, 1).take(10, &[(1, 1)]).work(20, (1, 1), Acknowledge);
    assert_eq!(shared.anomalies(), [AnomalyKind::SharedLease]);
}

#[test]
fn lease_must_last_for_its_duration() {
    let taken = with_holder().take(20, &[(1, 1)]);
    let again_at = |from| taken.clone().work(from, (1, 2), Acknowledge);

    assert_eq!(again_at(110).anomalies(), []);
    assert_eq!(again_at(90).anomalies(), [AnomalyKind::LeaseCutShort]);

    let not_extended = again_at(110).try_report(50, (1, 1), Extend, Some(false));
    assert_eq!(not_extended.anomalies(), [AnomalyKind::LeaseCutShort]);
    assert_eq!(not_extended.cancel(40, None).anomalies(), []);
}

#[test]
fn lease_must_end_at_the_time_limit() {
    let done_at = |from| story().add(1, 1).take(10, &[(1, 1)]).report(from, (1, 1), Acknowledge);

    assert_eq!(done_at(320).anomalies(), []);
    assert_eq!(done_at(330).anomalies(), [AnomalyKind::TimeLimitExceeded]);

    let mut with_own_limit = done_at(80);
    with_own_limit.0.adds[0].time_limit = Some(40);
    assert_eq!(with_own_limit.anomalies(), [AnomalyKind::TimeLimitExceeded]);
}

#[test]
fn paused_queue_must_not_grant_leases() {
    let taken = story().add(1, 1).work(50, (1, 1), Acknowledge);
    let paused = taken.clone().set_paused(10, false, true).set_paused(30, true, true);

    assert_eq!(paused.anomalies(), [AnomalyKind::LeasedWhilePaused]);
    assert_eq!(paused.clone().set_paused(53, false, true).anomalies(), []);
    assert_eq!(paused.set_paused(20, false, false).anomalies(), []);
    assert_eq!(taken.set_paused(30, true, false).anomalies(), []);
}

#[test]
fn concurrent_leases_must_stay_within_the_limit() {
    let third_at = |from| {
        let taken = story().add(1, 1).add(1, 2).add(1, 3).take(10, &[(1, 1), (2, 1)]);
        let done = taken.report(50, (1, 1), Acknowledge).report(70, (2, 1), Acknowledge);
        done.work(from, (3, 1), Acknowledge)
    };

    assert_eq!(third_at(48).anomalies(), []);
    assert_eq!(third_at(30).anomalies(), [AnomalyKind::LeaseLimitExceeded]);

    let mut configured_late = third_at(30);
    configured_late.0.configured = Some(40);
    assert_eq!(configured_late.anomalies(), []);
}

#[test]
fn postponing_must_not_use_an_attempt() {
    let failed = story().add(1, 1).work(10, (1, 1), Postpone(0)).work(30, (1, 2), Fail);

    assert_eq!(failed.clone().dead(60, &[(1, 2)]).anomalies(), [AnomalyKind::WrongAttemptCount]);
    assert_eq!(failed.work(100, (1, 3), Fail).dead(130, &[(1, 3)]).anomalies(), []);
}

#[test]
fn job_must_not_get_more_attempts_than_the_limit() {
    let failed = story().add(1, 1).work(10, (1, 1), Fail).work(100, (1, 2), Fail);
    assert_eq!(failed.work(200, (1, 3), Acknowledge).anomalies(), [AnomalyKind::WrongAttemptCount]);
}

#[test]
fn retry_must_wait_for_its_delay() {
    let retry = |kind, from| {
        story().add(1, 1).work(10, (1, 1), kind).work(from, (1, 2), Acknowledge).anomalies()
    };

    assert_eq!(retry(Fail, 60), []);
    assert_eq!(retry(Fail, 40), [AnomalyKind::RetriedEarly]);
    assert_eq!(retry(Postpone(90), 60), [AnomalyKind::RetriedEarly]);
}

#[test]
fn rejected_job_must_become_a_dead_letter() {
    let rejected = story().add(1, 1).work(10, (1, 1), Reject);

    assert_eq!(rejected.clone().dead(40, &[(1, 1)]).anomalies(), []);
    assert_eq!(rejected.clone().dead(40, &[]).anomalies(), [AnomalyKind::MissingDeadLetter]);
    assert_eq!(rejected.work(90, (1, 2), Acknowledge).anomalies(), [AnomalyKind::Redelivered]);
}

#[test]
fn dead_letter_must_be_kept_for_its_retention_unless_it_is_cancelled() {
    let dead = with_holder().work(20, (1, 1), Fail).work(100, (1, 2), Fail).dead(130, &[(1, 2)]);

    assert_eq!(dead.clone().dead(600, &[]).anomalies(), []);
    assert_eq!(dead.clone().dead(580, &[]).anomalies(), [AnomalyKind::MissingDeadLetter]);
    assert_eq!(dead.cancel(200, Some(true)).dead(580, &[]).anomalies(), []);
}

#[test]
fn job_must_not_disappear_without_a_reason() {
    let failed = with_holder().work(20, (1, 1), Fail);

    assert_eq!(failed.anomalies(), [AnomalyKind::Lost]);
    assert_eq!(failed.clone().cancel(50, Some(true)).anomalies(), []);
    assert_eq!(failed.take_once(100, 1, None).anomalies(), []);
}

#[test]
fn schedule_must_push_exactly_one_job_per_tick() {
    let anomalies = |ticks: &[u64]| {
        let ticks = ticks.to_vec();
        let schedule =
            Schedule { period: 100, clock_error: 10, started: span(190), read_by: 450, ticks };
        schedule.check().iter().map(|anomaly| anomaly.kind).collect::<Vec<_>>()
    };

    assert_eq!(anomalies(&[200, 300, 400]), []);
    assert_eq!(anomalies(&[300, 400]), []);
    assert_eq!(anomalies(&[200, 300, 300, 400]), [AnomalyKind::RepeatedTick]);
    assert_eq!(anomalies(&[200, 400]), [AnomalyKind::MissedTick]);
    assert_eq!(anomalies(&[400]), [AnomalyKind::MissedTick]);
    assert_eq!(anomalies(&[100, 200]), [AnomalyKind::UnexpectedTick]);
    assert_eq!(anomalies(&[300, 400, 500]), [AnomalyKind::UnexpectedTick]);
}
