//! Tests of how the log handles disk errors, corruption and full disks.

use std::path::PathBuf;

use flin_fakes::{Crash, MemoryDisk};
use flin_storage::disk::Disk;
use flin_storage::ids::GroupId;
use flin_storage::log::{Log, LogError};

use crate::model::{all_entries, append, compact, create, entry, log_dir, open};

fn path_of(sequence: u64) -> PathBuf {
    log_dir().join(format!("{sequence:016}.log"))
}

/// Creates a log with three synced entries in its first segment. Returns the disk and the offset at
/// which each write's record ends.
fn three_entries() -> (MemoryDisk, Vec<usize>) {
    let disk = MemoryDisk::new();
    let log = open(&disk).expect("open");
    let used = |disk: &MemoryDisk| {
        let bytes = disk.contents(&path_of(1)).expect("the first segment");
        bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
    };

    log.write(&[create(1)]).expect("write");
    log.sync().expect("sync");
    let mut ends = vec![used(&disk)];
    for index in 6..9 {
        log.write(&[append(1, vec![entry(index, 6, vec![index as u8; 21])])]).expect("write");
        log.sync().expect("sync");
        ends.push(used(&disk));
    }

    disk.crash(Crash::LoseUnsynced);
    (disk, ends)
}

#[test]
fn corruption_fails_synced_records_and_truncates_unsynced_records() {
    let (pristine, ends) = three_entries();
    let length = pristine.contents(&path_of(1)).expect("the first segment").len();
    for byte in 0..ends[3].next_multiple_of(8) + 16 {
        let (disk, _) = three_entries();
        disk.damage(&path_of(1), |bytes| bytes[byte] ^= 0x41);
        let opened = open(&disk);
        // The third entry's record proves that everything before it was synced, but nothing proves
        // that about the third record itself.
        if byte < ends[2] {
            match opened {
                Err(LogError::Corrupt { place, .. }) => assert!(place.contains(".log:"), "{place}"),
                // The content of the padding between records is irrelevant.
                Ok(log) if is_padding(&pristine, byte) => {
                    assert_eq!(all_entries(&log, 1).expect("read").len(), 3);
                }
                other => panic!("byte {byte} of {length}: {other:?}"),
            }
        } else {
            let log = opened.unwrap_or_else(|e| panic!("byte {byte} of {length}: {e}"));
            let expected = if byte < ends[3] && !is_padding(&pristine, byte) { 2 } else { 3 };
            let count = all_entries(&log, 1).expect("read").len();
            assert_eq!(count, expected, "byte {byte} of {length}, records end at {ends:?}");
        }
    }
}

/// Returns whether the byte is padding between records, which no checksum covers.
fn is_padding(disk: &MemoryDisk, byte: usize) -> bool {
    let bytes = disk.contents(&path_of(1)).expect("the first segment");
    let mut at = 64;
    loop {
        let length = u32::from_le_bytes(bytes[at + 8..at + 12].try_into().expect("four")) as usize;
        let end = at + 16 + length;
        let next = (at + 16 + length).next_multiple_of(8);
        if length == 0 || byte < next {
            return length != 0 && byte >= end;
        }
        at = next;
    }
}

#[test]
fn corruption_in_a_full_segment_is_detected() {
    let disk = MemoryDisk::new();
    let log = open(&disk).expect("open");
    log.write(&[create(1)]).expect("write");
    for index in 6..30 {
        log.write(&[append(1, vec![entry(index, 6, vec![1; 500])])]).expect("write");
    }
    // There is no explicit sync. The segments were only synced when the next segment was started.
    disk.crash(Crash::LoseUnsynced);
    disk.damage(&path_of(2), |bytes| bytes[3_000] ^= 1);
    let error = open(&disk).expect_err("the second segment is damaged");
    assert!(matches!(error, LogError::Corrupt { .. }), "{error:?}");
    assert!(error.to_string().contains("0000000000000002.log"), "{error}");
}

#[test]
fn missing_segment_with_live_entries_is_corrupt() {
    let disk = MemoryDisk::new();
    let log = open(&disk).expect("open");
    log.write(&[create(1)]).expect("write");
    for index in 6..30 {
        log.write(&[append(1, vec![entry(index, 6, vec![1; 500])])]).expect("write");
    }
    log.sync().expect("sync");
    disk.remove(&path_of(2)).expect("remove");
    let error = open(&disk).expect_err("the second segment is gone");
    assert!(matches!(error, LogError::Corrupt { .. }), "{error:?}");
}

#[test]
fn corrupted_entry_is_never_returned() {
    let disk = MemoryDisk::new();
    let log = open(&disk).expect("open");
    log.write(&[create(1)]).expect("write");
    for index in 6..16 {
        log.write(&[append(1, vec![entry(index, 6, vec![1; 500])])]).expect("write");
    }
    disk.damage(&path_of(1), |bytes| bytes[600] ^= 1);
    let error = all_entries(&log, 1).expect_err("the first entry is damaged");
    assert!(matches!(error, LogError::Corrupt { .. }), "{error:?}");
}

#[test]
fn corrupted_format_version_is_reported_as_corruption() {
    let (disk, _) = three_entries();
    disk.damage(&path_of(1), |bytes| bytes[11] ^= 2);
    let error = open(&disk).expect_err("the header is damaged");
    assert!(matches!(error, LogError::Corrupt { .. }), "{error:?}");
}

#[test]
fn error_names_a_log_of_a_newer_version() {
    let (disk, _) = three_entries();
    disk.damage(&path_of(1), |bytes| {
        let mut checksum = crc32fast::Hasher::new_with_initial(1);
        checksum.update(&bytes[16..64]);
        bytes[8] = 2;
        bytes[12..16].copy_from_slice(&checksum.finalize().to_le_bytes());
    });
    let error = open(&disk).expect_err("format 2 is not known");
    let LogError::Disk { source, .. } = &error else { panic!("{error:?}") };
    assert!(source.to_string().contains("newer version of Flin"), "{source}");
}

#[test]
fn failed_sync_stops_the_log() {
    let disk = MemoryDisk::new();
    let log = open(&disk).expect("open");
    log.write(&[create(1)]).expect("write");
    log.write(&[append(1, vec![entry(6, 6, b"six".to_vec())])]).expect("write");
    disk.fail_next_sync();
    assert!(log.sync().is_err());
    assert!(log.sync().is_err(), "a second sync that succeeds would prove nothing");
    assert!(log.write(&[append(1, vec![entry(7, 6, b"seven".to_vec())])]).is_err());
    assert!(log.reclaim().is_err());
    assert!(all_entries(&log, 1).is_err());
}

#[test]
fn failed_write_stops_the_log() {
    let disk = MemoryDisk::new();
    let log = open(&disk).expect("open");
    log.write(&[create(1)]).expect("write");
    disk.fail_next_write();
    assert!(log.write(&[append(1, vec![entry(6, 6, b"six".to_vec())])]).is_err());
    let error = log.sync().expect_err("it has stopped");
    assert!(error.to_string().contains("restart the node"), "{error}");
}

#[test]
fn records_read_after_a_failed_sync_are_durable_after_opening() {
    let disk = MemoryDisk::new();
    let log = open(&disk).expect("open");
    log.write(&[create(1), append(1, vec![entry(6, 6, b"six".to_vec())])]).expect("write");
    disk.fail_next_sync();
    assert!(log.sync().is_err());

    // After the process restarts, the page cache still contains data that never reached the disk.
    disk.crash(Crash::Kill);
    let log = open(&disk).expect("open");
    assert_eq!(all_entries(&log, 1).expect("read").len(), 1);

    disk.crash(Crash::LoseUnsynced);
    let log = open(&disk).expect("open");
    assert_eq!(all_entries(&log, 1).expect("read").len(), 1, "it was seen, so it must stay");
}

#[test]
fn write_rejected_by_a_full_disk_succeeds_once_there_is_space() {
    let disk = MemoryDisk::new();
    let log = open(&disk).expect("open");
    log.write(&[create(1)]).expect("write");

    disk.set_full(true);
    let mut last = 5;
    let refused = loop {
        let edit = append(1, vec![entry(last + 1, 6, vec![1; 500])]);
        match log.write(std::slice::from_ref(&edit)) {
            Ok(()) => last += 1,
            Err(error) => break (edit, error),
        }
    };

    assert!(last > 5, "there was room in the first segment");
    let LogError::Disk { source, .. } = &refused.1 else { panic!("{:?}", refused.1) };
    assert_eq!(source.kind(), std::io::ErrorKind::StorageFull);
    log.sync().expect("what was written can still be synced");
    assert_eq!(all_entries(&log, 1).expect("the log can still be read").len() as u64, last - 5);
    log.write(&[compact(1, last)]).expect("small writes still fit");

    disk.set_full(false);
    log.write(&[refused.0]).expect("the same write succeeds once there is space");
    log.sync().expect("sync");
    disk.crash(Crash::LoseUnsynced);
    let log = open(&disk).expect("open");
    assert_eq!(log.last_index(GroupId(1)).0, last + 1);
}

#[test]
fn foreign_file_named_like_a_segment_is_rejected() {
    let (disk, _) = three_entries();
    disk.create(&path_of(9)).expect("create");
    assert!(matches!(open(&disk), Err(LogError::Corrupt { .. })));
}

#[test]
fn free_files_of_a_lost_log_are_not_read_by_a_new_one() {
    let disk = MemoryDisk::new();
    let log = open(&disk).expect("open");
    log.write(&[create(1)]).expect("write");
    for index in 6..14 {
        log.write(&[append(1, vec![entry(index, 6, vec![1; 500])])]).expect("write");
    }
    log.write(&[compact(1, 13)]).expect("write");
    log.reclaim().expect("reclaim");
    drop(log);

    let names = disk.list(&log_dir()).expect("list");
    assert!(names.iter().any(|name| name.starts_with("spare-")), "{names:?}");
    for segment in names.iter().filter(|name| !name.starts_with("spare-")) {
        disk.remove(&log_dir().join(segment)).expect("remove");
    }

    // The new log's first segment must not bring back the content of the old log's first segment,
    // either immediately or when the log is reopened.
    for _ in 0..3 {
        let log = open(&disk).expect("open");
        assert_eq!(log.groups(), []);
        drop(log);
        disk.crash(Crash::LoseUnsynced);
    }
}

fn corruption(disk: &MemoryDisk) -> String {
    let before = disk.list(&log_dir()).expect("list");
    let error = open(disk).expect_err("the log is incomplete");
    assert!(matches!(error, LogError::Corrupt { .. }), "{error:?}");
    assert_eq!(
        disk.list(&log_dir()).expect("list"),
        before,
        "a log that fails to open keeps its files"
    );
    error.to_string()
}

#[test]
fn segment_truncated_at_any_point_is_corrupt() {
    let (pristine, ends) = three_entries();
    let whole = pristine.contents(&path_of(1)).expect("the first segment").len();
    for length in [ends[0], ends[1].next_multiple_of(8), ends[3], whole - 1] {
        let (disk, _) = three_entries();
        disk.damage(&path_of(1), |bytes| bytes.truncate(length));
        let expected = format!("the file has {length} bytes instead of {whole}");
        assert!(corruption(&disk).contains(&expected), "{length} bytes");
    }
}

#[test]
fn log_with_any_segment_missing_is_corrupt() {
    for missing in 1..=4 {
        let disk = MemoryDisk::new();
        let log = open(&disk).expect("open");
        log.write(&[create(1)]).expect("write");
        for index in 6..10 {
            log.write(&[append(1, vec![entry(index, 6, vec![1; 3_000])])]).expect("write");
        }
        log.sync().expect("sync");
        assert!(disk.contents(&path_of(5)).is_none());
        disk.remove(&path_of(missing)).expect("remove");
        assert_eq!(corruption(&disk).contains("the newest segment is missing"), missing == 4);
    }
}

#[test]
fn log_without_its_only_segment_is_corrupt() {
    let disk = MemoryDisk::new();
    drop(open(&disk).expect("open"));
    disk.remove(&path_of(1)).expect("remove");
    assert!(corruption(&disk).contains("the newest segment is missing"));
}

#[test]
fn older_copy_of_the_newest_segment_is_corrupt_once_a_later_end_is_marked() {
    let disk = MemoryDisk::new();
    let log = open(&disk).expect("open");
    log.write(&[create(1)]).expect("write");
    let older = disk.contents(&path_of(1)).expect("the first segment");
    log.write(&[append(1, vec![entry(6, 6, b"six".to_vec())])]).expect("write");
    log.sync().expect("sync");
    log.mark_end();
    disk.damage(&path_of(1), |bytes| bytes.copy_from_slice(&older));
    assert!(corruption(&disk).contains("were durable up to here"));
}
