//! Tests that compare the row cache with a plain engine, and tests of what it caches.

mod concurrency;
mod indexes;
mod waits;

use std::ops::ControlFlow;

use flin_data::keys::EngineKey;
use flin_fakes::MemoryEngine;
use flin_storage::engine::Edit;
use flin_storage::ids::PartitionId;
use flin_storage::merge::Direction;
use proptest::prelude::*;

use super::index::{Index, SHARDS};
use super::row::{ROW_OVERHEAD_BYTES, SMALL_VALUE_BYTES_MAX, Sequence};
use super::*;

/// Returns options with a cache that holds about two records per shard, so that records are
/// constantly evicted.
fn options_sealing_at(dirty_bytes: usize) -> RowCacheOptions {
    RowCacheOptions { dirty_bytes, cache_bytes: SHARDS * 2 * (ROW_OVERHEAD_BYTES + 20) }
}

type Pairs = Vec<(Vec<u8>, Vec<u8>)>;

fn scan(
    reader: &dyn Reader,
    (from, to): (&[u8], &[u8]),
    direction: Direction,
    count: usize,
) -> Pairs {
    let mut pairs = Vec::new();
    let mut visit = |key: &[u8], value: &[u8]| {
        pairs.push((key.to_vec(), value.to_vec()));
        if pairs.len() < count { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    };
    direction.scan(reader, from, to, &mut visit).expect("an in-memory engine cannot fail to read");
    pairs
}

fn content(reader: &dyn Reader) -> Pairs {
    scan(reader, (b"", b"~"), Direction::Ascending, usize::MAX)
}

fn any_key() -> impl Strategy<Value = Bytes> {
    // Keys whose third byte is `D` or `E` are records and elements, which are cached.
    prop_oneof!["[ab]{1,5}", "a[ab]D[ab]{0,2}", "aaE[ab]{0,3}"].prop_map(Bytes::from)
}

fn any_edit() -> impl Strategy<Value = Edit> {
    prop_oneof![
        8 => (any_key(), ".{0,9}").prop_map(|(key, value)| Edit::Put { key, value: value.into() }),
        4 => any_key().prop_map(|key| Edit::Delete { key }),
        1 => (any_key(), any_key()).prop_map(|(from, to)| Edit::DeleteRange { from, to }),
        1 => ("aaE[ab]{0,2}", "aaE[abc]{0,2}")
            .prop_map(|(from, to)| Edit::DeleteRange { from: from.into(), to: to.into() }),
    ]
}

/// Generates a step, which consists of a batch of writes and a choice of what to do with the engine
/// afterward.
fn any_step() -> impl Strategy<Value = (Vec<Edit>, u8)> {
    (prop::collection::vec(any_edit(), 0..6), 0..8_u8)
}

proptest! {
    /// Checks that all reads return the same results as without the row cache, and that a crash
    /// leaves the state as it was after one of the batches.
    #[test]
    fn row_cache_changes_nothing_but_the_time_at_which_the_engine_is_written(
        steps in prop::collection::vec(any_step(), 1..40),
        dirty_bytes in prop_oneof![Just(1_usize), 200..2_000_usize, Just(usize::MAX)],
        has_flusher: bool,
        lost: prop::sample::Index,
    ) {
        let plain = MemoryEngine::new();
        let below = MemoryEngine::new();
        let engine = if has_flusher {
            RowCache::with_flusher(below.clone(), options_sealing_at(dirty_bytes))
                .expect("a thread")
        } else {
            RowCache::new(below.clone(), options_sealing_at(dirty_bytes))
        };
        let mut states = vec![content(&plain)];
        let mut flushed = 0;
        let mut touched = Vec::new();

        for (edits, action) in steps {
            for target in [&plain as &dyn Engine, &engine] {
                target.write(WriteBatch { edits: edits.clone() }).expect("write");
            }
            states.push(content(&plain));
            touched.extend(edits.iter().map(|edit| edit.key().to_vec()));
            for key in &touched {
                let expected = plain.get(key).unwrap();
                prop_assert!(engine.peek(key).is_none_or(|value| value == expected));
                prop_assert_eq!(engine.get(key).unwrap(), expected);
            }

            match action {
                0 => prop_assert_eq!(&content(&engine), &states[states.len() - 1]),
                1 => {
                    let mut seen = Pairs::new();
                    let read = &mut |view: &dyn Reader| { seen = content(view); Ok(()) };
                    engine.with_snapshot(read).unwrap();
                    prop_assert_eq!(&seen, &states[states.len() - 1]);
                }
                2 => {
                    engine.flush().unwrap();
                    flushed = states.len() - 1;
                }
                _ => {}
            }
        }

        // Only the underlying engine survives a crash, regardless of what the row cache still
        // holds.
        let _stopped = engine.shared.begin_flush();
        below.crash(lost.index(below.unflushed_batches() + 1));
        let left = content(&below);
        prop_assert!(states[flushed..].contains(&left), "bad state {left:?} after {flushed}");
    }

    #[test]
    fn snapshot_scans_any_range_as_it_was_while_rows_are_written_and_flushed(
        before in prop::collection::vec(any_edit(), 0..200),
        after in prop::collection::vec(any_edit(), 0..40),
        dirty_bytes in 200..20_000_usize,
        scans in prop::collection::vec((any_key(), any_key(), 1..60_usize), 8),
    ) {
        let plain = MemoryEngine::new();
        let engine = RowCache::new(MemoryEngine::new(), options_sealing_at(dirty_bytes));
        let write = |edit: &Edit| engine.write(WriteBatch { edits: vec![edit.clone()] });
        before.iter().try_for_each(write).unwrap();
        plain.write(WriteBatch { edits: before }).unwrap();

        engine.with_snapshot(&mut |view| {
            for edit in &after {
                write(edit)?;
                // Simulate other readers filling the cache with values that are newer than the
                // snapshot.
                engine.get(edit.key())?;
                assert_eq!(view.get(edit.key())?, plain.get(edit.key())?);
            }
            assert_eq!(content(view), content(&plain));
            for (from, to, count) in &scans {
                assert_eq!(view.get(from)?, plain.get(from)?);
                for direction in [Direction::Ascending, Direction::Descending] {
                    let expected = scan(&plain, (from, to), direction, *count);
                    assert_eq!(scan(view, (from, to), direction, *count), expected);
                }
            }
            Ok(())
        }).unwrap();
    }
}

#[test]
fn failed_flush_keeps_rows_readable_and_fails_later_writes() {
    let below = MemoryEngine::new();
    let engine = RowCache::new(below.clone(), options_sealing_at(usize::MAX));
    let put =
        |key, value| Edit::Put { key: Bytes::from_static(key), value: Bytes::from_static(value) };
    engine.write(WriteBatch { edits: vec![put(b"a", b"1")] }).unwrap();
    below.set_failing(true);
    assert!(engine.flush().is_err());
    below.set_failing(false);
    assert!(engine.write(WriteBatch { edits: vec![put(b"a", b"2")] }).is_err());
    assert_eq!(engine.get(b"a").unwrap().as_deref(), Some(&b"1"[..]));
}

fn large_row_cache() -> RowCache<MemoryEngine> {
    RowCache::new(
        MemoryEngine::new(),
        RowCacheOptions { dirty_bytes: 1 << 20, cache_bytes: 1 << 20 },
    )
}

fn key(name: &str) -> Bytes {
    EngineKey::Data(name.as_bytes()).to_bytes(PartitionId(0))
}

fn put(name: &str, value: &str) -> Edit {
    Edit::Put { key: key(name), value: Bytes::from(value.to_owned()) }
}

fn write(engine: &impl Engine, edits: Vec<Edit>) {
    engine.write(WriteBatch { edits }).expect("an in-memory engine cannot fail to write");
}

fn get(engine: &impl Engine, name: &str) -> Option<Bytes> {
    engine.get(&key(name)).expect("an in-memory engine cannot fail to read")
}

fn text(value: &str) -> Option<Bytes> {
    Some(Bytes::from(value.to_owned()))
}

#[test]
fn cache_has_the_current_record_after_a_read_or_write() {
    let engine = large_row_cache();
    assert_eq!(engine.peek(&key("a")), None, "it was not read yet");
    assert_eq!(get(&engine, "a"), None);
    assert_eq!(engine.peek(&key("a")), Some(None), "it is known to be absent");

    write(&engine, vec![put("a", "1"), put("b", "1")]);
    assert_eq!(engine.peek(&key("a")), Some(text("1")));
    write(&engine, vec![put("a", "2"), Edit::Delete { key: key("b") }]);
    assert_eq!((get(&engine, "a"), get(&engine, "b")), (text("2"), None));
    write(&engine, vec![put("c", "3"), Edit::DeleteRange { from: key(""), to: key("b") }]);
    assert_eq!((get(&engine, "a"), get(&engine, "c")), (None, text("3")));

    let long = "long".repeat(SMALL_VALUE_BYTES_MAX);
    write(&engine, vec![put("c", &long)]);
    assert_eq!(engine.peek(&key("c")), None);
    assert_eq!(get(&engine, "c"), text(&long));
}

#[test]
fn full_cache_drops_a_released_record_on_flush_instead_of_evicting_others() {
    let engine = large_row_cache();
    let mut names = (0..).map(|number: u32| number.to_string());
    let mut add = |count, is_released: bool| {
        let keys: Vec<_> = names
            .by_ref()
            .take(count)
            .map(|name| {
                write(&engine, vec![put(&name, "1")]);
                key(&name)
            })
            .collect();
        keys.iter().filter(|_| is_released).for_each(|key| engine.release(key));
        engine.flush().unwrap();
        keys.iter()
            .filter(|key| engine.shared.index.has(engine.shared.index.hash(key), key))
            .count()
    };

    assert_eq!(add(100, true), 100, "there is room");
    add(20_000, false);
    // To free up space for the sealed rows, the cache evicted records, but freed at most half of
    // its capacity.
    assert!(add(5_000, true) < 3_300);
    assert!(add(5_000, false) > 3_300);
}

#[test]
fn released_record_that_is_read_stays_in_a_full_cache() {
    let engine = large_row_cache();
    let names: Vec<_> = (0..25_000).map(|number| number.to_string()).collect();
    let (earlier, released) = names.split_at(20_000);
    earlier.iter().for_each(|name| write(&engine, vec![put(name, "1")]));
    engine.flush().unwrap();

    for name in released {
        write(&engine, vec![put(name, "2")]);
        engine.release(&key(name));
        assert_eq!(get(&engine, name), text("2"));
    }
    engine.flush().unwrap();
    let cached = released.iter().filter(|name| engine.peek(&key(name)) == Some(text("2")));
    assert!(cached.count() > 4_500);
}

#[test]
fn stale_snapshot_read_is_not_cached_after_a_write() {
    let engine = large_row_cache();
    write(&engine, vec![put("a", "1")]);
    engine
        .with_snapshot(&mut |view| {
            write(&engine, vec![put("a", "2")]);
            assert_eq!(view.get(&key("a"))?, text("1"));
            Ok(())
        })
        .expect("an in-memory engine cannot fail to read");
    assert_eq!(get(&engine, "a"), text("2"));
}

#[test]
fn lookups_update_the_last_use_of_records_of_any_size_but_scans_do_not() {
    let engine = large_row_cache().with_last_uses(1 << 10);
    write(&engine, vec![put("a", "1"), put("b", &"long".repeat(SMALL_VALUE_BYTES_MAX))]);
    engine.flush().unwrap();
    let last_uses = || ["a", "b"].map(|name| engine.last_use(&key(name)));
    assert_eq!((content(&engine).len(), last_uses()), (2, [0, 0]));

    engine.peek(&key("a"));
    write(&engine, vec![put("c", "1")]);
    get(&engine, "b");
    assert_eq!(last_uses(), [3, 4]);
    write(&engine, vec![put("c", "2")]);
    engine.with_snapshot(&mut |view| view.get(&key("a")).map(drop)).unwrap();
    assert_eq!(last_uses(), [5, 4]);
}

#[test]
fn range_of_elements_is_deleted_with_one_edit_and_never_reaches_the_engine() {
    let engine = large_row_cache();
    let element = |number: u32| Bytes::from(format!("aaE{number:04}"));
    let put = |number| Edit::Put { key: element(number), value: "1".into() };
    write(&engine, (0..1_000).map(put).collect());
    let mut read = |before: &dyn Reader| {
        write(&engine, vec![Edit::DeleteRange { from: element(1), to: element(999) }, put(7)]);
        assert_eq!((before.get(&element(8))?, content(before).len()), (text("1"), 1_000));
        Ok(())
    };
    engine.with_snapshot(&mut read).unwrap();

    assert_eq!(engine.shared.published(), Sequence(1_002));
    assert_eq!([7, 8].map(|number| engine.get(&element(number)).unwrap()), [text("1"), None]);
    assert_eq!(content(&engine).len(), 3);
    engine.flush().unwrap();
    assert_eq!(content(&engine.shared.engine), content(&engine));
    assert_eq!(content(&engine).len(), 3);
}

#[test]
fn snapshot_reads_unchanged_records_from_the_cache() {
    let engine = large_row_cache();
    write(&engine, vec![put("a", "cached")]);
    engine.flush().unwrap();
    write(&engine.shared.engine, vec![put("a", "stored")]);
    let mut read = |view: &dyn Reader| {
        assert_eq!(view.get(&key("a"))?, text("cached"));
        write(&engine, vec![put("a", "later")]);
        assert_eq!(view.get(&key("a"))?, text("stored"));
        Ok(())
    };
    engine.with_snapshot(&mut read).unwrap();
}

#[test]
fn record_that_is_loaded_while_it_changes_is_not_cached() {
    let deleted = Edit::DeleteRange { from: key(""), to: key("z") };
    for (edit, is_flushed) in [(put("a", "new"), false), (put("a", "new"), true), (deleted, false)]
    {
        let engine = large_row_cache();
        let index = &engine.shared.index;
        let old = Bytes::from("old");
        let as_of = engine.shared.published();
        let epoch = index.epoch();

        write(&engine, vec![edit]);
        if is_flushed {
            engine.flush().unwrap();
            // Drop the row as a normal eviction would, without starting a new epoch.
            index.evict_all();
        }

        index.fill(
            index.hash(&key("a")),
            &key("a"),
            Some(&old),
            (as_of, epoch),
            super::index::Reuse::Unknown,
        );
        assert_ne!(get(&engine, "a"), Some(old));
    }
}

#[test]
fn installed_range_replaces_cached_records_without_affecting_snapshots() {
    let engine = large_row_cache();
    write(&engine, vec![put("a", "old")]);
    engine.flush().unwrap();
    let mut read = |view: &dyn Reader| {
        let mut stage = engine.stage("group-1")?;
        stage.put(&key("a"), b"new")?;
        stage.finish()?;
        engine.install("group-1", &[(key("").into(), key("z").into())])?;
        assert_eq!(get(&engine, "a"), text("new"));
        assert_eq!(engine.peek(&key("a")), Some(text("new")));
        assert_eq!(view.get(&key("a"))?, text("old"));
        Ok(())
    };
    engine.with_snapshot(&mut read).unwrap();
    assert_eq!(get(&engine, "a"), text("new"));
}

#[test]
fn peek_does_not_return_elements() {
    let engine = large_row_cache();
    let element = EngineKey::Element(b"a", b"field").to_bytes(PartitionId(0));
    write(&engine, vec![Edit::Put { key: element.clone(), value: "1".into() }]);
    assert_eq!((engine.peek(&element), engine.get(&element).unwrap()), (None, text("1")));
}

#[test]
fn overwritten_row_uses_memory_only_once() {
    let below = MemoryEngine::new();
    let engine = RowCache::new(below.clone(), options_sealing_at(3 * ROW_OVERHEAD_BYTES));
    (0..1_000).for_each(|number| write(&engine, vec![put("a", &number.to_string())]));
    assert_eq!(below.unflushed_batches(), 0);
}

#[test]
fn records_that_are_read_survive_eviction() {
    let cache_bytes = SHARDS * 10 * (ROW_OVERHEAD_BYTES + 20);
    let engine =
        RowCache::new(MemoryEngine::new(), RowCacheOptions { dirty_bytes: 0, cache_bytes });
    write(&engine, vec![put("used", "1")]);
    for number in 0..10_000 {
        assert_eq!(engine.peek(&key("used")), Some(text("1")), "before {number}");
        write(&engine, vec![put(&number.to_string(), "1")]);
    }
    let known = (0..10_000).filter(|number| engine.peek(&key(&number.to_string())).is_some());
    assert!((100..=10 * SHARDS).contains(&known.count()));
}

#[test]
fn lasting_snapshot_sees_all_earlier_writes_and_does_not_pin_dirty_rows() {
    let engine = large_row_cache();
    write(&engine, vec![put("a", "1")]);
    let mut read = |view: &dyn Reader| {
        write(&engine, vec![put("a", "2")]);
        assert_eq!(view.get(&key("a"))?, text("1"));
        assert_eq!(Arc::strong_count(&engine.shared.dirty().active), 1);
        Ok(())
    };
    engine.with_lasting_snapshot(&mut read).unwrap();
}
