//! Logs that released versions have written give the same bytes today.
//!
//! `tests/recorded-logs` has the recordings, and `record.py`, which made them:
//!
//! | level | written by |
//! |---|---|
//! | 1 | 0.1.0, then 0.3.0 at that level |
//! | 2 | 0.2.0, then 0.3.0 at that level, and at level 3 after the upgrade was finalized |
//! | 3 | a new cluster of 0.3.0 |
//!
//! `level-N.log.zst` has all entries of the groups with partitions, group by group. Each follows
//! its group (2 bytes) and its length (4 bytes), both big endian.
//!
//! `level-N.rows` has a paragraph for each time that the cluster was stopped: a title, and a line
//! for each partition with what RocksDB held. See [`Replica::describe`] for its form.
//!
//! If a test here fails, the change needs a new feature level. Recordings never change.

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
                envelope.sections = envelope.sections.iter().map(encode_again).collect();
                envelope.encode()
            } else {
                Command::decode(entry.clone()).unwrap().encode()
            };
            assert!(encoded == *entry, "level {}, entry {number}, group {group}", recording.level);
        }
    }
}

#[test]
fn entries_give_the_recorded_rows_and_digests_one_by_one() {
    Recording::all().iter().for_each(|recording| replay(recording, 1));
}

#[test]
fn entries_give_the_recorded_rows_and_digests_in_long_runs() {
    Recording::all().iter().for_each(|recording| replay(recording, usize::MAX));
}

/// A section keeps its writes encoded, so they have to be decoded to test their codec.
fn encode_again(section: &Section) -> Section {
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

/// The record of the partition, which is the first word of its line.
fn stored_record(line: &str) -> PartitionState {
    let word = line.split_once(' ').map_or(line, |(first, _)| first);
    let bytes = hex::decode(word).expect("the record is hexadecimal");
    PartitionState::decode(bytes.into()).expect("the record can be decoded")
}

/// A partition that begins empty, and applies its recorded entries as a follower does.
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
                if run.is_full() || run.state(self.partition).is_some_and(|it| it.applied == last) {
                    break;
                }
            }

            let mut batch = WriteBatch::default();
            run.finish(&mut batch, |_, after| self.state = after).expect("the store does not fail");
            self.store.write(batch);
        }
    }

    /// The record of the partition in hexadecimal, then `space:rows:hash` for each other key space.
    /// The hash is SHA-256 of all keys and values, each behind its length, and cut to 6 bytes.
    ///
    /// The owner and the term are those of `stored`, since the Raft group sets them.
    fn describe(&self, stored: PartitionState) -> String {
        let own = PartitionState::load(&self.store, self.partition).expect("it can be decoded");
        let own = own.expect("each run saves the record");
        let own = PartitionState { owner: stored.owner, applied_term: stored.applied_term, ..own };
        let mut words = vec![hex::encode(own.encode())];

        let rows: Vec<_> = self.store.0.iter().filter(|(key, _)| !Space::Meta.has(key)).collect();
        for space in rows.chunk_by(|one, other| one.0[2] == other.0[2]) {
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
