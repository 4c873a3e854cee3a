//! Tests that a schedule pushes one message per tick.

use flin_data::operation::{QueueSetting, QueueWrite, ScheduleChange};

use super::queue;
use crate::fifo_groups::Jobs;

const MINUTE_MS: u64 = 60_000;

pub fn schedule(expression: &str) -> QueueWrite {
    let cron = Some(expression.parse().expect("a valid expression"));
    let schedule = Some(Box::new(ScheduleChange { cron, payload: None }));
    QueueWrite::Configure { settings: Vec::new(), schedule }
}

/// Removes the ready messages, and returns the times of their ticks in minutes.
fn ticks(jobs: &mut Jobs) -> Vec<u64> {
    let minute = |header: &[u8]| {
        let ms: u64 = String::from_utf8_lossy(header).parse().expect("a time");
        ms / MINUTE_MS
    };
    jobs.take(1_000, 0).iter().map(|message| minute(&message.headers[1])).collect()
}

#[test]
fn each_tick_is_pushed_once_even_if_the_schedule_is_set_again() {
    let mut jobs = queue(&[]);
    jobs.write(schedule("*/2 * * * *"));
    let payload = Some("report".into());
    let schedule_change = Some(Box::new(ScheduleChange { cron: None, payload }));
    jobs.write(QueueWrite::Configure { settings: Vec::new(), schedule: schedule_change });

    // No timer fires for seven minutes, and then every write finds an overdue tick.
    jobs.now = 7 * MINUTE_MS;
    jobs.write(schedule("*/2 * * * *"));
    jobs.pass(MINUTE_MS);
    jobs.write(schedule("*/2 * * * *"));
    assert_eq!(ticks(&mut jobs), [2, 4, 6, 8]);

    jobs.pass(2 * MINUTE_MS);
    assert_eq!(jobs.pop_payloads(), ["report"]);
}

#[test]
fn ticks_that_are_more_than_an_hour_late_yield_one_message() {
    let mut jobs = queue(&[]);
    jobs.write(schedule("*/30 * * * *"));
    jobs.pass(1_000 * MINUTE_MS);
    assert_eq!(ticks(&mut jobs), [30, 960, 990]);
}

#[test]
fn full_queue_skips_a_tick() {
    let mut jobs = queue(&[(QueueSetting::MaxLength, 1)]);
    jobs.write(schedule("* * * * *"));
    jobs.pass(3 * MINUTE_MS);
    assert_eq!(ticks(&mut jobs), [1]);
    jobs.pass(MINUTE_MS);
    assert_eq!(ticks(&mut jobs), [4]);
}

#[test]
fn schedule_survives_a_purge_and_leaves_nothing_behind_when_it_is_removed() {
    let mut jobs = queue(&[]);
    jobs.write(schedule("* * * * *"));
    jobs.pass(MINUTE_MS);
    jobs.write(QueueWrite::Purge);
    jobs.pass(MINUTE_MS);
    assert_eq!(ticks(&mut jobs), [2]);
    assert_eq!(jobs.configuration().schedule, "* * * * *");

    jobs.write(schedule(""));
    assert!(jobs.partition.records().is_empty());
}
