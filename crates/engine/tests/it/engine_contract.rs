//! Tests of the contract that all engines must fulfil, and of what each engine loses in a crash.

use std::ops::ControlFlow;

use bytes::Bytes;
use flin_engine::row_cache::{RowCache, RowCacheOptions};
use flin_fakes::MemoryEngine;
use flin_storage::engine::{Edit, Engine, Reader, WriteBatch};

fn put(key: &str, value: &str) -> Edit {
    Edit::Put { key: Bytes::from(key.to_owned()), value: Bytes::from(value.to_owned()) }
}

fn delete(key: &str) -> Edit {
    Edit::Delete { key: Bytes::from(key.to_owned()) }
}

fn delete_range(from: &str, to: &str) -> Edit {
    Edit::DeleteRange { from: Bytes::from(from.to_owned()), to: Bytes::from(to.to_owned()) }
}

fn write(engine: &dyn Engine, edits: &[Edit]) {
    engine.write(WriteBatch { edits: edits.to_vec() }).expect("write");
}

fn content(reader: &dyn Reader) -> Vec<String> {
    let mut pairs = Vec::new();
    let mut visit = |key: &[u8], value: &[u8]| {
        let text = String::from_utf8_lossy;
        pairs.push(format!("{}={}", text(key), text(value)));
        ControlFlow::Continue(())
    };
    reader.scan(b"", b"~", &mut visit).expect("scan");
    pairs
}

fn get(reader: &dyn Reader, key: &str) -> Option<Bytes> {
    reader.get(key.as_bytes()).expect("get")
}

fn persisted(engine: &dyn Engine, key: &str) -> Option<Bytes> {
    engine.get_persisted(key.as_bytes()).expect("get")
}

fn edits_take_effect_in_order(engine: &dyn Engine) {
    write(engine, &[put("a", "1"), put("b", "1"), put("c", "1"), put("d", "1")]);
    write(engine, &[delete_range("b", "d"), put("c", "2"), delete("a"), delete("absent")]);
    write(engine, &[delete_range("z", "e")]);
    assert_eq!(content(engine), ["c=2", "d=1"]);
    assert_eq!(get(engine, "c").as_deref(), Some(&b"2"[..]));
    assert_eq!(get(engine, "b"), None);
}

fn scan_has_bounds_and_can_stop(engine: &dyn Engine) {
    write(engine, &[put("a", ""), put("b", ""), put("c", ""), put("d", "")]);
    let scan = |from: &[u8], to: &[u8], most: usize| {
        let mut keys = Vec::new();
        let mut visit = |key: &[u8], _: &[u8]| {
            keys.push(key.to_vec());
            if keys.len() < most { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        engine.scan(from, to, &mut visit).expect("scan");
        keys.concat()
    };
    assert_eq!(scan(b"b", b"d", 9), b"bc");
    assert_eq!(scan(b"aa", b"z", 2), b"bc");
    assert_eq!(scan(b"c", b"b", 9), b"");
}

fn snapshot_does_not_change(engine: &dyn Engine) {
    write(engine, &[put("a", "1"), put("b", "1")]);
    let mut read = |snapshot: &dyn Reader| {
        write(engine, &[put("a", "2"), delete("b"), put("c", "2")]);
        assert_eq!(content(snapshot), ["a=1", "b=1"]);
        assert_eq!(get(snapshot, "a").as_deref(), Some(&b"1"[..]));
        Ok(())
    };
    engine.with_snapshot(&mut read).expect("snapshot");
    assert_eq!(content(engine), ["a=2", "c=2"]);
}

fn with_memory_reads_a_snapshot(engine: &dyn Engine) {
    write(engine, &[put("a", "1"), put("b", "1")]);
    let mut read = |memory: &dyn Reader| {
        write(engine, &[put("a", "2")]);
        assert_eq!(get(memory, "a").as_deref(), Some(&b"1"[..]));
        assert_eq!(get(memory, "c"), None);
        assert_eq!(content(memory), ["a=1", "b=1"]);
        Ok(())
    };
    assert!(engine.with_memory(&mut read).expect("nothing fails"));
}

fn only_flushed_values_are_persisted(engine: &dyn Engine) {
    write(engine, &[put("a", "1")]);
    engine.flush().expect("flush");
    write(engine, &[put("a", "2"), put("b", "2")]);
    assert_eq!(get(engine, "a").as_deref(), Some(&b"2"[..]));
    assert_eq!(persisted(engine, "a").as_deref(), Some(&b"1"[..]));
    assert_eq!(persisted(engine, "b"), None);
    engine.flush().expect("flush");
    assert_eq!(persisted(engine, "b").as_deref(), Some(&b"2"[..]));
}

fn install_replaces_exactly_its_range(engine: &dyn Engine) {
    write(engine, &[put("a", "old"), put("b1", "old"), put("b2", "old"), put("c", "old")]);
    engine.flush().expect("flush");
    write(engine, &[put("b3", "old")]);

    let mut stage = engine.stage("group-7").expect("stage");
    stage.put(b"b2", b"new").expect("put");
    stage.put(b"b4", b"new").expect("put");
    assert!(stage.put(b"b4", b"again").is_err(), "keys ascend");
    stage.finish().expect("finish");
    assert_eq!(content(engine), ["a=old", "b1=old", "b2=old", "b3=old", "c=old"]);

    engine.install("group-7", &[(b"b".into(), b"c".into())]).expect("install");
    assert_eq!(content(engine), ["a=old", "b2=new", "b4=new", "c=old"]);
    assert_eq!(persisted(engine, "b4").as_deref(), Some(&b"new"[..]));
    assert_eq!(persisted(engine, "b3"), None);

    write(engine, &[put("b1", "later")]);
    assert_eq!(get(engine, "b1").as_deref(), Some(&b"later"[..]));
    assert!(engine.install("group-7", &[(b"b".into(), b"c".into())]).is_err(), "it was used up");
}

fn stage_can_be_empty_discarded_and_replaced(engine: &dyn Engine) {
    write(engine, &[put("a", "1"), put("b", "1")]);
    engine.stage("empty").expect("stage").finish().expect("finish");
    engine.install("empty", &[(b"a".into(), b"b".into())]).expect("install");
    assert_eq!(content(engine), ["b=1"]);

    let unfinished = engine.stage("x").expect("stage");
    assert!(engine.install("x", &[(b"a".into(), b"z".into())]).is_err(), "it is not finished");
    drop(unfinished);
    engine.discard_stage("x").expect("discard");
    engine.discard_stage("x").expect("discarding a missing stage succeeds");

    let mut first = engine.stage("y").expect("stage");
    first.put(b"a", b"first").expect("put");
    first.finish().expect("finish");
    let mut second = engine.stage("y").expect("stage");
    second.put(b"c", b"second").expect("put");
    second.finish().expect("finish");
    engine.install("y", &[(b"a".into(), b"z".into())]).expect("install");
    assert_eq!(content(engine), ["c=second"]);
}

type Check = fn(&dyn Engine);

const CHECKS: [Check; 7] = [
    edits_take_effect_in_order,
    scan_has_bounds_and_can_stop,
    snapshot_does_not_change,
    with_memory_reads_a_snapshot,
    only_flushed_values_are_persisted,
    install_replaces_exactly_its_range,
    stage_can_be_empty_discarded_and_replaced,
];

#[test]
fn memory_engine_fulfils_the_contract() {
    CHECKS.iter().for_each(|check| check(&MemoryEngine::new()));
}

#[test]
fn row_cache_fulfils_the_contract() {
    for check in CHECKS {
        for dirty_bytes in [1, 1 << 20] {
            let options = RowCacheOptions { dirty_bytes, cache_bytes: 1 << 20 };
            check(&RowCache::new(MemoryEngine::new(), options));
            let engine = RowCache::with_flusher(MemoryEngine::new(), options);
            check(&engine.expect("a thread"));
        }
    }
}

#[test]
fn crash_of_the_memory_engine_loses_only_whole_unflushed_batches() {
    for kept in 0..4 {
        let engine = MemoryEngine::new();
        write(&engine, &[put("a", "0")]);
        engine.flush().expect("flush");
        for batch in 1..4 {
            write(&engine, &[put("a", &batch.to_string()), put(&format!("b{batch}"), "")]);
        }
        engine.crash(kept);
        let value = get(&engine, "a").expect("it was flushed");
        assert_eq!(value, kept.to_string());
        assert_eq!(content(&engine).len(), 1 + kept);
    }
}

#[cfg(feature = "rocksdb")]
mod rocks {
    use std::process::Command;

    use flin_engine::rocks::{RocksEngine, RocksOptions};
    use rand_xoshiro::SplitMix64;
    use rand_xoshiro::rand_core::{RngCore as _, SeedableRng as _};

    use super::*;

    /// The environment variable that tells a child process which directory to write to until it
    /// aborts.
    const CHILD_DIR: &str = "FLIN_TEST_CHILD_DIR";

    const BATCHES: usize = 500;

    fn small_buffers() -> RocksOptions {
        RocksOptions { write_buffer_bytes: 64 << 10, ..RocksOptions::default() }
    }

    #[test]
    fn rocks_engine_fulfils_the_contract() {
        for check in CHECKS {
            let dir = tempfile::tempdir().expect("a directory");
            let engine = RocksEngine::open(dir.path(), RocksOptions::default()).expect("open");
            check(&engine);
        }
    }

    #[test]
    fn aborted_rocks_engine_keeps_a_prefix_of_whole_batches() {
        let dir = tempfile::tempdir().expect("a directory");
        let child = "engine_contract::rocks::child_process_writes_until_it_aborts";
        let exe = std::env::current_exe().expect("this test binary");
        let mut command = Command::new(exe);
        let output = command.args(["--exact", child]).env(CHILD_DIR, dir.path()).output();
        assert!(!output.expect("run this binary again").status.success(), "it aborts");

        let engine = RocksEngine::open(dir.path(), small_buffers()).expect("open");
        let applied = get(&engine, "applied").expect("several memtables were full");
        let applied: usize = String::from_utf8_lossy(&applied).parse().expect("a number");
        assert!(applied < BATCHES - 1, "the last memtable was not flushed");
        assert_eq!(content(&engine).len(), 1 + applied + 1, "exactly the batches up to `applied`");
    }

    #[test]
    fn child_process_writes_until_it_aborts() {
        let Some(dir) = std::env::var_os(CHILD_DIR) else { return };
        let engine = RocksEngine::open(dir, small_buffers()).expect("open");
        for batch in 0..BATCHES {
            let own = format!("b{batch:04}");
            write(&engine, &[put("applied", &batch.to_string()), put(&own, &"x".repeat(500))]);
        }
        while persisted(&engine, "applied").is_none() {
            std::thread::yield_now();
        }
        std::process::abort();
    }

    #[test]
    fn with_memory_does_not_read_from_the_disk() {
        let dir = tempfile::tempdir().expect("a directory");
        let engine = RocksEngine::open(dir.path(), RocksOptions::default()).expect("open");
        write(&engine, &[put("a", "1")]);
        engine.flush().expect("flush");
        drop(engine);

        let engine = RocksEngine::open(dir.path(), RocksOptions::default()).expect("open");
        let mut found = Ok(None);
        let mut read = |memory: &dyn Reader| {
            found = memory.get(b"a");
            Ok(())
        };
        assert!(!engine.with_memory(&mut read).expect("nothing fails"));
        assert_eq!(get(&engine, "a").as_deref(), Some(&b"1"[..]));
        assert!(engine.with_memory(&mut read).expect("nothing fails"));
        assert_eq!(found.expect("it is in the cache").as_deref(), Some(&b"1"[..]));
    }

    #[test]
    fn index_of_a_large_file_fits_into_a_small_cache() {
        const KEYS: usize = 500_000;
        let dir = tempfile::tempdir().expect("a directory");
        let options = RocksOptions { block_cache_bytes: 8 << 20, ..RocksOptions::default() };
        let engine = RocksEngine::open(dir.path(), options).expect("open");
        let key = |number: usize| Bytes::from(format!("k{number:06}"));
        for first in (0..KEYS).step_by(10_000) {
            let put = |number| Edit::Put { key: key(number), value: Bytes::new() };
            write(&engine, &(first..first + 10_000).map(put).collect::<Vec<_>>());
        }
        engine.flush().expect("flush");
        engine.reclaim(b"", b"~");

        for number in (0..KEYS).step_by(KEYS / 10) {
            engine.get(&key(number)).expect("get").expect("it was written");
            let mut read = |memory: &dyn Reader| memory.get(&key(number)).map(drop);
            assert!(engine.with_memory(&mut read).expect("nothing fails"), "{number}");
        }
    }

    /// Returns 64 KiB of incompressible data.
    fn large_value(number: usize) -> Bytes {
        let mut value = vec![0; 64 << 10];
        SplitMix64::seed_from_u64(number as u64).fill_bytes(&mut value);
        value.into()
    }

    #[test]
    fn long_scan_visits_each_pair_once_and_does_not_pollute_the_cache() {
        let dir = tempfile::tempdir().expect("a directory");
        let options = RocksOptions { block_cache_bytes: 8 << 20, ..RocksOptions::default() };
        let engine = RocksEngine::open(dir.path(), options).expect("open");
        let keys: Vec<_> = (0..24_000).map(|number| format!("k{number:05}")).collect();
        let value = "v".repeat(1_000);
        write(&engine, &keys.iter().map(|key| put(key, &value)).collect::<Vec<_>>());
        engine.flush().expect("flush");
        let is_cached = |key: &str| {
            engine.with_memory(&mut |view| view.get(key.as_bytes()).map(drop)).expect("read")
        };
        get(&engine, "k12000");

        let mut visited = Vec::new();
        let mut scan = |view: &dyn Reader| {
            view.scan(b"", b"~", &mut |key, _| {
                visited.push(String::from_utf8_lossy(key).into_owned());
                if visited.len() == 1 {
                    write(&engine, &[delete("k20000")]);
                }
                ControlFlow::Continue(())
            })
        };
        engine.with_snapshot(&mut scan).expect("scan");
        assert_eq!(visited, keys);
        assert!(is_cached("k12000") && !is_cached("k23000"));
    }

    #[test]
    fn reclaim_needs_no_more_space_than_is_free() {
        const VALUES: usize = 480;
        const FREE_BYTES: u64 = 8 << 20;
        let dir = tempfile::tempdir().expect("a directory");
        let options = RocksOptions { write_buffer_bytes: 1 << 20, ..RocksOptions::default() };
        let engine = RocksEngine::open(dir.path(), options).expect("open");
        let key = |number: usize| Bytes::from(format!("k{number:03}"));
        for number in 0..VALUES {
            engine.set_free_space(0);
            write(&engine, &[Edit::Put { key: key(number), value: large_value(number) }]);
        }
        engine.reclaim(b"", b"~");
        let full = engine.size_bytes();

        let deleted = (0..VALUES).step_by(3).map(|number| Edit::Delete { key: key(number) });
        write(&engine, &deleted.collect::<Vec<_>>());
        let blob_files = || {
            let files = std::fs::read_dir(dir.path().join("db")).expect("list").flatten();
            let files = files.filter(|file| {
                file.path().extension().is_some_and(|extension| extension == "blob")
            });
            files
                .filter_map(|file| Some((file.path(), file.metadata().ok()?.len())))
                .collect::<Vec<_>>()
        };

        for _ in 0..40 {
            let before = blob_files();
            let free = full + FREE_BYTES - engine.size_bytes();
            engine.set_free_space(free);
            engine.reclaim(b"", b"~");
            let new = blob_files().into_iter().filter(|file| !before.contains(file));
            let written: u64 = new.map(|(_, bytes)| bytes).sum();
            assert!(written <= free, "{written} of {free}");
        }
        assert!(engine.size_bytes() < full / 4 * 3, "{} of {full}", engine.size_bytes());
    }

    #[test]
    fn reclaim_frees_the_space_of_large_values() {
        const VALUES: usize = 200;
        let dir = tempfile::tempdir().expect("a directory");
        let options = RocksOptions { write_buffer_bytes: 1 << 20, ..RocksOptions::default() };
        let engine = RocksEngine::open(dir.path(), options).expect("open");
        let value = large_value;
        let key = |number: usize| Bytes::from(format!("k{number:03}"));
        for number in 0..VALUES {
            let put = Edit::Put { key: key(number), value: value(number) };
            write(&engine, &[put]);
        }
        engine.flush().expect("flush");
        let full = engine.size_bytes();
        assert!(full > (VALUES as u64) << 16, "{full}");

        // Keep one in ten values, spread over all files.
        let deleted = (0..VALUES).filter(|number| number % 10 != 0);
        write(
            &engine,
            &deleted.map(|number| Edit::Delete { key: key(number) }).collect::<Vec<_>>(),
        );
        engine.flush().expect("flush");
        engine.reclaim(b"", b"~");

        let left = engine.size_bytes();
        assert!(left < full / 5, "{left} of {full}");
        for number in (0..VALUES).step_by(10) {
            assert_eq!(get(&engine, &format!("k{number:03}")), Some(value(number)));
        }
    }

    #[test]
    fn flushed_data_survives_reopening() {
        let dir = tempfile::tempdir().expect("a directory");
        let engine = RocksEngine::open(dir.path(), RocksOptions::default()).expect("open");
        write(&engine, &[put("a", "1")]);
        engine.flush().expect("flush");
        assert!(engine.size_bytes() > 0);
        drop(engine);
        let engine = RocksEngine::open(dir.path(), RocksOptions::default()).expect("open");
        assert_eq!(content(&engine), ["a=1"]);
    }
}
