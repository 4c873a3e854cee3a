//! Tests of reclaiming. The log must stay within its budget, whatever individual groups need, and
//! must not lose any data.

use flin_engine::log::{LogOptions, SharedLog};
use flin_fakes::{Crash, MemoryDisk};
use flin_storage::ids::GroupId;
use flin_storage::log::{Log, LogError};

use crate::model::{
    Model, all_entries, append, compact, create, entry, log_dir, open, small_options,
};

fn write_cold_and_hot_group(log: &SharedLog<MemoryDisk>, rounds: u64) -> Result<(), LogError> {
    log.write(&[create(1), append(1, vec![entry(6, 6, b"cold".to_vec())])])?;
    log.write(&[create(2)])?;
    for round in 0..rounds {
        log.write(&[append(2, vec![entry(6 + round, 6, vec![round as u8; 500])])])?;
        if round % 8 == 7 {
            log.write(&[compact(2, round)])?;
        }
    }
    Ok(())
}

#[test]
fn cold_group_does_not_keep_old_segments() {
    let disk = MemoryDisk::new();
    let log = open(&disk).expect("open");
    write_cold_and_hot_group(&log, 400).expect("write");
    assert!(log.size_bytes() > 40 * 4_096, "nothing was reclaimed yet");

    log.reclaim().expect("reclaim");
    assert!(log.size_bytes() <= small_options().budget_bytes, "{} bytes", log.size_bytes());
    let cold = [entry(6, 6, b"cold".to_vec())];
    assert_eq!(all_entries(&log, 1).expect("read"), cold);

    let before = Model::of(&log).expect("read");
    disk.crash(Crash::LoseUnsynced);
    let log = open(&disk).expect("open");
    assert_eq!(Model::of(&log).expect("read"), before);
}

#[test]
fn log_stays_within_its_budget() {
    let disk = MemoryDisk::new();
    let log = open(&disk).expect("open");
    write_cold_and_hot_group(&log, 8).expect("write");
    for round in 8..2_000 {
        log.write(&[append(2, vec![entry(6 + round, 6, vec![round as u8; 500])])]).expect("write");
        log.write(&[compact(2, round)]).expect("write");
        if round % 20 == 0 {
            log.reclaim().expect("reclaim");
            let bytes = log.size_bytes();
            assert!(bytes <= small_options().budget_bytes, "{bytes} bytes after {round} rounds");
        }
    }
    assert_eq!(all_entries(&log, 1).expect("read").len(), 1);
}

#[test]
fn reclaimed_quarter_of_the_log_is_reused_without_creating_files() {
    let disk = MemoryDisk::new();
    let budget_bytes = 32 * 4_096;
    let options = LogOptions { budget_bytes, ..small_options() };
    let log = SharedLog::open(disk.clone(), &log_dir(), options.clone()).expect("open");
    log.write(&[create(1)]).expect("write");
    let fill_segment = |log: &SharedLog<_>| {
        let index = log.last_index(GroupId(1)).0 + 1;
        log.write(&[append(1, vec![entry(index, 6, vec![0; 3_000])])]).expect("write");
    };

    (0..33).for_each(|_| fill_segment(&log));
    let (_, old) = log.older_than(budget_bytes / 4 * 3)[0];
    log.write(&[compact(1, old.0)]).expect("write");
    log.reclaim().expect("reclaim");
    assert_eq!(log.size_bytes(), budget_bytes);

    drop(log);
    let log = SharedLog::open(disk, &log_dir(), options).expect("open");
    (0..8).for_each(|_| fill_segment(&log));
    assert_eq!(log.size_bytes(), budget_bytes);
}

#[test]
fn log_full_of_live_entries_is_not_changed() {
    let disk = MemoryDisk::new();
    let log = open(&disk).expect("open");
    log.write(&[create(1)]).expect("write");
    for index in 6..100 {
        log.write(&[append(1, vec![entry(index, 6, vec![1; 500])])]).expect("write");
    }
    let bytes = log.size_bytes();
    log.reclaim().expect("reclaiming succeeds with nothing to reclaim");
    assert_eq!(log.size_bytes(), bytes);
}

#[test]
fn reclaim_interrupted_anywhere_loses_nothing() {
    for (operations, seed) in (0..).zip(1..) {
        let disk = MemoryDisk::new();
        let log = open(&disk).expect("open");
        write_cold_and_hot_group(&log, 100).expect("write");
        log.sync().expect("sync");
        let before = Model::of(&log).expect("read");

        disk.power_off_after(operations);
        let result = log.reclaim();
        let finished = !disk.is_powered_off();

        for how in [Crash::Torn { seed }, Crash::LoseUnsynced] {
            disk.crash(how);
            let log = open(&disk).unwrap_or_else(|e| panic!("after {operations} steps: {e}"));
            assert_eq!(Model::of(&log).expect("read"), before, "after {operations} steps");
        }

        if finished {
            result.expect("nothing interrupted it");
            assert!(operations > 10, "the test reached only {operations} steps");
            break;
        }
    }
}

#[test]
fn interrupted_recycling_does_not_bring_back_the_old_name() {
    for reclaiming in 0..40 {
        for opening in 0..12 {
            let disk = MemoryDisk::new();
            let log = open(&disk).expect("open");
            write_cold_and_hot_group(&log, 30).expect("write");
            log.write(&[compact(1, 6), compact(2, 35)]).expect("write");
            log.sync().expect("sync");
            let before = Model::of(&log).expect("read");

            disk.power_off_after(reclaiming);
            // The renames may not be durable yet when the process is killed.
            let _ = log.reclaim();
            disk.crash(Crash::Kill);
            disk.power_off_after(opening);
            let _ = open(&disk);
            disk.crash(Crash::LoseUnsynced);

            let log = open(&disk).unwrap_or_else(|e| panic!("{reclaiming}, {opening}: {e}"));
            assert_eq!(Model::of(&log).expect("read"), before, "{reclaiming}, {opening}");
        }
    }
}

#[test]
fn dropped_segment_can_still_be_read_by_its_readers() {
    let disk = MemoryDisk::new();
    let log = open(&disk).expect("open");
    write_cold_and_hot_group(&log, 8).expect("write");
    std::thread::scope(|scope| {
        let reader = scope.spawn(|| {
            for _ in 0..3_000 {
                let first = log.first_index(GroupId(2));
                let end = log.last_index(GroupId(2)).next();
                match log.entries(GroupId(2), first, end, u64::MAX) {
                    Ok(entries) => {
                        let good =
                            entries.iter().all(|e| e.data[..] == [(e.index.0 - 6) as u8; 500]);
                        assert!(good, "an entry has stale or foreign data");
                    }
                    Err(LogError::Compacted { .. }) => {}
                    Err(error) => panic!("{error}: {error:?}"),
                }
            }
        });

        for round in 8..1_500 {
            let entries = vec![entry(6 + round, 6, vec![round as u8; 500])];
            log.write(&[append(2, entries), compact(2, round)]).expect("write");
            if round % 8 == 0 {
                log.reclaim().expect("reclaim");
            }
        }
        reader.join().expect("the reader read what was written");
    });
}
