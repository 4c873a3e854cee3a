//! Tests the most deeply nested replies that operations produce, including inside batches.
//! [`Partition`] passes every reply through the codec, as if another node had forwarded the
//! operation.

use bytes::Bytes;
use flin_batch::{Batch, Entry, Field};
use flin_data::operation::{
    Claim, ConsumerGroupWrite, EntryId, NewEntryId, Read, Reply, Start, StartPosition, StreamRead,
    StreamWrite, TopicGroupWrite, TopicRead, TopicWrite, Write,
};

use crate::partition::Partition;

fn stream(write: StreamWrite) -> Write {
    Write::Stream { key: "events".into(), write }
}

fn group(write: ConsumerGroupWrite) -> Write {
    stream(StreamWrite::Group { name: "workers".into(), write })
}

fn topic(write: TopicWrite) -> Write {
    Write::Topic { key: "orders".into(), write }
}

/// Creates a partition with a stream whose single entry and batch have both been delivered, and a
/// topic with a consumer group.
fn partition() -> Partition {
    let mut partition = Partition::default();
    let field = Field { name: "field".into(), value: "value".into() };
    let entry = Entry { key: Bytes::new(), fields: vec![field] };
    let batch = Batch::pack(vec![entry]).expect("a small batch");
    let join = TopicGroupWrite::Join {
        member: "one".into(),
        session_ms: 10_000,
        start: Some(Start::After(EntryId::default())),
    };

    for write in [
        stream(StreamWrite::Add {
            id: NewEntryId::Now,
            fields: vec!["field".into(), "value".into()],
            trim: None,
            if_present: false,
        }),
        stream(StreamWrite::AppendBatch { batch, producer: None, if_present: false }),
        group(ConsumerGroupWrite::Create {
            since: StartPosition::After(EntryId::default()),
            create: false,
        }),
        group(ConsumerGroupWrite::Deliver {
            consumer: "one".into(),
            count: 0,
            acknowledged: false,
        }),
        topic(TopicWrite::Create { shards: 2 }),
        topic(TopicWrite::Group { name: "readers".into(), write: join }),
    ] {
        let reply = partition.write(1, write);
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
    }
    partition
}

/// Returns operations with deeply nested replies, each with the expected nesting depth.
fn deeply_nested_cases() -> Vec<(Write, usize)> {
    let claim = Claim::default();
    let consumer = Bytes::from("two");
    let read = |read| Write::Ask(Read::Stream { key: "events".into(), read });
    let about_topic = |read| Write::Ask(Read::Topic { key: "orders".into(), read });
    let from = EntryId::default();
    vec![
        (
            group(ConsumerGroupWrite::ClaimAll {
                consumer: consumer.clone(),
                from,
                count: 10,
                claim,
            }),
            4,
        ),
        (group(ConsumerGroupWrite::Redeliver { consumer, after: from, count: 10 }), 3),
        (
            read(StreamRead::Range {
                from,
                to: EntryId::MAX,
                count: None,
                reversed: true,
                with_keys: false,
            }),
            3,
        ),
        (read(StreamRead::Batches { id: from, count: 10, with_keys: false }), 3),
        (read(StreamRead::Info), 3),
        (read(StreamRead::Groups), 2),
        (read(StreamRead::Pending { group: "workers".into() }), 3),
        (about_topic(TopicRead::Groups), 4),
        (about_topic(TopicRead::Group { name: "readers".into() }), 3),
    ]
}

/// Returns the nesting depth of the arrays in a reply.
fn depth(reply: &Reply) -> usize {
    match reply {
        Reply::Array(replies) => 1 + replies.iter().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

#[test]
fn the_deepest_replies_can_be_forwarded() {
    let mut partition = partition();
    for (write, expected) in deeply_nested_cases() {
        assert_eq!(depth(&partition.write(2, write.clone())), expected, "{write:?}");
    }
}

#[test]
fn the_deepest_replies_can_be_forwarded_from_inside_a_transaction() {
    for batch in [Write::Atomic, |writes| Write::IfUnchanged { marks: Vec::new(), writes }] {
        let (writes, depths): (Vec<_>, Vec<_>) = deeply_nested_cases().into_iter().unzip();
        let Reply::Array(replies) = partition().write(2, batch(writes)) else {
            panic!("no replies")
        };
        assert_eq!(replies.iter().map(depth).collect::<Vec<_>>(), depths);
    }
}
