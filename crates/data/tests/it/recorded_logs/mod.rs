//! Tests that logs written by released versions still produce the same bytes.
//!
//! The recordings are in `tests/recorded-logs`, along with `record.py`, the script that made them:
//!
//! | level | written by |
//! |---|---|
//! | 1 | 0.1.0, then 0.3.0 at that level |
//! | 2 | 0.2.0, then 0.3.0 at that level, and at level 3 after the upgrade was finalized |
//! | 3 | a new cluster of 0.3.0 |
//!
//! `level-N.log.zst` contains all log entries of the Raft groups that own partitions, one group
//! after another. Each entry is preceded by its group id (2 bytes) and its length (4 bytes), both
//! big endian.
//!
//! `level-N.rows` contains one paragraph for each time that the cluster was stopped. A paragraph
//! consists of a title and one line per partition, which summarizes the partition's data in
//! RocksDB. See [`Replica::describe`] for the format.
//!
//! If a change makes one of these tests fail, the change needs a new feature level. Never modify
//! the recordings.

mod coverage;
mod recording;

use std::vec;

use flin_data::apply::Apply;
use flin_data::command::{Command, Committed};
use flin_data::envelope::{Envelope, Section};
use flin_data::keys::{PartitionState, Space};
use flin_storage::engine::WriteBatch;
use flin_storage::ids::{FeatureLevel, LogIndex, PartitionId};
use sha2::{Digest as _, Sha256};

use crate::partition::Store;
use recording::{PartitionEntry, Recording};

#[test]
fn entries_are_encoded_as_they_were_recorded() {
    for recording in Recording::all() {
        for (number, (group, entry)) in recording.entries.iter().enumerate() {
            let encoded = if entry.is_empty() {
                continue;
            } else if Envelope::is_envelope(entry) {
                let mut envelope = Envelope::decode(entry.clone()).unwrap();
                envelope.sections = envelope.sections.iter().map(reencode).collect();
                envelope.encode()
            } else {
                Command::decode(entry.clone()).unwrap().encode()
            };
            assert!(encoded == *entry, "level {}, entry {number}, group {group}", recording.level);
        }
    }
}

#[test]
fn entries_applied_one_by_one_reproduce_the_recorded_rows_and_digests() {
    Recording::all().iter().for_each(|recording| replay(recording, 1));
}

#[test]
fn entries_applied_in_long_runs_reproduce_the_recorded_rows_and_digests() {
    Recording::all().iter().for_each(|recording| replay(recording, usize::MAX));
}

/// Decodes and re-encodes the writes of a section. A section stores its writes in encoded form, so
/// encoding the section alone would not test their codec.
fn reencode(section: &Section) -> Section {
    let writes = section.writes().expect("the writes can be decoded");
    let mut again = Section::new(section.partition, section.index, section.digest, &writes);
    again.link = section.link;
    again
}

fn replay(recording: &Recording, run_entries_max: usize) {
    let stops = recording.stops();
    for partition in (0..).map(PartitionId).take(stops[0].partitions.len()) {
        let mut replica = Replica::new(recording, partition);
        for stop in &stops {
            let expected = stop.partitions[usize::from(partition.0)];
            let stored = stored_record(expected);
            replica.apply_until(stored.applied, run_entries_max);
            assert_eq!(replica.describe(stored), expected, "{}, {}", replica.name, stop.title);
        }
    }
}

/// Decodes the partition record, which is the first word of the partition's line.
fn stored_record(line: &str) -> PartitionState {
    let word = line.split_once(' ').map_or(line, |(first, _)| first);
    let bytes = hex::decode(word).expect("the record is hexadecimal");
    PartitionState::decode(bytes.into()).expect("the record can be decoded")
}

/// A partition that starts out empty and applies its recorded entries like a follower.
struct Replica {
    name: String,
    partition: PartitionId,
    store: Store,
    state: PartitionState,
    entries: vec::IntoIter<PartitionEntry>,
}

impl Replica {
    fn new(recording: &Recording, partition: PartitionId) -> Replica {
        Replica {
            name: format!("level {}, partition {partition}", recording.level),
            partition,
            store: Store::default(),
            state: PartitionState::initial(),
            entries: recording.entries_of(partition).into_iter(),
        }
    }

    fn apply_until(&mut self, last: LogIndex, run_entries_max: usize) {
        while self.state.applied < last {
            let mut run = Apply::begin(&self.store, self.partition, self.state.clone());
            for _ in 0..run_entries_max {
                let entry = self.entries.next().expect("the log has every applied entry");
                apply(&mut run, self.partition, entry, &self.name);
                if run.is_full()
                    || run.state(self.partition).is_some_and(|state| state.applied == last)
                {
                    break;
                }
            }

            let mut batch = WriteBatch::default();
            run.finish(&mut batch, |_, after| self.state = after).expect("the store does not fail");
            self.store.write(batch);
        }
    }

    /// Returns the partition record in hexadecimal, followed by `space:rows:hash` for each of the
    /// other key spaces. The hash is the SHA-256 of all keys and values, each prefixed with its
    /// length, truncated to 6 bytes.
    ///
    /// The owner and the term are copied from `stored`, because the Raft group sets them.
    fn describe(&self, stored: PartitionState) -> String {
        let state = PartitionState::load(&self.store, self.partition).expect("it can be decoded");
        let state = state.expect("each run saves the record");
        let state =
            PartitionState { owner: stored.owner, applied_term: stored.applied_term, ..state };
        let mut words = vec![hex::encode(state.encode())];

        let rows: Vec<_> = self.store.0.iter().filter(|(key, _)| !Space::Meta.has(key)).collect();
        for space in rows.chunk_by(|a, b| a.0[2] == b.0[2]) {
            let mut hash = Sha256::new();
            for part in space.iter().flat_map(|(key, value)| [&key[..], &value[..]]) {
                hash.update(u32::try_from(part.len()).expect("rows are short").to_be_bytes());
                hash.update(part);
            }
            let letter = char::from(space[0].0[2]);
            let hash = hex::encode(hash.finalize());
            words.push(format!("{letter}:{}:{}", space.len(), &hash[..12]));
        }
        words.join(" ")
    }
}

fn apply(run: &mut Apply<'_>, partition: PartitionId, entry: PartitionEntry, name: &str) {
    let state = run.state(partition).expect("the run has the partition");
    let index = state.applied.next();
    let term = state.applied_term;
    match entry {
        PartitionEntry::Bare(content) => {
            let entry = Committed { index, term, content };
            run.entry(partition, FeatureLevel::FIRST, entry).expect("the store does not fail");
        }
        PartitionEntry::Section(section, stamp) => {
            assert_eq!(section.index, index, "{name}: the log has a gap");
            let writes = section.writes().expect("the writes can be decoded");
            run.section(&section, FeatureLevel::THIRD, stamp, writes)
                .expect("the store does not fail");
            assert_eq!(
                run.digest(partition),
                section.digest,
                "{name}: the digest of section {index}"
            );
        }
    }
}
