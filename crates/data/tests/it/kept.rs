//! Tests what a stream retains: the entries within its limits, and the producers that it has seen.

use bytes::Bytes;
use flin_batch::{Batch, Entry, Field};
use flin_data::operation::{
    ConsumerGroupWrite, EntryId, Producer, Read, Reply, StartPosition, StreamRead, StreamWrite,
    Trim, TrimStrategy, Write,
};
use proptest::prelude::*;

use crate::partition::Partition;

#[test]
fn stream_stays_within_its_limits() {
    let mut partition = Partition::default();
    let stream = |write| Write::Stream { key: "events".into(), write };
    let limit = |length, ms, bytes| stream(StreamWrite::Limit([length, ms, bytes, None]));
    let add = |count| {
        let entries = vec![(Bytes::new(), vec!["name".into(), vec![7; 1_000].into()]); count];
        stream(StreamWrite::Append { entries, producer: None, if_present: false })
    };
    let query = |partition: &mut Partition, now, read| {
        partition.read(now, &Read::Stream { key: "events".into(), read })
    };

    assert_eq!(query(&mut partition, 1, StreamRead::Summary), Reply::Nil);
    assert_eq!(partition.write(1, limit(Some(200), None, None)), Reply::Ok);
    partition.write(1, add(250));
    assert_eq!(
        query(&mut partition, 1, StreamRead::Length),
        Reply::Int(250),
        "entries are trimmed in batches of 100"
    );
    partition.write(1, add(100));
    assert_eq!(query(&mut partition, 1, StreamRead::Length), Reply::Int(250));

    assert_eq!(partition.write(1, limit(Some(0), None, Some(20_000))), Reply::Ok);
    let Reply::Array(summary) = query(&mut partition, 1, StreamRead::Summary) else {
        panic!("there")
    };
    let [Reply::Int(length), Reply::Int(bytes), _, limits @ ..] = &summary[..] else { panic!() };
    assert!((15..20).contains(length) && (15_000..=20_000).contains(bytes), "{summary:?}");
    assert_eq!(limits, [0, 0, 20_000, 0].map(Reply::Int));

    // One consumer's pending entries must not cause entries that others have not read to be
    // removed.
    let group = |write| stream(StreamWrite::Group { name: "g".into(), write });
    let since = StartPosition::After(EntryId::default());
    partition.write(1, group(ConsumerGroupWrite::Create { since, create: false }));
    for _ in 0..30 {
        partition.write(1, add(1));
        let consumer = vec![b'c'; 2_000].into();
        let count = 1;
        let acknowledged = false;
        partition.write(1, group(ConsumerGroupWrite::Deliver { consumer, count, acknowledged }));
    }
    assert_eq!(query(&mut partition, 1, StreamRead::Length), Reply::Int(*length));

    partition.write(1, limit(None, Some(1_000), Some(0)));
    partition.write(1_000, add(1));
    assert_eq!(query(&mut partition, 1_000, StreamRead::Length), Reply::Int(length + 1));
    partition.write(1_100, add(1));
    assert_eq!(
        query(&mut partition, 1_100, StreamRead::Length),
        Reply::Int(2),
        "entries that are too old were trimmed"
    );
    let behind = StreamRead::Behind { id: EntryId { ms: 1_000, sequence: 0 } };
    assert_eq!(query(&mut partition, 1_100, behind), Reply::Int(1));
}

#[test]
fn stream_limits_trim_only_whole_batches() {
    let mut partition = Partition::default();
    let stream = |write| Write::Stream { key: "events".into(), write };
    let limit = |length, ms, bytes| stream(StreamWrite::Limit([length, ms, bytes, None]));
    let mut random = 1_u32;
    let mut add = || {
        let entry = |_| {
            // Use incompressible data so that the stored size is predictable.
            let value = (0..1_000).map(|_| {
                random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
                (random >> 24) as u8
            });
            let field = Field { name: "name".into(), value: value.collect() };
            Entry { key: Bytes::new(), fields: vec![field] }
        };
        let batch = Batch::pack((0..150).map(entry).collect()).unwrap();
        stream(StreamWrite::AppendBatch { batch, producer: None, if_present: false })
    };
    let length = |partition: &mut Partition, now| {
        partition.read(now, &Read::Stream { key: "events".into(), read: StreamRead::Length })
    };

    partition.write(1, limit(Some(200), None, None));
    (0..2).for_each(|_| drop(partition.write(1, add())));
    assert_eq!(length(&mut partition, 1), Reply::Int(300));
    (0..5).for_each(|_| drop(partition.write(1, add())));
    assert_eq!(
        length(&mut partition, 1),
        Reply::Int(300),
        "a batch that is still partly needed is kept"
    );

    partition.write(1, limit(Some(0), None, Some(400_000)));
    (0..5).for_each(|_| drop(partition.write(1, add())));
    assert_eq!(length(&mut partition, 1), Reply::Int(300), "they fit into 400,000 bytes");

    // Adding many small entries removes a large batch, but no more batches than necessary.
    partition.write(1, limit(None, None, Some(320_000)));
    let small = vec![(Bytes::new(), vec!["name".into(), "a".into()]); 1_000];
    let small = StreamWrite::Append { entries: small, producer: None, if_present: false };
    partition.write(1, stream(small));
    assert_eq!(length(&mut partition, 1), Reply::Int(1_150));
    let all = Trim { keep: TrimStrategy::Length(0), roughly: false, most: 0 };
    partition.write(1, stream(StreamWrite::Trim(all)));

    partition.write(1, limit(None, Some(1_000), Some(0)));
    partition.write(1, add());
    partition.write(1_100, add());
    assert_eq!(
        length(&mut partition, 1_100),
        Reply::Int(150),
        "entries that are too old were trimmed"
    );

    // An exact trim removes part of a batch, unlike an approximate trim.
    let trim = |roughly| Trim { keep: TrimStrategy::Length(40), roughly, most: 0 };
    assert_eq!(partition.write(1_100, stream(StreamWrite::Trim(trim(true)))), Reply::Int(0));
    assert_eq!(partition.write(1_100, stream(StreamWrite::Trim(trim(false)))), Reply::Int(110));
    assert_eq!(partition.write(1_100, stream(StreamWrite::Trim(all))), Reply::Int(40));
    let summary = Read::Stream { key: "events".into(), read: StreamRead::Summary };
    let Reply::Array(summary) = partition.read(1_100, &summary) else { panic!("there") };
    assert_eq!(summary[..2], [0, 0].map(Reply::Int), "no entries and no bytes are left");
}

/// An operation on a stream that keeps the latest entry for each key.
#[derive(Clone, Debug)]
enum Step {
    Publish(u8),
    PublishBatch(Vec<u8>),
    /// Deletes the entry that is currently at this index.
    Delete(usize),
    KeepLast(u64),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => (0..6_u8).prop_map(Step::Publish),
        2 => prop::collection::vec(0..6_u8, 1..5).prop_map(Step::PublishBatch),
        1 => (0..6_usize).prop_map(Step::Delete),
        1 => (0..6_u64).prop_map(Step::KeepLast),
    ]
}

proptest! {
    #[test]
    fn compacted_stream_keeps_the_last_entry_of_each_key(
        steps in prop::collection::vec(step(), 1..60),
    ) {
        let mut partition = Partition::default();
        let stream = |write| Write::Stream { key: "prices".into(), write };
        partition.write(1, stream(StreamWrite::Limit([None, None, None, Some(1)])));
        let kept = |partition: &Partition| partition.store.0.len();
        let empty = kept(&partition);

        // The expected entries in stream order, each with its key and the value that was published.
        // Key 0 stands for no key.
        let mut expected: Vec<(EntryId, u8, usize)> = Vec::new();
        for (number, step) in steps.into_iter().enumerate() {
            match step {
                Step::Publish(key) => {
                    let name = if key == 0 { Bytes::new() } else { vec![b'k', key].into() };
                    let entries = vec![(name, vec!["n".into(), number.to_string().into()])];
                    let append = StreamWrite::Append { entries, producer: None, if_present: true };
                    let Reply::Array(names) = partition.write(1, stream(append)) else { panic!() };
                    let [Reply::Bytes(id)] = &names[..] else { panic!("{names:?}") };
                    expected.retain(|(_, other, _)| key == 0 || *other != key);
                    expected.push((EntryId::parse(id, 0).unwrap(), key, number));
                }
                Step::PublishBatch(keys) => {
                    let entry = |key: &u8| {
                        let value = number.to_string().into();
                        let fields = vec![Field { name: "n".into(), value }];
                        let key = if *key == 0 { Bytes::new() } else { vec![b'k', *key].into() };
                        Entry { key, fields }
                    };
                    let batch = Batch::pack(keys.iter().map(entry).collect()).unwrap();
                    let write =
                        StreamWrite::AppendBatch { batch, producer: None, if_present: true };
                    let Reply::Array(names) = partition.write(1, stream(write)) else { panic!() };
                    let [Reply::Bytes(first), Reply::Bytes(last)] = &names[..] else { panic!() };
                    let mut id = EntryId::parse(first, 0).unwrap();
                    for (at, key) in keys.into_iter().enumerate() {
                        expected.retain(|(_, other, _)| key == 0 || *other != key);
                        id = if at > 0 { id.next().unwrap() } else { id };
                        expected.push((id, key, number));
                    }
                    prop_assert_eq!(EntryId::parse(last, 0), Ok(id));
                }
                Step::Delete(at) if at < expected.len() => {
                    let ids = vec![expected.remove(at).0];
                    partition.write(1, stream(StreamWrite::Delete { ids }));
                }
                Step::Delete(_) => {}
                Step::KeepLast(length) => {
                    let trim = Trim { keep: TrimStrategy::Length(length), roughly: false, most: 0 };
                    partition.write(1, stream(StreamWrite::Trim(trim)));
                    expected.drain(..expected.len().saturating_sub(length as usize));
                }
            }
        }

        let read = StreamRead::After { id: EntryId::default(), count: 0, with_keys: false };
        let found = partition.read(1, &Read::Stream { key: "prices".into(), read });
        let entry = |(id, _, number): &(EntryId, u8, usize)| {
            let fields = ["n".to_owned(), number.to_string()].map(|part| Reply::Bytes(part.into()));
            Reply::Array(vec![Reply::Bytes(id.to_string().into()), Reply::Array(fields.into())])
        };
        prop_assert_eq!(found, Reply::Array(expected.iter().map(entry).collect()));

        // Trimming all entries must not leave any keys behind.
        let trim = Trim { keep: TrimStrategy::Length(0), roughly: false, most: 0 };
        partition.write(1, stream(StreamWrite::Trim(trim)));
        partition.write(1, stream(StreamWrite::Delete { ids: Vec::new() }));
        prop_assert_eq!(kept(&partition), empty);
    }
}

#[test]
fn long_idle_producers_are_forgotten() {
    let mut partition = Partition::default();
    let mut append = |now, name: String, sequence| {
        let producer = Some(Producer { name: name.into(), sequence });
        let entries = vec![(Bytes::new(), Vec::new())];
        let write = StreamWrite::Append { entries, producer, if_present: false };
        partition.write(now, Write::Stream { key: "events".into(), write }) != Reply::Nil
    };

    for number in 0..1_000 {
        assert!(append(1_000 + number, format!("p{number}"), 5));
    }

    assert!(!append(2_000, "p0".into(), 5));
    assert!(append(2_000, "one more".into(), 1), "takes the place of p0");
    assert!(!append(2_000, "p1".into(), 5));
    assert!(append(2_000, "p0".into(), 5), "takes the place of p1");
    assert!(!append(2_000, "p2".into(), 5));
    assert!(append(100_000_000, "late".into(), 1));
    assert!(append(100_000_000, "p2".into(), 5), "the producer has been forgotten");
}

#[test]
fn producers_are_evicted_in_bulk_from_level_5() {
    let mut partition = Partition::at_level_5();
    let append = |partition: &mut Partition, now, number: u64| {
        let producer = Some(Producer { name: number.to_string().into(), sequence: 1 });
        let entries = vec![(Bytes::new(), Vec::new())];
        let write = StreamWrite::Append { entries, producer, if_present: false };
        partition.write(now, Write::Stream { key: "events".into(), write }) != Reply::Nil
    };

    for number in 0..1_600 {
        assert!(append(&mut partition, number, number));
        if let Some(oldest) = number.checked_sub(999) {
            assert!(!append(&mut partition, number, oldest), "the last 1,000 are remembered");
        }
    }
    assert!(append(&mut partition, 1_600, 349), "no more than 1,250 are remembered");
}
