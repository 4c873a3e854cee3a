//! Tests that the row cache answers from memory where it can, and never with an outdated row.

use bytes::Bytes;
use flin_data::keys::{EngineKey, partition_range};
use flin_engine::row_cache::{RowCache, RowCacheOptions};
use flin_fakes::MemoryEngine;
use flin_storage::engine::{Edit, Engine, IndexEntry, Reader, WriteBatch};
use flin_storage::ids::PartitionId;

const OPTIONS: RowCacheOptions = RowCacheOptions { dirty_bytes: 1 << 20, cache_bytes: 1 << 20 };
/// The record of an empty string.
const RECORD: Bytes = Bytes::from_static(b"\x01");

fn write(engine: &dyn Engine, edits: impl IntoIterator<Item = Edit>) {
    engine.write(WriteBatch { edits: edits.into_iter().collect() }).expect("the write succeeds");
}

fn record_key(partition: u16, name: &str) -> Bytes {
    EngineKey::Data(name.as_bytes()).to_bytes(PartitionId(partition))
}

fn create(key: &Bytes, value: Bytes) -> Edit {
    Edit::Record { key: key.clone(), value: Some(value), replaced: IndexEntry::default() }
}

fn element(name: &str) -> Bytes {
    EngineKey::Element(b"set", name.as_bytes()).to_bytes(PartitionId(0))
}

fn put(name: &str, value: &'static str) -> Edit {
    Edit::Put { key: element(name), value: value.into() }
}

#[test]
fn filter_rules_out_absent_keys_in_all_partitions_and_databases() {
    let stored = [record_key(0, "a"), record_key(63, "b"), record_key(1_023, "c")];
    let database = flin_data::database::Database::SYSTEM.key(&"d".into());
    let stored = [&stored[..], &[EngineKey::Data(&database).to_bytes(PartitionId(5))]].concat();
    let below = MemoryEngine::new();
    write(&below, stored.iter().map(|key| create(key, RECORD)));

    let engine = RowCache::new(below, OPTIONS).with_key_filter(64 << 10);
    assert_eq!(engine.peek(&record_key(7, "absent")), Some(None));
    for key in &stored {
        assert_eq!((engine.peek(key), engine.get(key).unwrap()), (None, Some(RECORD)));
    }
}

#[test]
fn value_that_is_too_large_to_peek_at_is_never_absent() {
    let engine = RowCache::new(MemoryEngine::new(), OPTIONS).with_key_filter(64 << 10);
    let key = record_key(3, "large");
    let value = Bytes::from(vec![1; 8 << 10]);
    write(&engine, [create(&key, value.clone())]);

    for _ in ["dirty", "flushed"] {
        assert_eq!((engine.peek(&key), engine.get(&key).unwrap()), (None, Some(value.clone())));
        engine.flush().unwrap();
    }
}

#[test]
fn installed_keys_are_found_whether_or_not_the_filter_has_given_up() {
    for stored_keys in [10, 10_000] {
        let stored: Vec<_> = (0..stored_keys).map(|n| record_key(1, &n.to_string())).collect();
        let below = MemoryEngine::new();
        write(&below, stored.iter().map(|key| create(key, RECORD)));
        let engine = RowCache::new(below, OPTIONS).with_key_filter(1 << 10);

        // The snapshot contains a record and its index row.
        let installed = record_key(2, "installed");
        let source = MemoryEngine::new();
        write(&source, [create(&installed, RECORD)]);
        let (from, to) = partition_range(PartitionId(2));
        let mut stage = engine.stage("group-1").unwrap();
        let copy = &mut |key: &[u8], value: &[u8]| {
            stage.put(key, value).unwrap();
            std::ops::ControlFlow::Continue(())
        };
        source.scan(&from, &to, copy).unwrap();
        stage.finish().unwrap();
        engine.install("group-1", &[(from, to)]).unwrap();

        for key in stored.iter().chain([&installed]) {
            assert_eq!(engine.get(key).unwrap(), Some(RECORD));
        }
        let is_usable = engine.peek(&record_key(2, "absent")).is_some();
        assert_eq!(is_usable, stored_keys == 10);
    }
}

#[test]
fn only_elements_that_are_looked_up_stay_cached() {
    let below = MemoryEngine::new();
    let engine = RowCache::new(below.clone(), OPTIONS);
    assert_eq!(engine.get(&element("updated")).unwrap(), None);
    write(&engine, ["updated", "read", "appended"].map(|name| put(name, "cached")));
    engine.get(&element("read")).unwrap();
    engine.flush().unwrap();

    // Change the rows behind the cache's back, to see where a lookup finds them.
    write(&below, ["updated", "read", "appended"].map(|name| put(name, "stored")));
    let found = ["updated", "read", "appended"].map(|name| engine.get(&element(name)).unwrap());
    assert_eq!(found, ["cached", "cached", "stored"].map(|value| Some(Bytes::from(value))));
}

#[test]
pub fn cached_element_does_not_outlive_the_deletion_of_its_range() {
    let engine = RowCache::new(MemoryEngine::new(), OPTIONS);
    let find = |view: &dyn Reader| ["a", "b"].map(|name| view.get(&element(name)).unwrap());
    write(&engine, [put("a", "1"), put("b", "1")]);
    find(&engine);
    engine.flush().unwrap();

    let mut read = |before: &dyn Reader| {
        write(&engine, [Edit::DeleteRange { from: element("a"), to: element("b") }]);
        for _ in ["dirty", "flushed", "flushed again"] {
            assert_eq!(find(&engine), [None, Some("1".into())], "a deleted element was read");
            assert_eq!(find(before), [Some("1".into()), Some("1".into())]);
            write(&engine, [put("c", "1")]);
            engine.flush()?;
        }
        Ok(())
    };
    engine.with_snapshot(&mut read).unwrap();
}
