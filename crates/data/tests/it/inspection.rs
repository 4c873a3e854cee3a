//! Tests that the reads for administrators find everything, and that each read does a bounded
//! amount of work.

use std::collections::BTreeSet;

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{
    Browse, Condition, DatabaseRead, EntryId, Expiry, Inspection, Kind, Message, MessagePosition,
    MessageState, QueueRead, QueueSetting, QueueWrite, Read, Reply, StreamRead, StreamWrite, Write,
};
use proptest::prelude::*;

use crate::partition::Partition;

fn set(partition: &mut Partition, key: Bytes, value: Bytes, expiry: Expiry) {
    let set = Write::Set { key, value, expiry, condition: Condition::Always, return_old: false };
    assert_eq!(partition.write(1, set), Reply::Ok);
}

fn write_queue(partition: &mut Partition, key: &Bytes, write: QueueWrite) -> Reply {
    partition.write(1, Write::Queue { key: key.clone(), write })
}

fn push(partition: &mut Partition, key: &Bytes, payloads: Vec<Bytes>) {
    let messages = payloads.into_iter().map(|payload| Message { payload, ..Message::default() });
    let messages = messages.collect();
    let ttl_ms = None;
    let push = QueueWrite::Push { messages, priority: 0, delay_ms: 0, ttl_ms, to_shard: false };
    write_queue(partition, key, push);
}

/// Checks that a read round-trips through its binary encoding, and then executes it. Nodes running
/// the first release must never receive this encoding.
fn read(partition: &mut Partition, now: u64, read: Read) -> Vec<Reply> {
    let reads = std::slice::from_ref(&read);
    assert_eq!(Read::decode_all(Read::encode_all(reads)).as_deref(), Ok(reads));
    items(&partition.read(now, &read))
}

fn items(reply: &Reply) -> Vec<Reply> {
    reply.clone().into_array().expect("an array")
}

/// Browses all pages and returns the names on each page.
fn browse(partition: &mut Partition, now: u64, mut request: Browse) -> Vec<Vec<Bytes>> {
    let mut pages = Vec::new();
    loop {
        let browse = DatabaseRead::Browse(Box::new(request.clone()));
        let page = read(partition, now, Read::Database(browse));
        let name =
            |row| if let Reply::Bytes(name) = items(row).remove(0) { name } else { panic!() };
        pages.push(items(&page[1]).iter().map(name).collect());
        let Reply::Bytes(next) = &page[0] else { return pages };
        request.from = next.clone();
    }
}

fn browse_all_request(count: u32) -> Browse {
    let (prefix, from) = Default::default();
    Browse {
        database: Database::DEFAULT,
        prefix,
        delimiter: Some(b':'),
        from,
        count,
        with_values: false,
    }
}

fn name(bytes_max: usize) -> impl Strategy<Value = Bytes> {
    let byte = prop::sample::select(vec![0, b':', b';', b'a', 0xFF]);
    prop::collection::vec(byte, 0..=bytes_max).prop_map(Bytes::from)
}

proptest! {
    #[test]
    fn browsing_finds_each_key_and_directory_of_its_database_once(
        keys in prop::collection::vec((0..3_i64, name(4)), 0..40),
        (number, prefix, count) in (0..3_i64, name(2), 1..5_u32),
        delimiter in prop::option::of(prop::sample::select(vec![b':', 0xFF])),
    ) {
        let database = |number| Database::new(number).expect("it exists");
        let mut partition = Partition::default();
        let mut expected = BTreeSet::new();
        for (own, name) in keys {
            set(&mut partition, database(own).key(&name), "v".into(), Expiry::None);
            if let Some(rest) = name.strip_prefix(&prefix[..]).filter(|_| own == number) {
                let end = rest.iter().position(|byte| Some(*byte) == delimiter);
                expected.insert(name.slice(..end.map_or(name.len(), |at| prefix.len() + at + 1)));
            }
        }
        let request =
            Browse { database: database(number), prefix, delimiter, ..browse_all_request(count) };
        prop_assert_eq!(
            browse(&mut partition, 1, request).concat(),
            expected.into_iter().collect::<Vec<_>>()
        );
    }
}

#[test]
fn browsing_skips_expired_keys_and_ends_a_page_at_a_large_value() {
    let mut partition = Partition::default();
    set(&mut partition, "a".into(), "v".into(), Expiry::In(5));
    set(&mut partition, "b".into(), vec![0; 2 << 20].into(), Expiry::None);
    set(&mut partition, "c".into(), "v".into(), Expiry::None);
    assert_eq!(browse(&mut partition, 10, browse_all_request(100)), [["b"], ["c"]]);
}

#[test]
fn catalog_finds_the_queues_of_all_databases_in_short_pages() {
    let mut partition = Partition::default();
    for number in 0..1_500 {
        set(&mut partition, format!("string:{number}").into(), "v".into(), Expiry::None);
    }
    let queue = |number: i64| Database::new(number % 2).unwrap().key(&format!("q{number}").into());
    let queues: BTreeSet<_> = (0..120).map(queue).collect();
    queues.iter().for_each(|key| push(&mut partition, key, vec!["a".into(), "b".into()]));

    let mut from = Some(Bytes::new());
    let mut examined = 0;
    let mut found = Vec::new();
    while let Some(position) = from.take() {
        let page =
            read(&mut partition, 1, Read::Database(DatabaseRead::Catalog { from: position }));
        let [next, Reply::Int(keys @ ..=1_000), Reply::Array(rows)] = &page[..] else { panic!() };
        assert!(rows.len() <= 50);
        for row in rows {
            let [Reply::Bytes(key), kind, lengths] = &items(row)[..] else { panic!("{row:?}") };
            assert_eq!(*kind, Reply::Type(Some(Kind::Queue)));
            assert_eq!(items(lengths), [2, 0, 0, 0].map(Reply::Int));
            found.push(key.clone());
        }
        examined += keys;
        from = if let Reply::Bytes(next) = next { Some(next.clone()) } else { None };
    }

    found.sort();
    assert_eq!((examined, found), (1_620, queues.into_iter().collect::<Vec<_>>()));
}

#[test]
fn dead_letters_are_counted_and_listed_by_reason_without_their_large_payloads() {
    let mut partition = Partition::default();
    let key = Bytes::from_static(b"jobs");
    let settings = vec![(QueueSetting::MaxDeliveries, 1)];
    write_queue(&mut partition, &key, QueueWrite::Configure { settings, schedule: None });
    let large = Bytes::from(vec![b'x'; 1 << 20]);
    push(&mut partition, &key, vec!["small".into(), large.clone(), "other".into()]);
    for reason in ["timeout", "timeout", "no photo"] {
        let lease = QueueWrite::Lease { count: 1, visible_ms: None, taker: None };
        let leased = items(&items(&write_queue(&mut partition, &key, lease))[0]);
        let Reply::Bytes(receipt) = &leased[1] else { panic!("{leased:?}") };
        let receipts = vec![str::from_utf8(receipt).unwrap().parse().unwrap()];
        let nack = QueueWrite::Return { receipts, delay_ms: 0, reason: reason.into() };
        write_queue(&mut partition, &key, nack);
    }

    let mut inspect = |inspection| {
        let inspect = QueueRead::Inspect(inspection);
        read(&mut partition, 1, Read::Queue { key: key.clone(), read: inspect })
    };
    let timeouts = Reply::Array(vec![Reply::Bytes("timeout".into()), Reply::Int(2)]);
    assert_eq!(
        inspect(Inspection::Reasons { containing: "time".into() }),
        [Reply::Int(1), Reply::Int(2), Reply::Array(vec![timeouts])]
    );

    let state = MessageState::Dead;
    let from = MessagePosition::default();
    let page = inspect(Inspection::List { state, from, count: 10, reason: "time".into() });
    let messages: Vec<_> = items(&page[1]).iter().map(items).collect();
    let payloads: Vec<_> = messages.iter().map(|message| message[8].clone()).collect();
    assert_eq!(payloads, [Reply::Bytes("small".into()), Reply::Nil]);

    let id = messages[1][0].to_integer().unwrap().unsigned_abs();
    let whole = inspect(Inspection::Message { id });
    assert_eq!(whole[7..9], [Reply::Bytes("timeout".into()), Reply::Bytes(large)]);
}

#[test]
fn long_reasons_that_differ_anywhere_have_different_labels() {
    let mut partition = Partition::default();
    let key = Bytes::from_static(b"jobs");
    let settings = vec![(QueueSetting::MaxDeliveries, 1)];
    write_queue(&mut partition, &key, QueueWrite::Configure { settings, schedule: None });

    let trace = "€".repeat(200);
    for middle in ["a", "b", "a"] {
        push(&mut partition, &key, vec!["job".into()]);
        let lease = QueueWrite::Lease { count: 1, visible_ms: None, taker: None };
        let leased = items(&items(&write_queue(&mut partition, &key, lease))[0]);
        let Reply::Bytes(receipt) = &leased[1] else { panic!("{leased:?}") };
        let receipts = vec![str::from_utf8(receipt).unwrap().parse().unwrap()];
        let reason = format!("{trace}{middle}{trace}KeyError").into();
        write_queue(&mut partition, &key, QueueWrite::Return { receipts, delay_ms: 0, reason });
    }

    let reasons = QueueRead::Inspect(Inspection::Reasons { containing: Bytes::new() });
    let reply = read(&mut partition, 1, Read::Queue { key, read: reasons });
    let mut counts = Vec::new();
    for row in items(&reply[2]) {
        let [Reply::Bytes(label), Reply::Int(count)] = &items(&row)[..] else { panic!("{row:?}") };
        let label = str::from_utf8(label).unwrap();
        assert!(label.len() <= 256 && label.starts_with(&trace[..129]), "{label}");
        assert!(label.contains("€KeyError #"), "{label}");
        counts.push(*count);
    }
    counts.sort_unstable();
    assert_eq!(counts, [1, 2]);
}

#[test]
fn lag_includes_the_time_of_the_first_unread_entry() {
    let mut partition = Partition::default();
    let key = Bytes::from_static(b"events");
    for ms in [10, 500, 900] {
        let entries = vec![(Bytes::new(), vec!["f".into(), "v".into()])];
        let write = StreamWrite::Append { entries, producer: None, if_present: false };
        partition.write(ms, Write::Stream { key: key.clone(), write });
    }
    for (ms, expected) in [(0, [3, 10]), (10, [2, 500]), (900, [0, 0])] {
        let lag = StreamRead::Lag { id: EntryId { ms, sequence: 0 } };
        let lag = read(&mut partition, 1_000, Read::Stream { key: key.clone(), read: lag });
        assert_eq!(lag, expected.map(Reply::Int));
    }
}
