//! Replays a partition from its snapshot up to the cut, using the same state machine as the nodes.
//!
//! A `Prepare` validates key versions, which are hashes of records. If the replay produces a record
//! with different bytes than it had in the cluster, the transaction aborts during the replay even
//! though it committed in the cluster. A section that contains a `Prepare` must therefore produce
//! the digest that its leader logged.
//!
//! A healthy backup meets this requirement even though only some keys are loaded. A digest covers
//! the replies, the changed records (without their namespaces) and the key count. Every key that
//! the log reads, changes or expires is loaded, and the key count continues from the value in the
//! snapshot's record.

use std::collections::BTreeSet;
use std::mem;

use bytes::Bytes;
use flin_data::apply::finishing_writes;
use flin_data::command::Command;
use flin_data::database::Database;
use flin_data::keys::{EngineKey, PartitionState, partition_range};
use flin_data::operation::{DatabaseWrite, Write};
use flin_data::restore::{RestoreState, RestoreWrite, Row, read_pages};
use flin_data::standby::ArchivedEntry;
use flin_data::transaction::{Phase, TransactionId, TransactionWrite};
use flin_storage::engine::{Edit, Engine, WriteBatch};
use flin_storage::ids::{FeatureLevel, PartitionId, Timestamp};
use xxhash_rust::xxh3::xxh3_64;

use crate::error::{Error, Result};
use crate::format::manifest::Snapshot;
use crate::format::payload::SnapshotPart;
use crate::objects::{Objects, part_path};
use crate::progress::Progress;
use crate::restore::log::Log;
use crate::restore::scratch::Scratch;

/// The total size of the commands that are applied together, in bytes.
const RUN_BYTES: usize = 256 << 10;

/// The size of the filter in [`TouchedKeys`].
const FILTER_BITS: u64 = 1 << 23;

/// The pipeline that carries rows from the store to the target.
pub(super) struct Replay<'a> {
    pub objects: &'a Objects<'a>,
    pub scratch: &'a Scratch<'a>,
    pub log: &'a Log<'a>,
    /// The function that sends rows to the target.
    pub sink: &'a (dyn Fn(Vec<Row>) -> Result<()> + Sync),
    pub progress: &'a Progress,
}

impl Replay<'_> {
    /// Replays a partition. Keys that the log does not touch are sent to the target, and the
    /// remaining keys are left in the scratch engine. Returns the partition's state at the cut.
    pub fn run(&self, snapshot: &Snapshot) -> Result<PartitionState> {
        let partition = snapshot.partition;
        let mut state = self.begin(snapshot, None)?;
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

    /// Loads the keys that the log touches, and the `wanted` key, into the scratch engine. All
    /// other keys are sent to the target. Returns the partition's state in the snapshot.
    pub fn begin(&self, snapshot: &Snapshot, wanted: Option<&[u8]>) -> Result<PartitionState> {
        let mut touched = TouchedKeys::new();
        if let Some(key) = wanted {
            touched.insert(key);
        }

        let mut last_stamp = Timestamp(0);
        self.log.entries(snapshot.partition, |entry, _| {
            if let Some(Command { stamp, writes }) = entry.command {
                last_stamp = last_stamp.max(stamp);
                writes.iter().for_each(|write| touched.add(write));
            }
            Ok(())
        })?;
        self.read_snapshot(snapshot, touched, last_stamp)
    }

    /// Finishes the partition's prepared transactions, applying the changes of those that are in
    /// `committed`.
    pub fn commit(
        &self,
        partition: PartitionId,
        mut state: PartitionState,
        committed: &BTreeSet<TransactionId>,
    ) -> Result<()> {
        // Loop because a flush takes several steps, and has to wait for the transactions before it.
        loop {
            let steps = finishing_writes(&state, Phase::Prepared, |id| committed.contains(id));
            if steps.is_empty() {
                return Ok(());
            }
            self.progress.check()?;
            self.write(partition, &mut state, steps)?;
        }
    }

    /// Moves a partition's keys from the scratch engine to the target. Intents, locks, receipts
    /// and staged elements are not sent.
    pub fn send(&self, partition: PartitionId) -> Result<()> {
        read_pages(&self.scratch.engine, partition, |page| {
            let mut rows = decode("the scratch folder", page)?;
            rows.retain(|row| row.user_key().is_some_and(|key| !Database::is_temporary_key(key)));
            self.send_rows(rows)
        })??;
        self.discard(partition)?;
        self.progress.finish_partition();
        Ok(())
    }

    /// Removes a partition's keys from the scratch engine.
    pub fn discard(&self, partition: PartitionId) -> Result<()> {
        let edits = vec![Edit::delete_range(partition_range(partition))];
        Ok(self.scratch.engine.write(WriteBatch { edits })?)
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
            let part: SnapshotPart = self.objects.get(&path)?;
            if number == 0 {
                // Copy the record, because the state would otherwise keep the entire part in
                // memory.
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

    /// Splits `rows` into the records and elements that the replay needs and those that it does
    /// not. Intents and removals are stored directly in the scratch engine.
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
                        || Database::is_temporary_key(key)
                        || state.transactions.is_locked(key);
                    if is_needed { needed.push(row) } else { others.push(row) }
                }
                // A log entry removes only a limited number of expired keys, so every key that is
                // due to expire affects which of the other due keys are removed.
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

    /// Stores rows in the scratch engine in the same way as a target would, which also builds their
    /// indexes.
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
        if rows.is_empty() { Ok(()) } else { (self.sink)(rows) }
    }
}

fn decode(origin: &str, page: Bytes) -> Result<Vec<Row>> {
    Row::decode_page(page).map_err(|error| Error::damaged(origin, error))
}

/// The keys that replaying a partition's log may read or change.
///
/// This is a Bloom filter with a single hash function. A false positive only makes a key slower to
/// restore.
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
            // These writes only affect keys that are locked or expiring, which are already known
            // from the snapshot.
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
