//! Tests the keys that a stream stores with its entries.

use std::collections::BTreeMap;

use bytes::Bytes;
use flin_batch::{Batch, Entry};
use flin_data::operation::{EntryId, Read, Reply, StreamEntry, StreamRead, StreamWrite, Write};
use flin_storage::ids::FeatureLevel;
use proptest::prelude::*;

use crate::partition::Partition;
use crate::stream_writes::stream_write;

const START: EntryId = EntryId { ms: 0, sequence: 0 };

fn write(partition: &mut Partition, now: u64, write: StreamWrite) -> Reply {
    partition.write(now, Write::Stream { key: "events".into(), write })
}

fn read(partition: &mut Partition, now: u64, read: StreamRead) -> Vec<StreamEntry> {
    partition
        .read(now, &Read::Stream { key: "events".into(), read })
        .parse()
        .expect("a list of entries")
}

fn append(key: &'static str) -> StreamWrite {
    let entries = vec![(key.into(), vec!["n".into(), "1".into()])];
    StreamWrite::Append { entries, producer: None, if_present: false }
}

fn append_batch(keys: impl IntoIterator<Item = Bytes>) -> StreamWrite {
    let entries = keys.into_iter().map(|key| Entry { key, fields: Vec::new() });
    let batch = Batch::pack(entries.collect()).expect("a valid batch");
    StreamWrite::AppendBatch { batch, producer: None, if_present: false }
}

/// Returns the keys of all entries, with an empty key in place of an unknown one.
fn keys(partition: &mut Partition) -> Vec<Bytes> {
    let entries = read(partition, 1, StreamRead::After { id: START, count: 0, with_keys: true });
    entries.into_iter().map(|entry| entry.key.unwrap_or_default()).collect()
}

/// Returns the keys of the entries that `write` adds if it succeeds.
fn keys_of(write: &StreamWrite) -> Vec<Bytes> {
    match write {
        StreamWrite::Append { entries, .. } => entries.iter().map(|(key, _)| key.clone()).collect(),
        StreamWrite::AppendBatch { batch, .. } => {
            batch.entries().expect("a valid batch").into_iter().map(|entry| entry.key).collect()
        }
        _ => Vec::new(),
    }
}

proptest! {
    #[test]
    fn every_entry_keeps_its_key_and_only_reads_that_ask_for_it_return_it(
        steps in prop::collection::vec((stream_write(), 0..6_u64), 1..40),
    ) {
        let mut partition = Partition::at_level_5();
        let mut expected = BTreeMap::new();
        let mut now = 0;
        for (step, later) in steps {
            now += later;
            let keys = keys_of(&step);
            let reply = write(&mut partition, now, step);
            if let (false, Ok(ids)) = (keys.is_empty(), reply.parse::<Vec<EntryId>>()) {
                let ids = std::iter::successors(ids.first().copied(), |id| id.next());
                expected.extend(ids.zip(keys).filter(|(_, key)| !key.is_empty()));
            }

            let after = |with_keys| StreamRead::After { id: START, count: 0, with_keys };
            let mut entries = read(&mut partition, now, after(false));
            for entry in &mut entries {
                prop_assert_eq!(&entry.key, &None);
                entry.key = expected.get(&EntryId::parse(&entry.id, 0).unwrap()).cloned();
            }
            prop_assert_eq!(&read(&mut partition, now, after(true)), &entries);

            entries.reverse();
            let to = EntryId::MAX;
            let range =
                StreamRead::Range { from: START, to, count: None, reversed: true, with_keys: true };
            prop_assert_eq!(read(&mut partition, now, range), entries);
        }
    }
}

#[test]
fn entry_is_stored_without_its_key_below_level_5() {
    let mut keyed = Partition::at_level_4();
    let mut keyless = Partition::at_level_4();
    write(&mut keyed, 1, append("ada"));
    write(&mut keyless, 1, append(""));
    assert_eq!(keyed.store, keyless.store);

    keyed.level = FeatureLevel::FIFTH;
    write(&mut keyed, 1, append("bob"));
    assert_eq!(keys(&mut keyed), ["", "bob"]);
}

#[test]
fn compacted_stream_knows_the_keys_of_entries_from_before_level_5() {
    let mut partition = Partition::at_level_4();
    write(&mut partition, 1, StreamWrite::Limit([None, None, None, Some(1)]));
    for key in ["gold", "", "tin", "gold"] {
        write(&mut partition, 1, append(key));
    }
    assert_eq!(keys(&mut partition), ["", "tin", "gold"]);

    let batches = StreamRead::Batches { id: START, count: 0, with_keys: true };
    assert_eq!(read(&mut partition, 1, batches)[1].key, Some("tin".into()));
}

#[test]
fn split_batch_keeps_its_keys_from_level_5() {
    for (level, expected) in
        [(FeatureLevel::FOURTH, ["", ""]), (FeatureLevel::FIFTH, ["ada", "eve"])]
    {
        let mut partition = Partition::at_level_4();
        write(&mut partition, 1, append_batch(["ada", "bob", "eve"].map(Bytes::from)));
        assert_eq!(keys(&mut partition), ["ada", "bob", "eve"]);

        partition.level = level;
        let ids = vec![EntryId { ms: 1, sequence: 1 }];
        assert_eq!(write(&mut partition, 1, StreamWrite::Delete { ids }), Reply::Int(1));
        assert_eq!(keys(&mut partition), expected);
    }
}

#[test]
fn keys_count_towards_the_size_of_a_reply() {
    let mut partition = Partition::at_level_5();
    let key = Bytes::from(vec![b'k'; 60_000]);
    for _ in 0..10 {
        write(&mut partition, 1, append_batch(vec![key.clone(); 10]));
    }
    assert_eq!(keys(&mut partition).len(), 70, "the last one exceeds 4 MiB");
}
