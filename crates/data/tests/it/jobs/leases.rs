//! Tests retried takes, time limits, postponing, pausing and the lease limit.

use std::collections::BTreeSet;

use flin_data::operation::{
    Job, LeaseTerms, MessageState, QueueMessage, QueueSetting, QueueWrite, Read, Refusal, Reply,
    Taker, WaitFor,
};

use super::{job, queue};
use crate::fifo_groups::{Jobs, receipt};

pub fn take_once(sequence: u64, count: u32) -> QueueWrite {
    let taker = Taker { name: "worker".into(), sequence, is_retry: true };
    QueueWrite::Lease { count, visible_ms: None, taker: Some(taker) }
}

pub fn with_terms(reply: Reply) -> Vec<(QueueMessage, LeaseTerms)> {
    let parse = |mut message: Reply| {
        let terms = LeaseTerms::take_from(&mut message).expect("the terms");
        (message.parse().expect("a message"), terms)
    };
    reply.into_array().expect("messages").into_iter().map(parse).collect()
}

fn is_available(jobs: &mut Jobs) -> bool {
    let read = Read::Await { key: "jobs".into(), what: WaitFor::Message, ms: 0 };
    jobs.partition.read(jobs.now, &read) == Reply::AVAILABLE
}

#[test]
fn repeated_take_returns_the_same_leases_and_renews_them() {
    let mut jobs = queue(&[(QueueSetting::VisibilityMs, 5_000)]);
    for payload in ["a", "b", "c"] {
        jobs.add(job(payload));
    }
    let lost = jobs.write(take_once(1, 2));

    jobs.pass(4_000);
    assert_eq!(jobs.write(take_once(1, 3)), lost);
    jobs.pass(4_000);
    assert_eq!(jobs.lengths(), [1, 2, 0, 0]);

    let next = with_terms(jobs.write(take_once(2, 3)));
    assert_eq!(next.len(), 1);
    assert_eq!(next[0].1, LeaseTerms { lease_ms: 5_000, timeout_ms: 0 });
}

#[test]
fn late_take_leases_nothing_and_a_take_whose_leases_have_expired_starts_over() {
    let mut jobs = queue(&[(QueueSetting::RetryDelayMs, 0)]);
    jobs.add(job("a"));
    jobs.add(job("b"));
    jobs.write(take_once(2, 1));
    assert_eq!(jobs.write(take_once(1, 1)), Refusal::StaleTake.into());

    jobs.pass(30_000);
    assert_eq!(with_terms(jobs.write(take_once(2, 1)))[0].0.deliveries, 2);
}

#[test]
fn lease_cannot_be_extended_past_the_time_limit() {
    let mut jobs = queue(&[(QueueSetting::TimeoutMs, 900), (QueueSetting::MaxDeliveries, 1)]);
    jobs.add(job("queue's limit"));
    jobs.add(Job { timeout_ms: 300, ..job("own limit") });
    let taken = with_terms(jobs.write(take_once(1, 2)));
    assert_eq!([taken[0].1.timeout_ms, taken[1].1.timeout_ms], [900, 300]);

    let receipts = taken.iter().map(|(message, _)| receipt(message)).collect();
    jobs.write(QueueWrite::Extend { receipts, visible_ms: 60_000 });
    jobs.pass(300);
    assert_eq!(jobs.lengths(), [0, 1, 0, 1]);
    jobs.pass(600);

    let reasons: Vec<_> =
        jobs.list(MessageState::Dead).into_iter().map(|dead| dead.reason).collect();
    assert_eq!(reasons, vec![Some("its time limit ran out".into()); 2]);
}

#[test]
fn postponing_uses_no_attempt() {
    let mut jobs = queue(&[(QueueSetting::MaxDeliveries, 1)]);
    jobs.add(job("a"));

    for delay_ms in [0, 500, 500] {
        let taken = jobs.take(1, 100);
        jobs.write(QueueWrite::Postpone { receipts: vec![receipt(&taken[0])], delay_ms });
        assert_eq!(jobs.lengths()[2], u64::from(delay_ms > 0));
        jobs.pass(delay_ms);
    }

    assert_eq!(jobs.take(1, 100)[0].deliveries, 4);
    jobs.pass(100);
    assert_eq!(jobs.lengths(), [0, 0, 0, 1]);
}

#[test]
fn postponing_beyond_the_time_to_live_is_rejected() {
    let mut jobs = queue(&[]);
    jobs.add(Job { ttl_ms: Some(500), ..job("a") });
    let receipts = vec![receipt(&jobs.take(1, 100)[0])];

    let reply = jobs.write(QueueWrite::Postpone { receipts, delay_ms: 500 });
    assert_eq!(reply, Refusal::DelayOutlastsTtl.into());
    assert_eq!(jobs.lengths(), [0, 1, 0, 0]);
}

#[test]
fn jobs_of_a_crashed_worker_are_retried_at_different_times() {
    let mut jobs = queue(&[]);
    jobs.write(QueueWrite::Add { jobs: vec![job("a"); 8], to_shard: false });
    jobs.take(8, 100);
    jobs.pass(100);

    let delayed = jobs.list(MessageState::Delayed).into_iter();
    let delays: BTreeSet<_> = delayed.map(|message| message.until_ms - jobs.now).collect();
    assert!(delays.len() >= 6, "{delays:?}");
    assert!(delays.iter().all(|ms| (1_000..2_000).contains(ms)), "{delays:?}");
}

#[test]
fn paused_queue_accepts_jobs_and_acknowledgements_but_leases_nothing() {
    let mut jobs = queue(&[]);
    jobs.add(job("a"));
    let taken = jobs.take(1, 100);
    jobs.configure(QueueSetting::Paused, 1);
    jobs.add(job("b"));

    assert_eq!(jobs.ack(&taken[0]), Reply::Int(1));
    assert!(!is_available(&mut jobs));
    assert!(jobs.take(1, 100).is_empty() && jobs.pop_payloads().is_empty());

    jobs.configure(QueueSetting::Paused, 0);
    assert!(is_available(&mut jobs));
    assert_eq!(jobs.pop_payloads(), ["b"]);
}

#[test]
fn shards_share_the_lease_limit() {
    let mut jobs = queue(&[(QueueSetting::Shards, 2), (QueueSetting::MaxLeased, 5)]);
    jobs.write(QueueWrite::Add { jobs: vec![job("a"); 8], to_shard: false });

    let taken = jobs.take(8, 100);
    assert_eq!(taken.len(), 2);
    assert!(!is_available(&mut jobs));
    jobs.ack(&taken[0]);
    assert_eq!(jobs.take(8, 100).len(), 1);

    for (setting, value) in [(QueueSetting::MaxLeased, 1), (QueueSetting::Shards, 6)] {
        assert_eq!(jobs.configure(setting, value), Refusal::FewerLeasesThanShards.into());
    }
}
