//! Tests of installs that replace partitions, using more files than level 0 can hold.

use std::hash::{BuildHasher, RandomState};
use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use flin_data::keys::{group_key, group_range};
use flin_storage::engine::{Edit, WriteBatch as Batch};
use flin_storage::ids::{GroupId, PartitionId};
use rocksdb::{BottommostLevelCompaction, CompactOptions};
use tempfile::TempDir;

use super::*;
use crate::rocks::RocksOptions;
use crate::rocks::files::live_files;

const GROUP: GroupId = GroupId(1_025);
/// The partitions to replace. Their number exceeds the 36 files at which RocksDB stops writes by
/// default.
const REPLACED: Range<u16> = 4..52;
const ALL: Range<u16> = 0..56;
const ROWS: u8 = 8;

fn open() -> (RocksEngine, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    (RocksEngine::open(dir.path(), RocksOptions::default()).unwrap(), dir)
}

fn key(partition: u16, row: u8) -> Bytes {
    [&partition_range(PartitionId(partition)).0[..], &[b'E', row]].concat().into()
}

/// Returns an incompressible value that starts with `version`.
fn value(version: u8, bytes: u64) -> Bytes {
    let hasher = RandomState::new();
    let noise = (0..bytes / 8).flat_map(|word| hasher.hash_one(word).to_le_bytes());
    [version].into_iter().chain(noise).collect()
}

fn write(engine: &RocksEngine, partitions: impl Iterator<Item = u16>, version: u8, bytes: u64) {
    let keys = partitions.flat_map(|partition| (0..ROWS).map(move |row| key(partition, row)));
    let keys = keys.chain([GroupId(1_024), GROUP, GroupId(1_026)].map(group_key));
    let edits = keys.map(|key| Edit::Put { key, value: value(version, bytes) }).collect();
    engine.write(Batch { edits }).unwrap();
}

fn compact(engine: &RocksEngine) {
    let mut options = CompactOptions::default();
    options.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
    engine.db.compact_range_opt(None::<&[u8]>, None::<&[u8]>, &options);
}

fn ranges() -> Vec<KeyRange> {
    REPLACED.map(PartitionId).map(partition_range).collect()
}

/// Installs a snapshot with one row in each partition. The first row fills the first file.
fn install(engine: &RocksEngine, version: u8) {
    install_with_first_value(engine, vec![version; FIRST_FILE_BYTES].into());
}

fn install_with_first_value(engine: &RocksEngine, first: Bytes) {
    let mut stage = engine.stage("snapshot").unwrap();
    let version = first[0];
    stage.put(&key(REPLACED.start, 1), &first).unwrap();
    for key in REPLACED.skip(1).map(|partition| key(partition, 1)).chain([group_key(GROUP)]) {
        stage.put(&key, &value(version, 1_000)).unwrap();
    }
    stage.finish().unwrap();
    engine.install("snapshot", &[ranges(), vec![group_range(GROUP)]].concat()).unwrap();
}

fn install_nothing(engine: &RocksEngine) {
    engine.stage("nothing").unwrap().finish().unwrap();
    engine.install("nothing", &ranges()).unwrap();
}

/// Returns the version of each row in a partition.
fn versions(reader: &dyn Reader, partition: u16) -> flin_storage::engine::Result<Vec<u8>> {
    let (from, to) = partition_range(PartitionId(partition));
    let mut versions = Vec::new();
    reader.scan(&from, &to, &mut |_, value| {
        versions.push(value[0]);
        ControlFlow::Continue(())
    })?;
    Ok(versions)
}

/// Asserts that each partition of the snapshot is a single file in the last level, which no
/// compaction has rewritten or needs to rewrite.
fn assert_installed_in_last_level(engine: &RocksEngine, version: u8) {
    let files = engine.db.live_files().unwrap();
    for partition in REPLACED {
        assert_eq!(versions(engine, partition).unwrap(), [version]);
        let own = files.iter().filter(|file| file.start_key == Some(key(partition, 1).into()));
        let own: Vec<_> = own.map(|file| (file.level, file.start_key == file.end_key)).collect();
        assert_eq!(own, [(6, true)], "partition {partition}");
    }
    assert!(property(&engine.db, "rocksdb.num-files-at-level0") <= 3);
    assert_eq!(engine.get(&group_key(GROUP)).unwrap().unwrap()[0], version);
}

fn file_bytes(engine: &RocksEngine) -> u64 {
    live_files(&engine.db).unwrap().iter().map(|file| file.bytes).sum()
}

#[test]
fn snapshot_for_an_empty_node_goes_to_the_last_level() {
    let (engine, _dir) = open();
    install(&engine, 2);
    assert_installed_in_last_level(&engine, 2);
}

#[test]
fn snapshot_between_other_partitions_goes_to_the_last_level() {
    let (engine, _dir) = open();
    write(&engine, ALL.filter(|partition| !REPLACED.contains(partition)), 1, 1_000);
    // A database's first file moves to the last level without being split, so it resembles the
    // files that earlier versions wrote.
    engine.db.compact_range(None::<&[u8]>, None::<&[u8]>);

    install(&engine, 2);
    assert_installed_in_last_level(&engine, 2);
}

#[test]
fn snapshot_over_old_rows_in_all_levels_goes_to_the_last_level_with_a_view_open() {
    let (engine, _dir) = open();
    write(&engine, ALL, 0, 1_000);
    compact(&engine);
    write(&engine, ALL, 1, 1_000);
    engine.flush().unwrap();
    write(&engine, ALL, 2, 1_000);

    let mut read = |view: &dyn Reader| {
        install(&engine, 3);
        assert_eq!(versions(view, 0)?, [2; ROWS as usize]);
        Ok(())
    };
    engine.with_lasting_snapshot(&mut read).unwrap();
    assert_installed_in_last_level(&engine, 3);
    for partition in [REPLACED.start - 1, REPLACED.end] {
        assert_eq!(versions(&engine, partition).unwrap(), [2; ROWS as usize]);
    }
    assert_eq!(engine.get(&group_key(GroupId(1_026))).unwrap().unwrap()[0], 2);
}

#[test]
fn small_snapshot_is_one_file_and_needs_no_compaction() {
    for is_deleted in [false, true] {
        let (engine, _dir) = open();
        let level_0 = || {
            let files = engine.db.live_files().unwrap().into_iter();
            files.filter(|file| file.level == 0).map(|file| file.name).collect::<Vec<_>>()
        };

        write(&engine, ALL, 0, 8_000);
        compact(&engine);
        engine.db.set_options(&[("disable_auto_compactions", "true")]).unwrap();
        write(&engine, ALL, 1, 8);
        if is_deleted {
            let edits = ranges().into_iter().map(Edit::delete_range).collect();
            engine.write(Batch { edits }).unwrap();
        }
        engine.flush().unwrap();
        let flushed = level_0().pop().unwrap();

        install_with_first_value(&engine, value(2, 1_000));
        // The other level 0 files contain tombstones and the group's record.
        assert!(level_0().contains(&flushed) && level_0().len() <= 5, "{:?}", level_0());
        for partition in ALL {
            let rows = if REPLACED.contains(&partition) { &[2][..] } else { &[1; ROWS as usize] };
            assert_eq!(versions(&engine, partition).unwrap(), rows);
        }
    }
}

#[test]
fn lasting_view_of_a_replaced_range_fails_instead_of_omitting_rows() {
    let (engine, _dir) = open();
    write(&engine, ALL, 1, 1_000);
    compact(&engine);
    let mut read = |view: &dyn Reader| {
        install_nothing(&engine);
        assert!(versions(view, REPLACED.start).is_err());
        assert!(view.get(&key(REPLACED.end - 1, 0)).is_err());
        Ok(())
    };
    engine.with_lasting_snapshot(&mut read).unwrap();

    let mut read = |view: &dyn Reader| versions(view, REPLACED.start).map(drop);
    engine.with_lasting_snapshot(&mut read).unwrap();
}

#[test]
fn empty_stage_frees_deleted_partitions_and_their_large_values() {
    for value_bytes in [8 << 10, 32 << 10] {
        let (engine, _dir) = open();
        write(&engine, ALL, 1, value_bytes);
        compact(&engine);
        let before = file_bytes(&engine);
        let edits = ranges().into_iter().map(Edit::delete_range).collect();
        engine.write(Batch { edits }).unwrap();

        install_nothing(&engine);
        while engine.take_reclaim_request() {
            engine.reclaim(b"", &[0xFF; 3]);
        }

        assert!(file_bytes(&engine) < before / 4, "{} of {before}", file_bytes(&engine));
        assert!(versions(&engine, REPLACED.start).unwrap().is_empty());
        assert_eq!(versions(&engine, REPLACED.end).unwrap(), [1; ROWS as usize]);
    }
}

#[test]
fn large_values_of_dropped_partitions_are_freed_on_a_full_disk_and_after_a_restart() {
    let (engine, dir) = open();
    for row in 0..32 {
        let put = |partition| Edit::Put { key: key(partition, row), value: value(1, 16 << 10) };
        engine.write(Batch { edits: ALL.map(put).collect() }).unwrap();
        engine.db.flush().unwrap();
    }

    compact(&engine);
    let before = file_bytes(&engine);
    install_nothing(&engine);
    drop(engine);

    let engine = RocksEngine::open(dir.path(), RocksOptions::default()).unwrap();
    let mut passes = 0;
    while engine.take_reclaim_request() {
        engine.set_free_space(file_bytes(&engine) / 3);
        engine.reclaim(b"", &[0xFF; 3]);
        passes += 1;
    }

    assert!(file_bytes(&engine) < before / 2, "{} of {before} after {passes}", file_bytes(&engine));
    assert_eq!(versions(&engine, REPLACED.end).unwrap(), [1; 32]);
}

#[test]
fn running_collection_does_not_copy_large_values_of_dropped_partitions() {
    let (engine, _dir) = open();
    let blob_files = || {
        let names = live_files(&engine.db).unwrap().into_iter().map(|file| file.name);
        names.filter(|name| name.ends_with(".blob")).collect::<Vec<_>>()
    };
    write(&engine, ALL, 1, 32 << 10);
    engine.flush().unwrap();
    let files = blob_files();
    let bytes = file_bytes(&engine);

    engine.blob_gc.set_cutoff(&engine.db, 1.0);
    install_nothing(&engine);
    assert_eq!(blob_files(), files);

    while engine.take_reclaim_request() {
        engine.reclaim(b"", &[0xFF; 3]);
    }
    assert!(file_bytes(&engine) < bytes / 4, "{} of {bytes}", file_bytes(&engine));
    assert_eq!(versions(&engine, REPLACED.end).unwrap(), [1; ROWS as usize]);
}

#[test]
fn engine_with_a_missing_or_shortened_file_does_not_open() {
    let (engine, dir) = open();
    write(&engine, ALL, 1, 32 << 10);
    compact(&engine);
    let files = live_files(&engine.db).unwrap();
    drop(engine);
    // RocksDB itself checks only 16 files.
    assert!(files.len() > 48);

    let blob = files.iter().find(|file| file.name.ends_with(".blob")).unwrap();
    for file in [&files[20], &files[40], blob] {
        let path = dir.path().join("db").join(&file.name);
        let content = std::fs::read(&path).unwrap();
        let assert_refused = || {
            let error = RocksEngine::open(dir.path(), RocksOptions::default()).unwrap_err();
            assert!(error.source.to_string().contains(&file.name), "{}", error.source);
        };

        std::fs::write(&path, &content[..content.len() - 1]).unwrap();
        assert_refused();
        std::fs::remove_file(&path).unwrap();
        assert_refused();
        std::fs::write(&path, content).unwrap();
    }
    RocksEngine::open(dir.path(), RocksOptions::default()).unwrap();
}
