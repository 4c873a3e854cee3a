//! Runs random operations on a queue to check that it matches a simple model and keeps accurate
//! counts.

mod model;

use std::collections::BTreeMap;

use bytes::Bytes;
use flin_data::operation::{
    Inspection, Message, MessagePosition, MessageState, QueueRead, QueueSetting, QueueSettings,
    QueueWrite, Read, Receipt, Refusal, Reply, WaitFor, Write,
};
use flin_storage::ids::FeatureLevel;
use proptest::prelude::*;

use self::model::{Model, Place, message_reply};
use crate::partition::Partition;

/// A queue operation whose receipts are chosen from all receipts issued so far.
#[derive(Clone, Debug)]
enum Step {
    Plain(QueueWrite),
    Acknowledge(Vec<usize>),
    Return(Vec<usize>, u64),
    Extend(Vec<usize>, u64),
    /// Redrives a message that was leased earlier, regardless of its current state.
    RedriveOne(usize),
    RemoveDead(usize),
}

fn message() -> impl Strategy<Value = Message> {
    let deduplication_id = prop::option::weighted(0.3, prop::sample::select(vec!["one", "other"]));
    (any::<u8>(), deduplication_id).prop_map(|(payload, deduplication_id)| Message {
        payload: Bytes::from(payload.to_string()),
        headers: Vec::new(),
        deduplication: deduplication_id.map(Bytes::from),
        group: None,
    })
}

fn settings() -> impl Strategy<Value = (QueueSetting, u64)> {
    let older = QueueSetting::ALL
        .into_iter()
        .filter(|setting| setting.required_level() < FeatureLevel::FOURTH);
    let setting = prop::sample::select(older.into_iter().collect::<Vec<_>>());
    (setting, 0..4_u64).prop_map(|(setting, value)| match setting {
        QueueSetting::VisibilityMs | QueueSetting::DeduplicationMs => (setting, value * 10 + 1),
        QueueSetting::RetentionMs => (setting, value * 20),
        QueueSetting::DropOldest => (setting, value % 2),
        QueueSetting::Shards => (setting, value + 1),
        _ => (setting, value),
    })
}

fn step() -> impl Strategy<Value = Step> {
    let receipts = || prop::collection::vec(0..40_usize, 1..4);
    let plain = prop_oneof![
        8 => (
            // Occasionally push more messages than the queue can list in its record.
            prop_oneof![
                7 => prop::collection::vec(message(), 1..4),
                1 => prop::collection::vec(message(), 15..40),
            ],
            prop::sample::select(vec![0_u8, 5, 9]),
            prop_oneof![2 => Just(0), 1 => 1..20_u64], prop::option::weighted(0.2, 0..40_u64),
        )
            .prop_map(|(messages, priority, delay_ms, ttl_ms)| {
                QueueWrite::Push { messages, priority, delay_ms, ttl_ms, to_shard: false }
            }),
        8 => (0..4_u32, prop::option::of(0..15_u64))
            .prop_map(|(count, visible_ms)| QueueWrite::Lease { count, visible_ms, taker: None }),
        1 => (0..4_u32, 0..40_u64, prop::sample::select(vec!["", "no", "lease", "tired"]))
            .prop_map(
                |(count, after, reason)| QueueWrite::Redrive { count, after, reason: reason.into() }
            ),
        1 => prop::collection::vec(settings(), 1..3)
            .prop_map(|settings| QueueWrite::Configure { settings, schedule: None }),
    ];
    prop_oneof![
        20 => plain.prop_map(Step::Plain),
        1 => {
            prop::sample::select(vec![QueueWrite::Purge, QueueWrite::Delete]).prop_map(Step::Plain)
        },
        2 => (0..8_usize).prop_map(Step::RedriveOne),
        2 => (0..8_usize).prop_map(Step::RemoveDead),
        6 => receipts().prop_map(Step::Acknowledge),
        4 => (receipts(), prop_oneof![Just(0), 1..20_u64]).prop_map(|(r, ms)| Step::Return(r, ms)),
        2 => (receipts(), 0..20_u64).prop_map(|(receipts, ms)| Step::Extend(receipts, ms)),
    ]
}

/// Extracts the receipts from the reply to a lease.
fn receipts(reply: &Reply) -> Vec<Receipt> {
    let Reply::Array(messages) = reply else { return Vec::new() };
    let receipt = |message: &Reply| match message {
        Reply::Array(parts) => match parts.get(1) {
            Some(Reply::Bytes(text)) => std::str::from_utf8(text).ok()?.parse().ok(),
            _ => None,
        },
        _ => None,
    };
    messages.iter().filter_map(receipt).collect()
}

/// Extracts the ids from the reply to a push.
fn ids(reply: &Reply) -> Vec<u64> {
    let Reply::Array(ids) = reply else { return Vec::new() };
    let id = |id: &Reply| if let Reply::Int(id) = id { id.unsigned_abs() } else { 0 };
    ids.iter().map(id).collect()
}

/// Returns the ids of all messages in a state, fetching them in pages of three.
fn list(partition: &mut Partition, now: u64, state: MessageState) -> Vec<u64> {
    let number = |reply: &Reply| reply.to_integer().expect("a number").unsigned_abs();
    let mut ids = Vec::new();
    let mut from = MessagePosition::default();
    loop {
        let list = Inspection::List { state, from, count: 3, reason: Bytes::new() };
        let read = Read::Queue { key: "jobs".into(), read: QueueRead::Inspect(list) };
        let [next, page] = partition.read(now, &read).into_parts().expect("a page");
        for message in page.into_array().expect("messages") {
            let message = message.into_array().expect("a description");
            assert_eq!(number(&message[1]), state as u64);
            ids.push(number(&message[0]));
        }
        let Ok([order, id]) = next.into_parts() else { return ids };
        from = MessagePosition { order: number(&order), id: number(&id) };
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn queue_matches_the_model(
        steps in prop::collection::vec((step(), 0..12_u64, 0..30_u64), 1..60),
    ) {
        let mut partition = Partition::default();
        let mut model = Model::default();
        let mut now = 100;
        let mut given = Vec::<Receipt>::new();
        let key = Bytes::from_static(b"jobs");
        for (step, later, look) in steps {
            now += later;
            let pick = |chosen: Vec<usize>| -> Vec<Receipt> {
                chosen
                    .into_iter()
                    .rev()
                    .filter_map(|back| given.iter().rev().nth(back))
                    .copied()
                    .collect()
            };
            let leased_id = |back| pick(vec![back]).first().map_or(0, |receipt| receipt.id);
            let write = match step {
                Step::Plain(write) => write,
                Step::RedriveOne(back) => QueueWrite::RedriveOne { id: leased_id(back) },
                Step::RemoveDead(back) => QueueWrite::RemoveDead { id: leased_id(back) },
                Step::Acknowledge(chosen) => QueueWrite::Acknowledge { receipts: pick(chosen) },
                Step::Return(chosen, delay_ms) => {
                    QueueWrite::Return { receipts: pick(chosen), delay_ms, reason: "no".into() }
                }
                Step::Extend(chosen, visible_ms) => {
                    QueueWrite::Extend { receipts: pick(chosen), visible_ms }
                }
            };

            let reply =
                partition.write(now, Write::Queue { key: key.clone(), write: write.clone() });
            model.settle(now);
            let expected = model.change(&write, ids(&reply).into_iter());
            prop_assert_eq!(&reply, &expected, "{:?} at {}", write, now);
            if let QueueWrite::Lease { .. } = write {
                given.extend(receipts(&reply));
            }

            let records = partition.records();
            let empty = model.messages.is_empty() && model.known.is_empty();
            prop_assert!(!records.is_empty() || empty);

            let lengths = Read::Queue { key: key.clone(), read: QueueRead::Lengths };
            prop_assert_eq!(partition.read(now + look, &lengths), model.lengths(now + look));
            let peek = Read::Queue { key: key.clone(), read: QueueRead::Peek { count: 3 } };
            let next = model
                .ready()
                .into_iter()
                .take(3)
                .map(|at| message_reply(&model.messages[at], None));
            prop_assert_eq!(partition.read(now, &peek), Reply::Array(next.collect()));
            let dead = Read::Queue { key: key.clone(), read: QueueRead::Dead { count: 100 } };
            let letters = model.messages.iter().filter_map(|held| match held.place {
                Place::Dead(reason) => Some(message_reply(held, Some(reason.to_owned()))),
                _ => None,
            });
            prop_assert_eq!(partition.read(now, &dead), Reply::Array(letters.collect()));
            for state in MessageState::ALL {
                prop_assert_eq!(
                    list(&mut partition, now + look, state),
                    model.listed(state, now + look),
                    "{:?}",
                    state
                );
            }

            let wait = Read::Await { key: key.clone(), what: WaitFor::Message, ms: 0 };
            let waits = model.messages.iter().filter_map(|held| match held.place {
                Place::Ready => Some(0),
                Place::Delayed(moment) | Place::Leased(moment) => Some(moment - now),
                Place::Dead(_) => None,
            });
            match (partition.read(now, &wait), waits.min()) {
                (Reply::Int(0), Some(0)) | (Reply::Nil, None) | (Reply::Int(_), None) => {}
                (Reply::Int(ms), Some(wait @ 1..)) => {
                    prop_assert!(ms.unsigned_abs() <= wait && ms > 0)
                }
                other => prop_assert!(false, "{:?}", other),
            }
        }
    }
}
