//! Fuzzes log recovery after writes, a power failure and disk corruption. The log must either
//! report corruption or contain exactly what it held after one of the writes. Unless the disk was
//! corrupted, that state must not be older than the last sync. The log must never contain an entry
//! that was not written.

#![no_main]

use std::collections::BTreeSet;

use flin_fakes::{Crash, MemoryDisk};
use flin_fuzz::input::Input;
use flin_fuzz::log::{Model, SEGMENT_BYTES, log_dir, open, segment_path};
use flin_storage::disk::Disk;
use flin_storage::log::{Log, LogError};
use libfuzzer_sys::fuzz_target;

/// The size of a sector, which is the unit that a disk writes atomically.
const SECTOR_BYTES: usize = 512;
/// The maximum number of flipped bits. CRC-32 is guaranteed to detect up to three flipped bits in
/// records of this length.
const FLIPS_MAX: usize = 3;
/// The maximum number of steps per input. Longer inputs are slow and find nothing new.
const STEPS_MAX: usize = 48;

fuzz_target!(|data: &[u8]| {
    let mut input = Input::new(data);
    let crash = match input.below(3) {
        0 => Crash::Kill,
        1 => Crash::LoseUnsynced,
        _ => Crash::Torn { seed: input.word() },
    };
    let damage_count = input.below(5);
    let damage_input = input.bytes(32);

    let disk = MemoryDisk::new();
    let history = write(&disk, &mut input);
    disk.crash(crash);
    let mut damage_input = Input::new(damage_input);
    let mut flips = 0;
    let damaged =
        (0..damage_count).filter(|_| damage(&disk, &mut damage_input, &mut flips)).count() > 0;

    check_recovered(&disk, &history, damaged);
});

/// The log's contents after each write, and the index of the last state that was synced.
struct WriteHistory {
    states: Vec<Model>,
    synced: usize,
}

fn write(disk: &MemoryDisk, input: &mut Input<'_>) -> WriteHistory {
    let mut log = open(disk).expect("an empty disk");
    let mut history = WriteHistory { states: vec![Model::default()], synced: 0 };
    let mut model = Model::default();
    for _ in 0..STEPS_MAX {
        if input.is_empty() {
            break;
        }
        let last = history.states.len() - 1;
        match input.below(8) {
            0 => {
                log.sync().expect("the disk works");
                history.synced = last;
            }
            1 => {
                log.reclaim().expect("the disk works");
            }
            2 => {
                drop(log);
                disk.crash(Crash::Kill);
                log = open(disk).expect("nothing is lost");
                // Everything that is readable after opening the log is durable.
                history.synced = last;
                assert_eq!(Model::from_log(&log).expect("nothing is damaged"), model);
            }
            _ => {
                let edits = model.edits(input);
                log.write(&edits).expect("the edits are valid");
                history.states.push(model.clone());
            }
        }
    }
    history
}

/// Corrupts a random segment. Returns false if the disk has no segments.
fn damage(disk: &MemoryDisk, input: &mut Input<'_>, flips: &mut usize) -> bool {
    let names = disk.list(&log_dir()).expect("the directory is there");
    let segments: Vec<u64> =
        names.iter().filter_map(|name| name.strip_suffix(".log")?.parse().ok()).collect();
    if segments.is_empty() {
        return false;
    }

    let path = segment_path(*input.choose(&segments));
    let at = input.word() as usize % SEGMENT_BYTES;
    let kind = input.below(5);
    let sector = at / SECTOR_BYTES * SECTOR_BYTES;
    match kind {
        0 if *flips < FLIPS_MAX => {
            *flips += 1;
            let bit = 1 << input.below(8);
            disk.damage(&path, |bytes| {
                if let Some(byte) = bytes.get_mut(at) {
                    *byte ^= bit;
                }
            });
        }
        1 => disk.damage(&path, |bytes| {
            let end = bytes.len().min(sector + SECTOR_BYTES);
            bytes[sector.min(end)..end].fill(0);
        }),
        2 => disk.damage(&path, |bytes| bytes.truncate(at)),
        3 => disk.remove(&path).expect("the file is there"),
        _ => {
            // Overwrite the sector with the same sector of another segment, to simulate a
            // misdirected write or a stale read.
            let other = disk.contents(&segment_path(*input.choose(&segments)));
            let other = other.unwrap_or_default();
            let stale = other.get(sector..other.len().min(sector + SECTOR_BYTES));
            let stale = stale.unwrap_or_default();
            disk.damage(&path, |bytes| {
                if let Some(place) = bytes.get_mut(sector..sector + stale.len()) {
                    place.copy_from_slice(stale);
                }
            });
        }
    }
    true
}

fn check_recovered(disk: &MemoryDisk, history: &WriteHistory, damaged: bool) {
    let log = match open(disk) {
        Ok(log) => log,
        Err(LogError::Corrupt { place, what }) => {
            assert!(damaged, "corrupt at {place}: {what}");
            assert!(place.contains("/data/log") || place == "the log", "{place}");
            return;
        }
        // The header contains the format version, so a corrupted header can look like a newer
        // version.
        Err(LogError::Disk { source, .. }) if damaged => {
            return assert_eq!(source.kind(), std::io::ErrorKind::Unsupported, "{source}");
        }
        Err(error) => panic!("{error}"),
    };

    let held = Model::from_log(&log).expect("what was opened can be read");
    // If entire files are lost, there is no evidence that they ever existed.
    let least = if damaged { 0 } else { history.synced };
    let moment = history.states.iter().rposition(|moment| *moment == held);
    let moment = moment.unwrap_or_else(|| panic!("this state was never written: {held:?}"));
    assert!(
        moment >= least || history.states[least] == held,
        "recovered state {moment}, but state {least} was synced"
    );

    // Reopening the log must succeed and yield the same contents.
    drop(log);
    disk.crash(Crash::LoseUnsynced);
    let log = open(disk).expect("it was just opened");
    assert_eq!(Model::from_log(&log).expect("it was just read"), held);
    let groups: BTreeSet<_> = log.groups().into_iter().map(|(group, _)| group).collect();
    assert_eq!(groups, held.0.keys().copied().collect());
}
