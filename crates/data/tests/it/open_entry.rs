//! Tests that the partitions in a leader's entry do not affect each other, although they share a
//! write buffer.

use bytes::Bytes;
use flin_data::apply::{Apply, MeteredReader, OpenEntry};
use flin_data::envelope::Envelope;
use flin_data::keys::PartitionState;
use flin_data::operation::{Read, Reply, Write};
use flin_data::partitioner::Partitioner;
use flin_data::read::{ReadOutcome, read_partition};
use flin_data::transaction::{Abort, Transaction};
use flin_storage::engine::WriteBatch;
use flin_storage::ids::{FeatureLevel, GroupId, LogIndex, PartitionId, Timestamp};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::envelope::{AdmitAll, NoOtherPartition};
use crate::partition::Store;
use crate::strategies::{any_write, read, transaction_write};

const PARTITIONS: [PartitionId; 2] = [PartitionId(0), PartitionId(1)];

/// A replica of two partitions.
#[derive(Debug, PartialEq)]
pub struct Replica {
    store: Store,
    states: [PartitionState; 2],
}

impl Replica {
    pub fn new() -> Self {
        Replica { store: Store::default(), states: PARTITIONS.map(|_| PartitionState::initial()) }
    }

    /// Executes an entry with a section for each partition, and returns its content.
    pub fn lead(&mut self, stamp: u64, fill: impl FnOnce(&mut OpenEntry<'_>)) -> Bytes {
        let reader = MeteredReader::new(&self.store);
        let before = |partition: PartitionId| self.states.get(usize::from(partition.0));
        let mut entry =
            OpenEntry::new(&reader, &before, FeatureLevel::NEWEST_DATA_LEVEL, Timestamp(stamp));
        fill(&mut entry);
        PARTITIONS.into_iter().for_each(|partition| entry.require(partition));
        let executed = entry.finish(GroupId(1), LogIndex(9)).expect("the store does not fail");

        let mut executed = executed.expect("it is required");
        for section in executed.sections {
            section.state.save(section.partition, &mut executed.batch);
            self.states[usize::from(section.partition.0)] = section.state;
        }
        self.store.write(executed.batch);
        executed.data
    }

    /// Applies the sections for `partitions` in a single run, and checks their digests.
    pub fn follow(&mut self, entries: &[Bytes], partitions: &[PartitionId]) {
        let mut run = Apply::new(&self.store);
        for partition in partitions {
            run.add(*partition, self.states[usize::from(partition.0)].clone());
        }
        for entry in entries {
            let envelope = Envelope::decode(entry.clone()).expect("it can be decoded");
            for section in
                envelope.sections.iter().filter(|section| partitions.contains(&section.partition))
            {
                let writes = section.writes().expect("they can be decoded");
                run.section(section, envelope.level, envelope.stamp, writes)
                    .expect("the store does not fail");
                assert_eq!(run.digest(section.partition), section.digest);
            }
        }

        let mut batch = WriteBatch::default();
        run.finish(&mut batch, |partition, state| self.states[usize::from(partition.0)] = state)
            .expect("the store does not fail");
        self.store.write(batch);
    }

    /// Executes a read at the time of the last entry.
    pub fn read(&self, read: &Read) -> Reply {
        let partition = Partitioner::new(2).partition_of(&read.keys()[0]);
        let state = &self.states[usize::from(partition.0)];
        match read_partition(&self.store, partition, state, state.last_time, read) {
            Ok(ReadOutcome::Reply(reply)) => reply,
            other => panic!("{read:?} has no reply: {other:?}"),
        }
    }
}

/// Runs a transaction, which is rolled back if `body` aborts.
pub fn run(
    entry: &mut OpenEntry<'_>,
    body: impl FnOnce(&mut Transaction<'_>) -> Result<(), Abort>,
) {
    let result =
        entry.run(&Partitioner::new(2), PARTITIONS[0], &NoOtherPartition, &mut AdmitAll, body);
    _ = result.expect("the store does not fail");
}

#[derive(Clone, Debug)]
enum Request {
    /// A single write. Both partitions receive flushes and use the same small set of keys.
    Write(PartitionId, Write),
    Transaction {
        writes: Vec<Write>,
        is_undone: bool,
    },
}

fn entries() -> impl Strategy<Value = Vec<Vec<Request>>> {
    let request = prop_oneof![
        4 => (0..2_u16, any_write()).prop_map(|(id, write)| Request::Write(PartitionId(id), write)),
        1 => (vec(transaction_write(), 1..4), any::<bool>())
            .prop_map(|(writes, is_undone)| Request::Transaction { writes, is_undone }),
    ];
    vec(vec(request, 0..15), 1..6)
}

fn execute(entry: &mut OpenEntry<'_>, request: &Request) {
    match request.clone() {
        Request::Write(partition, write) => {
            entry.write_all(partition, vec![write]).expect("the store does not fail");
        }
        Request::Transaction { writes, is_undone } => run(entry, |transaction| {
            writes.into_iter().try_for_each(|write| transaction.write(write).map(drop))?;
            if is_undone { Err(Abort::Declined) } else { Ok(()) }
        }),
    }
}

/// Executes the requests that satisfy `keeps` on a new leader, and returns the leader and its log.
fn lead(entries: &[Vec<Request>], keeps: fn(&&Request) -> bool) -> (Replica, Vec<Bytes>) {
    let mut leader = Replica::new();
    let mut log = Vec::new();
    for (requests, stamp) in entries.iter().zip((100..).step_by(20)) {
        log.push(leader.lead(stamp, |entry| {
            requests.iter().filter(keeps).for_each(|request| execute(entry, request));
        }));
    }
    (leader, log)
}

proptest! {
    #[test]
    fn partitions_get_the_same_rows_whether_written_together_or_separately(entries in entries()) {
        let (leader, log) = lead(&entries, |_| true);

        let mut together = Replica::new();
        let mut alone = Replica::new();
        together.follow(&log, &PARTITIONS);
        for partition in PARTITIONS {
            log.chunks(1).for_each(|entry| alone.follow(entry, &[partition]));
        }
        prop_assert_eq!(&together, &leader);
        prop_assert_eq!(&alone, &leader);
    }

    #[test]
    fn rolled_back_transactions_leave_nothing_in_the_log_or_rows(entries in entries()) {
        let is_kept =
            |request: &&Request| !matches!(request, Request::Transaction { is_undone: true, .. });
        prop_assert_eq!(lead(&entries, |_| true), lead(&entries, is_kept));
    }

    #[test]
    fn reads_in_an_entry_see_its_writes(entries in entries(), reads in vec(read(), 40)) {
        let reads = reads
            .into_iter()
            .filter(|read| read.accesses_only_named_keys() && read.keys().len() == 1);
        let reads = reads.into_iter().collect::<Vec<_>>();
        let mut leader = Replica::new();
        for (requests, stamp) in entries.iter().zip((100..).step_by(20)) {
            let mut replies = Vec::new();
            leader.lead(stamp, |entry| {
                requests.iter().for_each(|request| execute(entry, request));
                run(entry, |transaction| {
                    for read in &reads {
                        replies.push(transaction.read(read.clone())?);
                    }
                    Ok(())
                });
            });
            prop_assert_eq!(
                replies,
                reads.iter().map(|read| leader.read(read)).collect::<Vec<_>>()
            );
        }
    }
}
