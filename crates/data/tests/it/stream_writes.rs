//! Strategies that generate random stream writes.

use bytes::Bytes;
use flin_batch::{Batch, Entry, Field};
use flin_data::operation::{
    Claim, ConsumerGroupWrite, DeliveryTime, EntryId, NewEntryId, Producer, StartPosition,
    StreamWrite, Trim, TrimStrategy,
};
use proptest::prelude::*;

/// Generates ids from a small set, so that operations often refer to the same entries.
pub fn id() -> impl Strategy<Value = EntryId> {
    (0..14_u64, 0..3_u64).prop_map(|(ms, sequence)| EntryId { ms: ms * 10, sequence })
}

fn word(words: &'static [&'static str]) -> impl Strategy<Value = Bytes> {
    prop::sample::select(words.to_vec()).prop_map(Bytes::from)
}

fn consumer() -> impl Strategy<Value = Bytes> {
    word(&["", "ada", "bob", "ad"])
}

fn trim() -> impl Strategy<Value = Trim> {
    let keep =
        prop_oneof![(0..8_u64).prop_map(TrimStrategy::Length), id().prop_map(TrimStrategy::From)];
    (keep, any::<bool>(), 0..4_u64).prop_map(|(keep, roughly, most)| {
        // A separate test covers approximate trims by id, including which entries of a batch they
        // keep.
        let roughly = roughly && matches!(keep, TrimStrategy::Length(_));
        Trim { keep, roughly, most }
    })
}

fn since() -> impl Strategy<Value = StartPosition> {
    prop_oneof![Just(StartPosition::Now), id().prop_map(StartPosition::After)]
}

fn claim() -> impl Strategy<Value = Claim> {
    let maybe = || prop::option::weighted(0.2, 0..60_u64);
    let delivered = prop_oneof![
        4 => Just(None),
        1 => (0..60_u64).prop_map(|ms| Some(DeliveryTime::Ago(ms))),
        1 => (0..60_u64).prop_map(|ms| Some(DeliveryTime::At(ms))),
    ];
    (0..30_u64, any::<bool>(), delivered, maybe(), any::<bool>()).prop_map(
        |(idle_ms, names_only, delivered, deliveries, force)| Claim {
            idle_ms,
            names_only,
            delivered,
            deliveries,
            force,
        },
    )
}

fn ids() -> impl Strategy<Value = Vec<EntryId>> {
    prop::collection::vec(id(), 1..5)
}

pub fn group_write() -> impl Strategy<Value = ConsumerGroupWrite> {
    prop_oneof![
        3 => (since(), any::<bool>())
            .prop_map(|(since, create)| ConsumerGroupWrite::Create { since, create }),
        1 => since().prop_map(|since| ConsumerGroupWrite::Set { since }),
        1 => Just(ConsumerGroupWrite::Delete),
        1 => (0..9_u64).prop_map(|count| ConsumerGroupWrite::SetEntriesRead { count }),
        3 => (consumer(), 0..4_u32, any::<bool>(), 0..9_u64).prop_map(
            |(consumer, count, acknowledged, idle_ms)| {
                ConsumerGroupWrite::ClaimAndDeliver { consumer, count, acknowledged, idle_ms }
            }
        ),
        1 => consumer().prop_map(|consumer| ConsumerGroupWrite::CreateConsumer { consumer }),
        1 => consumer().prop_map(|consumer| ConsumerGroupWrite::DeleteConsumer { consumer }),
        8 => (consumer(), 0..4_u32, prop::bool::weighted(0.1)).prop_map(
            |(consumer, count, acknowledged)| ConsumerGroupWrite::Deliver {
                consumer,
                count,
                acknowledged,
            }
        ),
        2 => (consumer(), id(), 0..4_u32)
            .prop_map(
                |(consumer, after, count)| ConsumerGroupWrite::Redeliver { consumer, after, count }
            ),
        4 => ids().prop_map(|ids| ConsumerGroupWrite::Acknowledge { ids }),
        2 => (consumer(), ids(), claim(), id()).prop_map(|(consumer, ids, claim, last)| {
            ConsumerGroupWrite::Claim { consumer, ids, claim, last }
        }),
        2 => (consumer(), id(), 1..4_u32, claim()).prop_map(|(consumer, from, count, claim)| {
            ConsumerGroupWrite::ClaimAll {
                consumer,
                from,
                count,
                claim: Claim { force: false, ..claim },
            }
        }),
    ]
}

fn batch_entry() -> impl Strategy<Value = Entry> {
    let field =
        (word(&["a", "b"]), word(&["", "1"])).prop_map(|(name, value)| Field { name, value });
    (word(&["", "k"]), prop::collection::vec(field, 0..3))
        .prop_map(|(key, fields)| Entry { key, fields })
}

pub fn stream_write() -> impl Strategy<Value = StreamWrite> {
    let new = prop_oneof![
        6 => Just(NewEntryId::Now),
        1 => (0..14_u64).prop_map(|ms| NewEntryId::In(ms * 10)),
        1 => id().prop_map(NewEntryId::Exactly),
    ];
    let fields = || prop::collection::vec(word(&["", "a", "b"]), 0..5);
    let add = (new, fields(), prop::option::weighted(0.1, trim()), prop::bool::weighted(0.1));
    prop_oneof![
        10 => add.prop_map(|(id, fields, trim, if_present)| {
            StreamWrite::Add { id, fields, trim, if_present }
        }),
        2 => (
            prop::collection::vec((word(&["", "k"]), fields()), 0..3),
            prop::option::of((word(&["p", "q"]), 0..9_u64)),
            any::<bool>(),
        ).prop_map(|(entries, producer, if_present)| {
            let producer = producer.map(|(name, sequence)| Producer { name, sequence });
            StreamWrite::Append { entries, producer, if_present }
        }),
        4 => (
            prop::collection::vec(batch_entry(), 1..5),
            prop::option::weighted(0.2, (word(&["p", "q"]), 0..9_u64)),
            prop::bool::weighted(0.1),
        ).prop_map(|(entries, producer, if_present)| {
            let producer = producer.map(|(name, sequence)| Producer { name, sequence });
            let batch = Batch::pack(entries).expect("it is small");
            StreamWrite::AppendBatch { batch, producer, if_present }
        }),
        1 => trim().prop_map(StreamWrite::Trim),
        2 => ids().prop_map(|ids| StreamWrite::Delete { ids }),
        20 => (word(&["", "mails", "mail"]), group_write())
            .prop_map(|(name, write)| StreamWrite::Group { name, write }),
    ]
}
