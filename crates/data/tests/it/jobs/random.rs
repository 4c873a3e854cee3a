//! Runs random writes of levels 5 and 6, and checks the invariants of ids and of the row counts.

use flin_data::operation::{
    AddOutcome, Added, Job, Message, MessageDescription, MessageState, QueueMessage, QueueRead,
    QueueSetting, QueueWrite, Receipt, Reply, Uniqueness,
};
use flin_storage::ids::FeatureLevel;
use proptest::prelude::*;
use proptest::sample::select;

use super::leases::{take_once, with_terms};
use super::queue_at;
use super::schedules::schedule;
use crate::fifo_groups::{Jobs, REDRIVE, receipt};
use crate::partition::Partition;

const IDS: [&str; 2] = ["x", "y"];

#[derive(Clone, Debug)]
enum Step {
    Write(QueueWrite),
    Add(Job),
    Cancel(&'static str),
    Take(u64, u32),
    /// Applies a write to one of the latest deliveries.
    Settle(usize, fn(Vec<Receipt>) -> QueueWrite),
    /// Removes one of the latest jobs.
    Remove(usize),
}

fn job() -> impl Strategy<Value = Job> {
    let uniqueness = select(vec![Uniqueness::Recent, Uniqueness::Unique, Uniqueness::Replace]);
    let times =
        (select(vec![0, 0, 700]), select(vec![None, None, Some(900)]), select(vec![0, 500]));
    let token = prop::option::weighted(0.2, select(vec!["s", "t"]));
    (select(IDS.to_vec()), uniqueness, any::<bool>(), times, token).prop_map(
        |(id, uniqueness, is_grouped, (delay_ms, ttl_ms, timeout_ms), token)| Job {
            message: Message {
                payload: id.into(),
                deduplication: Some(id.into()),
                group: is_grouped.then(|| "ada".into()),
                headers: Vec::new(),
            },
            uniqueness,
            delay_ms,
            ttl_ms,
            timeout_ms,
            token: token.map(Into::into),
            priority: 0,
        },
    )
}

fn step() -> impl Strategy<Value = Step> {
    let settlements: Vec<fn(Vec<Receipt>) -> QueueWrite> = vec![
        |receipts| QueueWrite::Acknowledge { receipts },
        |receipts| QueueWrite::Return { receipts, delay_ms: 0, reason: "no".into() },
        |receipts| QueueWrite::Postpone { receipts, delay_ms: 200 },
        |receipts| QueueWrite::Reject { receipts, reason: "never".into() },
        |receipts| QueueWrite::Extend { receipts, visible_ms: 1_500 },
    ];
    let setting = select(vec![
        (QueueSetting::Paused, 1),
        (QueueSetting::Paused, 0),
        (QueueSetting::MaxLeased, 1),
        (QueueSetting::MaxLength, 3),
        (QueueSetting::DropOldest, 1),
        (QueueSetting::DeadRetentionMs, 800),
        (QueueSetting::DeduplicationMs, 600),
        (QueueSetting::DeduplicationMs, 0),
    ]);
    let configure = |setting| QueueWrite::Configure { settings: vec![setting], schedule: None };
    let others = vec![REDRIVE, REDRIVE, QueueWrite::Purge, schedule("* * * * * *"), schedule("")];

    prop_oneof![
        8 => job().prop_map(Step::Add),
        6 => (0..2_u64, 0..3_u32).prop_map(|(advance, count)| Step::Take(advance, count)),
        6 => (0..3_usize, select(settlements)).prop_map(|(back, write)| Step::Settle(back, write)),
        1 => (0..3_usize).prop_map(Step::Remove),
        2 => select(IDS.to_vec()).prop_map(Step::Cancel),
        2 => setting.prop_map(configure).prop_map(Step::Write),
        2 => select(others).prop_map(Step::Write),
    ]
}

/// Adds a job without a token, and checks the outcome against the state of the id's holder.
fn add_and_check(jobs: &mut Jobs, job: Job) -> Option<Added> {
    let id = IDS.into_iter().find(|id| job.message.payload == *id).expect("a known id");
    // An empty take fires the due timers, so that the lookup sees what the write will see.
    jobs.take(0, 1);
    let holder = jobs.find(id).filter(|holder| holder.state != MessageState::Dead);
    // An older message with the id may be waiting although the newest one is leased.
    let waiting = [MessageState::Ready, MessageState::Delayed].map(|state| jobs.list(state));
    let is_any_waiting = waiting.iter().flatten().any(|message| has_payload(message, id));
    let is_level_6 = jobs.partition.level >= FeatureLevel::SIXTH;
    let is_checked = job.token.is_none() && job.uniqueness != Uniqueness::Recent;
    let uniqueness = job.uniqueness;
    let added: Added = jobs.try_add(job).parse().ok()?;

    if is_checked {
        let expected = match holder {
            Some(_) if uniqueness == Uniqueness::Unique => AddOutcome::Duplicate,
            _ if is_level_6 && is_any_waiting => AddOutcome::Replaced,
            Some(holder) if holder.state != MessageState::Leased => AddOutcome::Replaced,
            _ => AddOutcome::Added,
        };
        assert_eq!(added.outcome, expected);
    }
    Some(added)
}

fn has_payload(message: &MessageDescription, id: &str) -> bool {
    message.payload.as_deref() == Some(id.as_bytes())
}

/// Checks that a cancellation leaves no message with the id that will run or can be renewed.
fn cancel_and_check(jobs: &mut Jobs, id: &'static str, taken: &[QueueMessage]) {
    jobs.cancel(id);
    if jobs.partition.level < FeatureLevel::SIXTH {
        return;
    }

    for state in [MessageState::Ready, MessageState::Delayed] {
        assert!(!jobs.list(state).iter().any(|message| has_payload(message, id)));
    }
    let receipts = taken.iter().filter(|message| message.payload == id).map(receipt).collect();
    assert_eq!(jobs.write(QueueWrite::Extend { receipts, visible_ms: 1 }), Reply::Int(0));
    assert_eq!(jobs.find(id), None);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn ids_stay_consistent_and_a_drained_queue_leaves_no_rows(
        level in select(vec![FeatureLevel::FIFTH, FeatureLevel::SIXTH, FeatureLevel::SIXTH]),
        steps in prop::collection::vec((select(vec![0, 0, 1, 200, 600]), step()), 1..60),
    ) {
        let settings = [(QueueSetting::MaxDeliveries, 2), (QueueSetting::VisibilityMs, 1_000)];
        let mut jobs = queue_at(level, &settings);
        let mut added = Vec::new();
        let mut taken = Vec::<QueueMessage>::new();
        let mut sequence = 0;

        for (ms, step) in steps {
            jobs.now += ms;
            match step {
                Step::Write(write) => _ = jobs.write(write),
                Step::Add(job) => added.extend(add_and_check(&mut jobs, job)),
                Step::Cancel(id) => cancel_and_check(&mut jobs, id, &taken),
                Step::Take(advance, count) => {
                    sequence += advance;
                    let leased = with_terms(jobs.write(take_once(sequence, count)));
                    taken.extend(leased.into_iter().map(|(message, _)| message));
                }
                Step::Settle(back, write) => {
                    let chosen = taken.iter().nth_back(back).map(receipt);
                    jobs.write(write(chosen.into_iter().collect()));
                }
                Step::Remove(back) => {
                    let ids = added.iter().nth_back(back).map(|job| job.id).into_iter().collect();
                    jobs.write(QueueWrite::Remove { ids });
                }
            }
            // This checks the row counts and sizes.
            jobs.partition.records();
        }

        let mut follower = Partition { level, ..Partition::at_level_4() };
        follower.run(jobs.log.clone());
        prop_assert_eq!(&follower.store, &jobs.partition.store);

        jobs.write(schedule(""));
        jobs.configure(QueueSetting::Paused, 0);
        while jobs.lengths() != [0; 4] {
            prop_assert!(jobs.now < 1_000_000, "the queue is stuck: {:?}", jobs.lengths());
            jobs.pass(2_000);
            jobs.pop_payloads();
            jobs.write(REDRIVE);
        }
        prop_assert_eq!(jobs.read(QueueRead::Pinned), Reply::Int(0));

        jobs.pass(400_000);
        let record = jobs.partition.records().remove(&b"jobs"[..]).expect("it has settings");
        let (extent, _) = flin_data::keys::Extent::decode(record.value).expect("an extent");
        prop_assert_eq!((extent.count, extent.bytes), (0, 0));
    }
}
