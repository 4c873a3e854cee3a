//! Tests that an id refers to its messages for as long as they are in the queue.

use flin_data::operation::AddOutcome::{Added, Duplicate, Replaced};
use flin_data::operation::Uniqueness::{Recent, Replace, Unique};
use flin_data::operation::{
    Job, MessageState, QueueMessage, QueueSetting, QueueWrite, Refusal, Reply,
};
use flin_storage::ids::FeatureLevel;

use super::{named, queue, queue_at};
use crate::fifo_groups::{Jobs, REDRIVE, receipt};

/// A time that exceeds the default deduplication window.
const LONG_MS: u64 = 600_000;

impl Jobs {
    fn is_renewed(&mut self, message: &QueueMessage) -> bool {
        let receipts = vec![receipt(message)];
        self.write(QueueWrite::Extend { receipts, visible_ms: 100 }) == Reply::Int(1)
    }

    fn reject_all(&mut self) {
        let receipts = self.take(1_000, 100).iter().map(receipt).collect();
        self.write(QueueWrite::Reject { receipts, reason: "no".into() });
    }
}

#[test]
fn waiting_job_is_found_cancelled_and_replaced_after_its_window() {
    for window_ms in [0, 1_000] {
        let mut jobs = queue(&[(QueueSetting::DeduplicationMs, window_ms)]);
        let added = ["x", "y", "z"].map(|id| jobs.add(named(id, Recent, id)));
        jobs.pass(LONG_MS);

        assert_eq!(jobs.find("x").map(|found| found.id), Some(added[0].id));
        assert_eq!((jobs.cancel("x"), jobs.find("x")), (1, None));
        assert_eq!(jobs.add(named("y", Replace, "new")).outcome, Replaced);
        assert_eq!(jobs.add(named("z", Unique, "again")).outcome, Duplicate);
        assert_eq!(jobs.pop_payloads(), ["z", "new"]);
    }
}

#[test]
fn window_alone_decides_about_a_plain_duplicate_and_all_copies_keep_the_id() {
    let mut jobs = queue(&[]);
    for _ in 0..3 {
        let added = jobs.add(named("x", Recent, "old"));
        assert_eq!(added.outcome, Added);
        assert_eq!(jobs.find("x").map(|found| found.id), Some(added.id));
        jobs.pass(LONG_MS);
    }
    jobs.add(named("xx", Recent, "other"));

    assert_eq!(jobs.add(named("x", Replace, "new")).outcome, Replaced);
    assert_eq!(jobs.pop_payloads(), ["other", "new"]);
    jobs.pass(LONG_MS);
    assert!(jobs.partition.records().is_empty());
}

#[test]
fn cancelling_one_message_keeps_the_others_with_its_id() {
    for cancelled in 0..3 {
        let mut jobs = queue(&[]);
        let mut left = vec!["first", "second", "third"];
        let mut ids = Vec::new();
        for payload in &left {
            jobs.pass(LONG_MS);
            ids.push(jobs.add(named("x", Recent, payload)).id);
        }

        let id = ids.remove(cancelled);
        let mut cancel =
            |name: &'static str| jobs.write(QueueWrite::CancelOne { job_id: name.into(), id });
        assert_eq!([cancel("y"), cancel("x"), cancel("x")], [0, 1, 0].map(Reply::Int));

        left.remove(cancelled);
        assert_eq!(jobs.find("x").map(|found| found.id), ids.pop());
        assert_eq!(jobs.pop_payloads(), left);
        jobs.pass(LONG_MS);
        assert!(jobs.partition.records().is_empty());
    }
}

#[test]
fn cancellation_reaches_every_running_job_that_was_replaced() {
    for uniqueness in [Recent, Unique] {
        let mut jobs = queue(&[]);
        jobs.add(named("x", uniqueness, "first"));
        let mut running = jobs.take(1, 100);
        jobs.add(named("x", Replace, "second"));
        running.extend(jobs.take(1, 100));
        jobs.add(named("x", Replace, "third"));
        assert!(running.iter().all(|message| jobs.is_renewed(message)));

        assert_eq!(jobs.cancel("x"), 3);
        assert!(!running.iter().any(|message| jobs.is_renewed(message)));
        assert_eq!((jobs.cancel("x"), jobs.find("x")), (0, None));
        jobs.pass(LONG_MS);
        assert!(jobs.partition.records().is_empty());
    }
}

#[test]
fn replaced_job_keeps_its_id_until_it_stops_running() {
    let mut jobs = queue(&[]);
    let old = jobs.add(named("x", Unique, "old"));
    let running = jobs.take(1, 100);
    jobs.add(named("x", Replace, "new"));
    assert_eq!(jobs.pop_payloads(), ["new"]);

    assert_eq!(jobs.find("x").map(|found| found.id), Some(old.id));
    assert_eq!(jobs.add(named("x", Unique, "third")).outcome, Duplicate);
    jobs.ack(&running[0]);
    assert_eq!(jobs.add(named("x", Unique, "third")).outcome, Added);
}

#[test]
fn dead_letter_yields_its_id_to_a_newer_job_and_shares_it_after_a_redrive() {
    for uniqueness in [Recent, Unique] {
        let mut jobs = queue(&[]);
        for _ in 0..2 {
            let added = jobs.add(named("x", uniqueness, "failed"));
            jobs.reject_all();
            jobs.pass(LONG_MS);
            let found = jobs.find("x").map(|found| (found.id, found.state));
            assert_eq!(found, Some((added.id, MessageState::Dead)));
        }
        jobs.add(named("x", uniqueness, "done"));
        assert_eq!(jobs.pop_payloads(), ["done"]);
        assert_eq!(jobs.find("x"), None);

        // Unique jobs are redriven one at a time.
        for cancelled in if uniqueness == Unique { vec![1, 1] } else { vec![2] } {
            jobs.write(REDRIVE);
            assert_eq!(jobs.cancel("x"), cancelled);
        }
        assert_eq!(jobs.lengths(), [0; 4]);
    }
}

#[test]
fn id_of_very_many_messages_is_cancelled_in_steps_and_never_replaced_in_part() {
    let mut jobs = queue(&[(QueueSetting::DeduplicationMs, 0)]);
    for _ in 0..2 {
        let batch: Vec<Job> = vec![named("x", Recent, "old"); 700];
        jobs.write(QueueWrite::Add { jobs: batch, to_shard: false });
    }

    assert_eq!(jobs.try_add(named("x", Replace, "new")), Refusal::TooManyWithId.into());
    assert_eq!([jobs.cancel("x"), jobs.cancel("x")], [1_001, 399]);
    assert_eq!(jobs.lengths(), [0; 4]);
}

#[test]
fn job_from_before_the_upgrade_keeps_its_id_unless_its_window_had_already_ended() {
    for level in [FeatureLevel::FOURTH, FeatureLevel::FIFTH] {
        let mut jobs = queue_at(level, &[]);
        let push = |id| QueueWrite::Push {
            messages: vec![named(id, Recent, id).message],
            priority: 0,
            delay_ms: 0,
            ttl_ms: None,
            to_shard: false,
        };
        jobs.write(push("forgotten"));
        jobs.pass(LONG_MS);
        jobs.write(push("kept"));

        jobs.partition.level = FeatureLevel::SIXTH;
        jobs.pass(LONG_MS);
        // A new leader may not have heard of the new level yet.
        jobs.partition.level = FeatureLevel::FIFTH;
        assert_eq!([jobs.cancel("forgotten"), jobs.cancel("kept")], [0, 1]);
        assert_eq!(jobs.pop_payloads(), ["forgotten"]);
        assert!(jobs.partition.records().is_empty());
    }
}
