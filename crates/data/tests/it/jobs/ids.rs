//! Tests deduplication, unique ids, replacement and cancellation.

use bytes::Bytes;
use flin_data::operation::AddOutcome::{Added, Duplicate, Replaced};
use flin_data::operation::Uniqueness::{Recent, Replace, Unique};
use flin_data::operation::{
    Inspection, Job, MessageState, QueueRead, QueueSetting, QueueWrite, Refusal, Reply,
};
use flin_storage::ids::FeatureLevel;

use super::{job, named, queue, queue_at};
use crate::fifo_groups::{Jobs, REDRIVE, nack, receipt};

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

#[test]
fn unique_id_is_taken_exactly_while_its_job_is_queued() {
    let mut jobs = queue(&[]);
    let first = jobs.add(Job { delay_ms: DAY_MS, ..named("x", Unique, "a") });

    jobs.pass(DAY_MS - 1);
    for uniqueness in [Unique, Recent] {
        let again = jobs.add(named("x", uniqueness, "b"));
        assert_eq!((again.id, again.outcome), (first.id, Duplicate));
    }

    jobs.pass(1);
    let taken = jobs.take(1, 100);
    assert_eq!(jobs.add(named("x", Unique, "b")).outcome, Duplicate);
    assert_eq!(jobs.find("x").map(|found| found.state), Some(MessageState::Leased));

    jobs.ack(&taken[0]);
    assert_eq!(jobs.find("x"), None);
    assert_eq!(jobs.add(named("x", Unique, "c")).outcome, Added);
}

#[test]
fn ids_of_messages_are_found_during_and_after_their_window() {
    let mut jobs = queue(&[]);
    let added = [named("x", Unique, "a"), job("b"), named("y", Recent, "c")];
    let ids: Vec<_> = added.into_iter().map(|job| jobs.add(job).id).chain([1]).collect();

    for _ in 0..2 {
        let found = jobs.read(QueueRead::Inspect(Inspection::JobIds { ids: ids.clone() }));
        let found: Vec<Option<Bytes>> = found.parse().unwrap();
        assert_eq!(found, [Some("x".into()), None, Some("y".into()), None]);
        jobs.pass(DAY_MS);
    }
}

#[test]
fn retry_with_a_token_adds_nothing_even_after_the_job_has_run() {
    let mut jobs = queue(&[(QueueSetting::DeduplicationMs, 0)]);
    let request = Job { token: Some("t".into()), ..named("x", Unique, "a") };
    let first = jobs.add(request.clone());
    assert_eq!(jobs.pop_payloads(), ["a"]);

    jobs.pass(59_000);
    assert_eq!(jobs.add(request), first);
    assert_eq!(jobs.lengths(), [0; 4]);
}

#[test]
fn removed_job_frees_its_id_but_a_completed_job_does_not() {
    let mut jobs = queue(&[]);
    let first = jobs.add(named("x", Recent, "nine"));
    jobs.write(QueueWrite::Remove { ids: vec![first.id] });

    assert_eq!(jobs.add(named("x", Recent, "ten")).outcome, Added);
    assert_eq!(jobs.pop_payloads(), ["ten"]);
    assert_eq!(jobs.add(named("x", Recent, "eleven")).outcome, Duplicate);
}

#[test]
fn replacement_takes_the_place_of_a_waiting_job_even_in_a_full_queue() {
    let mut jobs = queue(&[(QueueSetting::MaxLength, 1)]);
    jobs.add(Job { delay_ms: DAY_MS, ..named("x", Recent, "old") });

    assert_eq!(jobs.add(named("x", Replace, "new")).outcome, Replaced);
    assert_eq!(jobs.try_add(job("other")), Refusal::QueueFull.into());
    assert_eq!(jobs.pop_payloads(), ["new"]);
}

#[test]
fn rejected_replacement_keeps_the_old_job() {
    let mut jobs = queue(&[(QueueSetting::MaxLength, 1), (QueueSetting::RetryDelayMs, 0)]);
    jobs.add(named("x", Unique, "old"));
    let too_late = Job { delay_ms: 20, ttl_ms: Some(10), ..named("x", Replace, "new") };
    assert_eq!(jobs.try_add(too_late), Refusal::DelayOutlastsTtl.into());

    let taken = jobs.take(1, 100);
    assert_eq!(jobs.try_add(named("x", Replace, "new")), Refusal::QueueFull.into());
    jobs.write(nack(&taken[0], 0));
    assert_eq!(jobs.pop_payloads(), ["old"]);
}

#[test]
fn job_that_is_replaced_while_it_runs_may_finish_but_is_not_retried() {
    let mut jobs = queue(&[(QueueSetting::RetryDelayMs, 0)]);
    jobs.add(named("x", Unique, "old"));
    let taken = jobs.take(1, 100);

    let new = jobs.add(named("x", Replace, "new"));
    assert_eq!(new.outcome, Added);
    let extend = QueueWrite::Extend { receipts: vec![receipt(&taken[0])], visible_ms: 100 };
    assert_eq!(jobs.write(extend), Reply::Int(1));

    jobs.write(nack(&taken[0], 0));
    assert_eq!(jobs.find("x").map(|found| found.id), Some(new.id));
    assert_eq!(jobs.pop_payloads(), ["new"]);
}

#[test]
fn cancelled_job_holds_its_fifo_group_until_its_lease_ends() {
    let mut jobs = queue(&[]);
    for mut job in [named("x", Unique, "first"), job("second")] {
        job.message.group = Some("ada".into());
        jobs.add(job);
    }
    let taken = jobs.take(2, 100);

    assert_eq!(jobs.cancel("x"), 1);
    assert_eq!(jobs.cancel("x"), 0);
    let extend = QueueWrite::Extend { receipts: vec![receipt(&taken[0])], visible_ms: 900 };
    assert_eq!(jobs.write(extend), Reply::Int(0));
    assert!(jobs.pop_payloads().is_empty());

    jobs.pass(100);
    assert_eq!(jobs.pop_payloads(), ["second"]);
    assert_eq!(jobs.lengths(), [0; 4]);
}

#[test]
fn dead_letter_can_be_found_but_does_not_block_its_id() {
    let mut jobs = queue(&[]);
    let old = jobs.add(named("x", Unique, "old"));
    let taken = jobs.take(1, 100);
    jobs.write(QueueWrite::Reject { receipts: vec![receipt(&taken[0])], reason: "no".into() });
    assert_eq!(jobs.find("x").and_then(|found| found.reason), Some("no".into()));

    assert_eq!(jobs.add(named("x", Unique, "new")).outcome, Added);
    assert_eq!(jobs.pop_payloads(), ["new"]);

    // The id is free again, so the redriven job gets it back.
    jobs.write(REDRIVE);
    assert_eq!(jobs.add(named("x", Unique, "third")).id, old.id);
}

#[test]
fn redrive_runs_one_job_at_a_time_for_a_unique_id() {
    for (old, new) in [(Unique, Unique), (Unique, Recent), (Recent, Unique), (Replace, Replace)] {
        let mut jobs = queue_at(FeatureLevel::SIXTH, &[]);
        let reject = |jobs: &mut Jobs| {
            let receipts = vec![receipt(&jobs.take(1, 100)[0])];
            jobs.write(QueueWrite::Reject { receipts, reason: "no".into() });
        };
        let id = jobs.add(named("x", old, "old")).id;
        reject(&mut jobs);
        assert_eq!(jobs.add(named("x", new, "new")).outcome, Added);

        assert_eq!(jobs.write(QueueWrite::RedriveOne { id }), Reply::Int(-2));
        assert_eq!(jobs.write(REDRIVE).into_array().unwrap()[0], Reply::Int(0));

        // Two dead letters with the same id return one after the other.
        reject(&mut jobs);
        for payload in ["old", "new"] {
            assert_eq!(jobs.write(REDRIVE).into_array().unwrap()[0], Reply::Int(1));
            assert_eq!(jobs.pop_payloads(), [payload]);
        }
        assert_eq!(jobs.lengths(), [0; 4]);
    }
}

#[test]
fn job_without_an_id_cannot_be_unique() {
    let mut jobs = queue(&[]);
    for invalid in [Job { uniqueness: Unique, ..job("a") }, named("", Recent, "a")] {
        let add = QueueWrite::Add { jobs: vec![job("valid"), invalid], to_shard: false };
        assert_eq!(jobs.write(add), Refusal::MissingJobId.into());
    }
    assert_eq!(jobs.lengths(), [0; 4]);
}
