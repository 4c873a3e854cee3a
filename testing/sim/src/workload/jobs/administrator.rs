//! The administrator, who configures and pauses the job queue, and sets a schedule.

use bytes::Bytes;
use flin_check::jobs::{DeadLetters, PauseChange, Schedule, Span};
use flin_data::operation::{
    MESSAGES_MAX, QUEUE_MS_MAX, QueueMessage, QueueRead, QueueSetting, QueueWrite, Reply,
    ScheduleChange,
};

use super::{JOB_QUEUE, JobClient, Outcome, SCHEDULED_QUEUE, SETTINGS, delivery_of, parse_number};
use crate::clock::EPOCH_MS;

/// The administrator's maximum pause.
const PAUSE_US: u64 = 800_000;
const EVERY_SECOND: &str = "* * * * * *";
const TICK_INTERVAL_US: u64 = 1_000_000;

impl JobClient {
    /// Changes settings and reads dead letters until the workload is stopped.
    pub async fn administer(mut self) {
        let _active = self.client.activity.start();
        while !self.client.activity.is_stopped() {
            if !self.history.is_configured() {
                self.configure().await;
            }
            // An operator sets the same schedule again whenever it reconciles a queue.
            if !self.has_schedule() || self.client.prng.percent(20) {
                self.set_schedule().await;
            }
            if self.client.prng.percent(10) && self.set_paused(true).await {
                self.client.pause(PAUSE_US).await;
            }
            if self.may_be_paused() {
                self.set_paused(false).await;
            }

            self.read_dead_letters().await;
            self.client.pause(PAUSE_US).await;
        }
    }

    /// Waits until the schedule has caught up with the present, and records its jobs.
    pub async fn read_ticks(mut self) {
        let (from, to) = loop {
            let times =
                self.history.update(|state| state.schedule_sent_us.zip(state.schedule_set_us));
            match times {
                Some(times) => break times,
                None => self.set_schedule().await,
            }
        };

        let start_us = self.client.time.now_us();
        loop {
            let peek = QueueRead::Peek { count: MESSAGES_MAX };
            if let Some((jobs, span)) = self.read::<Vec<QueueMessage>>(SCHEDULED_QUEUE, peek).await
                && jobs.last().is_some_and(|last| tick_us(last) >= start_us)
            {
                let schedule = Schedule {
                    period: TICK_INTERVAL_US,
                    clock_error: self.clock_error_us,
                    started: Span { from, to },
                    read_by: span.to,
                    ticks: jobs.iter().map(tick_us).collect(),
                };
                return self.history.update(|state| state.schedule = Some(schedule));
            }
            self.client.time.sleep(PAUSE_US).await;
        }
    }

    pub(super) async fn configure(&mut self) {
        let settings = vec![
            (QueueSetting::MaxDeliveries, SETTINGS.attempts_max.into()),
            (QueueSetting::RetryDelayMs, SETTINGS.retry_delay / 1_000),
            (QueueSetting::MaxLeased, SETTINGS.leases_max as u64),
            (QueueSetting::TimeoutMs, SETTINGS.time_limit / 1_000),
            (QueueSetting::DeadRetentionMs, SETTINGS.dead_retention / 1_000),
            // A simulated request can be late for longer than tokens are normally remembered.
            (QueueSetting::DeduplicationMs, QUEUE_MS_MAX),
        ];

        if let (Outcome::Replied(()), span) = self.change(JOB_QUEUE, settings, None).await {
            self.history.update(|state| state.history.configured = Some(span.to));
        }
    }

    /// Pauses or resumes the job queue, and returns whether the queue confirmed it.
    pub(super) async fn set_paused(&mut self, pauses: bool) -> bool {
        let settings = vec![(QueueSetting::Paused, pauses.into())];
        let (outcome, span) = self.change(JOB_QUEUE, settings, None).await;
        let is_confirmed = match outcome {
            Outcome::Replied(()) => true,
            Outcome::Unknown => false,
            Outcome::Failed => return false,
        };

        let change = PauseChange { pauses, span, is_confirmed };
        self.history.update(|state| state.history.pause_changes.push(change));
        is_confirmed
    }

    fn may_be_paused(&self) -> bool {
        let last = self.history.0.borrow().history.pause_changes.last().copied();
        last.is_some_and(|change| change.pauses || !change.is_confirmed)
    }

    pub(super) async fn read_dead_letters(&mut self) {
        let read = QueueRead::Dead { count: MESSAGES_MAX };
        if let Some((dead, span)) = self.read::<Vec<QueueMessage>>(JOB_QUEUE, read).await {
            let read = DeadLetters { span, deliveries: dead.iter().map(delivery_of).collect() };
            self.history.update(|state| state.history.dead_letters.push(read));
        }
    }

    fn has_schedule(&self) -> bool {
        self.history.0.borrow().schedule_set_us.is_some()
    }

    async fn set_schedule(&mut self) {
        let cron = EVERY_SECOND.parse().expect("the expression is valid");
        let change = ScheduleChange { cron: Some(cron), payload: None };
        let (outcome, span) = self.change(SCHEDULED_QUEUE, Vec::new(), Some(change)).await;

        self.history.update(|state| {
            if matches!(outcome, Outcome::Replied(()) | Outcome::Unknown) {
                state.schedule_sent_us.get_or_insert(span.from);
            }
            if matches!(outcome, Outcome::Replied(())) {
                state.schedule_set_us.get_or_insert(span.to);
            }
        });
    }

    async fn change(
        &mut self,
        key: Bytes,
        settings: Vec<(QueueSetting, u64)>,
        schedule: Option<ScheduleChange>,
    ) -> (Outcome<()>, Span) {
        let write = QueueWrite::Configure { settings, schedule: schedule.map(Box::new) };
        let (outcome, span) = self.write_unparsed(key, write).await;
        let expect_ok =
            |reply: Reply| if reply == Reply::Ok { Ok(()) } else { Err(reply.unexpected()) };
        (self.parse(outcome, expect_ok), span)
    }
}

/// Returns the simulated time of the tick for which the schedule pushed `job`.
fn tick_us(job: &QueueMessage) -> u64 {
    let tick_ms = match &job.headers[..] {
        [name, value] if name == "scheduled-at" => parse_number::<u64>(value),
        _ => None,
    };
    tick_ms.expect("a scheduled job has the time of its tick").saturating_sub(EPOCH_MS) * 1_000
}
