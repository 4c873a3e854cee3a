//! Brings a partition from its snapshot to the cut, with the state machine that the nodes have.
//!
//! A `Prepare` validates marks, which are hashes of records. If the replay has given a record other
//! bytes than it had in the cluster, the transaction aborts here although it has committed there.
//! So a section with a `Prepare` has to give the digest that its leader has logged.
//!
//! That holds for a healthy backup although only some keys are loaded. A digest covers replies,
//! changed records without their namespaces, and the number of keys. Every key that the log reads,
//! changes or expires is loaded, and the number of keys goes on from the snapshot's record.

use std::collections::BTreeSet;
use std::mem;

use bytes::Bytes;
use flin_data::command::Command;
use flin_data::database::Database;
use flin_data::keys::{EngineKey, PartitionState, partition_range};
use flin_data::operation::{DatabaseWrite, Write};
use flin_data::restore::{RestoreState, RestoreWrite, Row, read_pages};
use flin_data::standby::{ArchivedEntry, finishing_writes};
use flin_data::transaction::{Phase, TransactionId, TransactionWrite};
use flin_storage::engine::{Edit, Engine, WriteBatch};
use flin_storage::ids::{FeatureLevel, PartitionId, Timestamp};
use xxhash_rust::xxh3::xxh3_64;

use crate::error::{Error, Result};
use crate::format::manifest::Snapshot;
use crate::format::payload::Part;
use crate::objects::{Objects, part_path};
use crate::progress::Progress;
use crate::restore::ingest::Ingest;
use crate::restore::log::Log;
use crate::restore::scratch::Scratch;

/// The bytes of commands that are applied together.
const RUN_BYTES: usize = 256 << 10;

/// The size of the filter in [`TouchedKeys`].
const FILTER_BITS: u64 = 1 << 23;

/// The way of rows from the store to the target.
pub(super) struct Replay<'a> {
    pub objects: &'a Objects<'a>,
    pub scratch: &'a Scratch<'a>,
    pub log: &'a Log<'a>,
    pub ingest: &'a Ingest<'a>,
    pub progress: &'a Progress,
}

impl Replay<'_> {
    /// Sends the keys that the log does not touch, and leaves the others in the scratch engine.
    /// Returns the state at the cut.
    pub fn run(&self, snapshot: &Snapshot) -> Result<PartitionState> {
        let partition = snapshot.partition;
        let mut touched = TouchedKeys::new();
        let mut last_stamp = Timestamp(0);
        self.log.entries(partition, |entry, _| {
            if let Some(Command { stamp, writes }) = entry.command {
                last_stamp = last_stamp.max(stamp);
                writes.iter().for_each(|write| touched.add(write));
            }
            Ok(())
        })?;
        let mut state = self.read_snapshot(snapshot, touched, last_stamp)?;
        let mut run = Vec::new();
        let mut run_bytes = 0;
        self.log.entries(partition, |entry, bytes| {
            run.push(entry);
            run_bytes += bytes;
            if run_bytes >= RUN_BYTES {
                run_bytes = 0;
                self.scratch.apply(partition, &mut state, mem::take(&mut run))?;
            }
            Ok(())
        })?;
        self.scratch.apply(partition, &mut state, run)?;
        if state.restore.is_running {
            return Err(Error::Refused(
                "at that time the cluster was being restored itself: choose another".into(),
            ));
        }
        Ok(state)
    }

    /// Ends the transactions that the partition has prepared, and makes the changes of those that
    /// are `committed`.
    pub fn commit(
        &self,
        partition: PartitionId,
        mut state: PartitionState,
        committed: &BTreeSet<TransactionId>,
    ) -> Result<()> {
        // A flush takes several steps, and waits for the transactions before it.
        loop {
            let steps = finishing_writes(&state, Phase::Prepared, |id| committed.contains(id));
            if steps.is_empty() {
                return Ok(());
            }
            self.progress.check()?;
            self.write(partition, &mut state, steps)?;
        }
    }

    /// Moves the keys of a partition from the scratch engine to the target. Intents, locks and
    /// staged elements stay behind.
    pub fn send(&self, partition: PartitionId) -> Result<()> {
        read_pages(&self.scratch.engine, partition, |page| {
            let mut rows = decode("the scratch folder", page)?;
            rows.retain(|row| row.user_key().is_some_and(|key| !Database::is_staging_key(key)));
            self.send_rows(rows)
        })??;
        self.scratch
            .engine
            .write(WriteBatch { edits: vec![Edit::delete_range(partition_range(partition))] })?;
        self.progress.finish_partition();
        Ok(())
    }

    fn read_snapshot(
        &self,
        snapshot: &Snapshot,
        mut touched: TouchedKeys,
        last_stamp: Timestamp,
    ) -> Result<PartitionState> {
        let mut state = PartitionState::blank();
        for number in 0..snapshot.parts {
            let path = part_path(snapshot, number);
            let part: Part = self.objects.get(&path)?;
            if number == 0 {
                // A copy, because the state would keep the whole part in memory.
                let record = Bytes::copy_from_slice(&part.state);
                state =
                    PartitionState::decode(record).map_err(|error| Error::damaged(&path, error))?;
            }
            for page in part.pages {
                let (needed, others) =
                    self.split(decode(&path, page)?, &mut touched, &state, last_stamp)?;
                self.load(snapshot.partition, needed)?;
                self.send_rows(others)?;
            }
        }
        Ok(state)
    }

    /// Returns the records and elements that the replay needs, and the others. It stores intents
    /// and removals.
    fn split(
        &self,
        rows: Vec<Row>,
        touched: &mut TouchedKeys,
        state: &PartitionState,
        last_stamp: Timestamp,
    ) -> Result<(Vec<Row>, Vec<Row>)> {
        let mut needed = Vec::new();
        let mut others = Vec::new();
        for row in rows {
            match EngineKey::parse(&row.key).map(|(_, key)| key) {
                Some(EngineKey::Data(key) | EngineKey::Element(key, _)) => {
                    let is_needed = touched.contains(key)
                        || Database::is_staging_key(key)
                        || state.transactions.is_locked(key);
                    if is_needed { needed.push(row) } else { others.push(row) }
                }
                // One entry removes a limited number of expired keys, so each of them decides what
                // happens to the others.
                Some(EngineKey::Expiry(at, key) | EngineKey::Timer(at, key))
                    if at <= last_stamp.max(state.last_time) =>
                {
                    touched.insert(key)
                }
                Some(EngineKey::Intent(_) | EngineKey::Removal(_)) => {
                    self.scratch.put(row.key, row.value)?
                }
                _ => {}
            }
        }
        Ok((needed, others))
    }

    /// Stores rows in the scratch engine as a target does, which builds their indexes.
    fn load(&self, partition: PartitionId, rows: Vec<Row>) -> Result<()> {
        let restore = RestoreState { id: 1, is_running: true, index_offset: 0 };
        let write = Write::Restore { id: restore.id, write: RestoreWrite::Rows(rows) };
        self.write(
            partition,
            &mut PartitionState { restore, ..PartitionState::blank() },
            vec![write],
        )
    }

    fn write(
        &self,
        partition: PartitionId,
        state: &mut PartitionState,
        writes: Vec<Write>,
    ) -> Result<()> {
        let level = if state.is_separate() { FeatureLevel::THIRD } else { FeatureLevel::FIRST };
        let command = Some(Command { stamp: Timestamp(0), writes });
        let entry = ArchivedEntry { level, command, link: 0, digest: None };
        self.scratch.apply(partition, state, [entry])
    }

    fn send_rows(&self, rows: Vec<Row>) -> Result<()> {
        self.progress.add_bytes(rows.iter().map(Row::size_bytes).sum())?;
        if rows.is_empty() { Ok(()) } else { self.ingest.send(rows) }
    }
}

fn decode(origin: &str, page: Bytes) -> Result<Vec<Row>> {
    Row::decode_page(page).map_err(|error| Error::damaged(origin, error))
}

/// The keys that the replay of a partition's log may read or change.
///
/// A Bloom filter with one hash. A key that is in it by mistake is only restored more slowly.
struct TouchedKeys {
    bits: Vec<u8>,
    has_all: bool,
}

impl TouchedKeys {
    fn new() -> Self {
        TouchedKeys { bits: vec![0; FILTER_BITS as usize / 8], has_all: false }
    }

    fn add(&mut self, write: &Write) {
        match write {
            Write::Transaction { write: TransactionWrite::Prepare(share), .. } => {
                share.marks.iter().for_each(|(key, _)| self.insert(key));
            }
            Write::Transaction { write: TransactionWrite::PrepareFlush(_), .. } => {
                self.has_all = true;
            }
            // Their keys are those that are locked or expire, which the snapshot names.
            Write::Transaction { .. } | Write::ExpireDue { .. } => {}
            Write::Database(DatabaseWrite::ResetTime { .. }) => {}
            Write::Atomic(writes) => writes.iter().for_each(|write| self.add(write)),
            Write::IfUnchanged { marks, writes } => {
                marks.iter().for_each(|(key, _)| self.insert(key));
                writes.iter().for_each(|write| self.add(write));
            }
            write => {
                let keys = write.keys();
                self.has_all |= keys.is_empty();
                keys.iter().for_each(|key| self.insert(key));
            }
        }
    }

    fn contains(&self, key: &[u8]) -> bool {
        let (byte, mask) = bit(key);
        self.has_all || self.bits[byte] & mask != 0
    }

    fn insert(&mut self, key: &[u8]) {
        let (byte, mask) = bit(key);
        self.bits[byte] |= mask;
    }
}

fn bit(key: &[u8]) -> (usize, u8) {
    let number = (xxh3_64(key) % FILTER_BITS) as usize;
    (number / 8, 1 << (number % 8))
}
