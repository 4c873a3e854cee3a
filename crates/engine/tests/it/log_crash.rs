//! Crash tests for the log. After every crash, the log must contain the result of a prefix of the
//! writes, including everything that was synced.

use flin_engine::log::SharedLog;
use flin_fakes::{Crash, MemoryDisk};
use flin_storage::log::{Log, LogError};
use proptest::prelude::*;

use crate::model::{Model, Random, all_entries, append, create, entry, open};

/// A log, its disk, and the states that the log may be in after a crash.
struct CrashTest {
    disk: MemoryDisk,
    log: SharedLog<MemoryDisk>,
    /// The log's content after each write since the last sync. The first state is durable.
    history: Vec<Model>,
    random: Random,
}

impl CrashTest {
    fn new(seed: u64) -> CrashTest {
        let disk = MemoryDisk::new();
        let log = open(&disk).expect("open a new log");
        CrashTest { disk, log, history: vec![Model::default()], random: Random::new(seed) }
    }

    fn now(&self) -> &Model {
        self.history.last().expect("never empty")
    }

    /// Performs one action. If the power fails during the action, simulates a crash.
    fn act(&mut self, action: u8) {
        let result = match action {
            0..10 => self.write(),
            10..12 => self.log.sync().map(|()| self.mark_all_durable()),
            12 => {
                self.log.mark_end();
                Ok(())
            }
            13 => self.log.reclaim().map(|()| self.mark_all_durable()),
            14 => {
                let operations = self.random.below(12);
                self.disk.power_off_after(operations);
                Ok(())
            }
            15 => {
                self.crash();
                Ok(())
            }
            _ => {
                Model::of(&self.log).map(|found| assert_eq!(&found, self.now(), "what readers see"))
            }
        };
        if let Err(error) = result {
            assert!(self.disk.is_powered_off(), "unexpected error: {error}");
            self.crash();
        }
    }

    fn write(&mut self) -> Result<(), LogError> {
        let mut model = self.now().clone();
        let edits = self.random.edits(&mut model);
        // A failed write may or may not have reached the disk.
        self.history.push(model);
        self.log.write(&edits)
    }

    fn mark_all_durable(&mut self) {
        self.history.drain(..self.history.len() - 1);
    }

    fn crash(&mut self) {
        let how = match self.random.below(4) {
            0 => Crash::Kill,
            1 => Crash::LoseUnsynced,
            _ => Crash::Torn { seed: self.random.next() },
        };
        let was_off = self.disk.is_powered_off();
        self.disk.crash(how);

        if self.random.below(3) == 0 {
            // Interrupt the recovery too, possibly several times.
            let operations = self.random.below(12);
            self.disk.power_off_after(operations);
        }

        match open(&self.disk) {
            Ok(log) => {
                self.log = log;
                // The power can still fail after the log has been opened.
                let found = match Model::of(&self.log) {
                    Err(_) if self.disk.is_powered_off() => return self.crash(),
                    found => found.expect("read everything"),
                };
                let oldest =
                    if how == Crash::Kill && !was_off { self.history.len() - 1 } else { 0 };
                let is_expected = self.history[oldest..].contains(&found);
                assert!(
                    is_expected,
                    "after {how:?} the log has\n{found:#?}\nexpected one of {:#?}",
                    self.history
                );
                self.history = vec![found];
            }
            Err(error) => {
                assert!(self.disk.is_powered_off(), "opening after {how:?}: {error}");
                self.crash();
            }
        }
    }
}

proptest! {
    #[test]
    fn after_any_crash_the_log_has_a_prefix_with_everything_synced(
        seed: u64,
        actions in prop::collection::vec(0_u8..17, 1..120),
    ) {
        let mut test = CrashTest::new(seed);
        for action in actions {
            test.act(action);
        }
        test.crash();
    }
}

#[test]
fn write_and_sync_take_one_disk_operation_each() {
    let disk = MemoryDisk::new();
    let log = open(&disk).expect("open");
    log.write(&[create(1), create(2)]).expect("write");
    let before = disk.operations();
    let entries = |first| vec![entry(first, 6, vec![1; 20]), entry(first + 1, 6, vec![2; 20])];
    log.write(&[append(1, entries(6)), append(2, entries(6))]).expect("write");
    assert_eq!(disk.operations(), before + 1);
    log.sync().expect("sync");
    assert_eq!(disk.operations(), before + 2);
    log.sync().expect("sync with nothing new to write");
    assert_eq!(disk.operations(), before + 2);
}

#[test]
fn synced_write_survives_and_a_later_one_does_not() {
    let disk = MemoryDisk::new();
    let log = open(&disk).expect("open");
    log.write(&[create(1), append(1, vec![entry(6, 6, b"six".to_vec())])]).expect("write");
    log.sync().expect("sync");
    log.write(&[append(1, vec![entry(7, 6, b"seven".to_vec())])]).expect("write");
    disk.crash(Crash::LoseUnsynced);
    let log = open(&disk).expect("open after the crash");
    assert_eq!(all_entries(&log, 1).expect("read"), [entry(6, 6, b"six".to_vec())]);
}

#[test]
fn repeated_restarts_do_not_add_segments() {
    let disk = MemoryDisk::new();
    let log = open(&disk).expect("open");
    log.write(&[create(1), append(1, vec![entry(6, 6, b"six".to_vec())])]).expect("write");
    log.sync().expect("sync");
    for _ in 0..10 {
        disk.crash(Crash::LoseUnsynced);
        let log = open(&disk).expect("open again");
        assert_eq!(all_entries(&log, 1).expect("read").len(), 1);
        assert!(log.size_bytes() <= 2 * 4_096, "{} bytes", log.size_bytes());
    }
}

#[test]
fn truncated_records_do_not_come_back_behind_new_ones() {
    // Data after the torn tail must never be read again, even though the new records have the same
    // lengths and offsets.
    for seed in 0..200 {
        let disk = MemoryDisk::new();
        let log = open(&disk).expect("open");
        log.write(&[create(1)]).expect("write");
        log.sync().expect("sync");
        for index in 6..9 {
            log.write(&[append(1, vec![entry(index, 6, vec![b'x'; 600])])]).expect("write");
        }
        disk.crash(Crash::Torn { seed });

        let log = open(&disk).expect("open");
        let kept = log.last_index(flin_storage::ids::GroupId(1)).0;
        let next = kept + 1;
        log.write(&[append(1, vec![entry(next, 7, vec![b'y'; 600])])]).expect("write");
        log.sync().expect("sync");
        disk.crash(Crash::Torn { seed: !seed });

        let log = open(&disk).expect("open");
        let entries = all_entries(&log, 1).expect("read");
        let last = entries.last().expect("there is one");
        assert_eq!((last.index.0, last.term.0), (next, 7), "seed {seed}");
    }
}
