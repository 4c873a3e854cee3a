//! Stores a backup's log in the scratch engine, sorted by partition.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::{Buf, Bytes};
use flin_data::command::Command;
use flin_data::operation::Write;
use flin_data::restore::RestoreWrite;
use flin_data::standby::{ArchivedEntry, UnreadableEntry};
use flin_data::transaction::{TransactionId, TransactionWrite};
use flin_storage::ids::{FeatureLevel, PartitionId, Timestamp};

use crate::error::{Error, Result};
use crate::format::manifest::Manifest;
use crate::format::payload::Checkpoint;
use crate::objects::{ChunkName, LogSpan, Objects};
use crate::restore::scratch::Scratch;

/// The log entries that follow the snapshots.
pub(crate) struct Log<'a> {
    scratch: &'a Scratch<'a>,
    /// For each partition, the index of the last entry that is restored.
    pub cut: Vec<u64>,
    /// An upper bound on the indexes from which ids and versions were derived.
    pub index_max: u64,
    /// Whether the log contains the start of a restore into the cluster.
    pub has_restore: bool,
    backup_level: FeatureLevel,
    /// The index of each partition's first entry at each level above the backup's.
    raised_at: BTreeMap<(FeatureLevel, PartitionId), u64>,
}

/// The tables in the scratch engine, which are keyed by partition and index. One table holds the
/// commands. The other three record which entries prepare, commit and forget transactions.
#[derive(Clone, Copy)]
pub(super) enum ScratchTable {
    Commands,
    Prepares,
    Commits,
    Forgets,
}

impl<'a> Log<'a> {
    /// Downloads `span`, and cuts each partition after its last entry that was proposed at or
    /// before `time_ms`. Calls `visit` for each checkpoint.
    pub fn download(
        scratch: &'a Scratch<'a>,
        (objects, backup): (&Objects<'_>, &Manifest),
        span: &LogSpan,
        time_ms: u64,
        visit: impl FnMut(&ChunkName, &Checkpoint),
    ) -> Result<Self> {
        // Every restore includes the entries up to the floors, which cover the snapshots.
        let mut cut = backup.floors.clone();
        let mut has_restore = false;
        let mut raised_at = BTreeMap::new();
        let mut index_offset_max =
            backup.snapshots.iter().map(|snapshot| snapshot.index_offset).fold(0, u64::max);

        let store = |partition: PartitionId, index: u64, encoded: Bytes| -> Result<()> {
            scratch.put(key(ScratchTable::Commands, partition, index).into(), encoded.clone())?;
            let ArchivedEntry { level, command, link, .. } = decode_entry(partition, encoded)?;
            if level > backup.feature_level {
                raised_at.entry((level, partition)).or_insert(index);
            }
            let Some(Command { stamp, writes }) = command else { return Ok(()) };

            if stamp.0 <= time_ms {
                let last = &mut cut[usize::from(partition.0)];
                *last = index.max(*last);
            }
            for write in &writes {
                if let Write::Restore { write: RestoreWrite::Begin { index_offset }, .. } = write {
                    index_offset_max = index_offset_max.max(*index_offset);
                    has_restore = true;
                }
            }

            // Linked sections are cut as if they were a transaction that prepares and commits in
            // each of them.
            let id = TransactionId { started: Timestamp(0), nonce: link };
            let linked = [(ScratchTable::Prepares, id), (ScratchTable::Commits, id)]
                .into_iter()
                .filter(|_| link != 0);
            for (table, id) in writes.iter().filter_map(transaction_step).chain(linked) {
                let id = [id.started.0, id.nonce].map(u64::to_be_bytes).concat();
                scratch.put([key(table, partition, index), id].concat().into(), Bytes::new())?;
            }
            Ok(())
        };

        let checkpoint = objects.read_log(span, store, visit)?;

        // A partition is not restored beyond the checkpoint, and keeps what precedes the span.
        let bounds = checkpoint.ceilings.iter().zip(&span.after);
        for (last, (ceiling, before_span)) in cut.iter_mut().zip(bounds) {
            *last = (*last).min(*ceiling).max(*before_span);
        }

        // Add one for the entry that finishes prepared transactions.
        let last_index = checkpoint.ends.iter().map(|end| end.index).fold(0, u64::max);
        Ok(Log {
            scratch,
            cut,
            index_max: index_offset_max + last_index + 1,
            has_restore,
            backup_level: backup.feature_level,
            raised_at,
        })
    }

    /// Returns the feature level that the data has at the cut. It is above the backup's level if an
    /// upgrade was finalized while the log was being archived.
    pub fn feature_level(&self) -> FeatureLevel {
        let mut highest = self.backup_level;
        for (&(level, partition), &index) in &self.raised_at {
            if index <= self.cut[usize::from(partition.0)] {
                highest = highest.max(level);
            }
        }
        highest
    }

    /// Returns each partition with the index of its last restored entry.
    pub fn partitions(&self) -> Vec<(PartitionId, u64)> {
        (0..).map(PartitionId).zip(self.cut.iter().copied()).collect()
    }

    /// Visits a partition's entries up to the cut, along with their sizes.
    pub fn entries(
        &self,
        partition: PartitionId,
        mut visit: impl FnMut(ArchivedEntry, usize) -> Result<()>,
    ) -> Result<()> {
        self.encoded_entries(partition, |encoded| {
            visit(decode_entry(partition, Bytes::copy_from_slice(encoded))?, encoded.len())
        })
    }

    /// Visits a partition's entries up to the cut, in the encoded form that the archive stores.
    pub fn encoded_entries(
        &self,
        partition: PartitionId,
        mut visit: impl FnMut(&[u8]) -> Result<()>,
    ) -> Result<()> {
        let [from, to] = [0, self.cut[usize::from(partition.0)] + 1]
            .map(|index| key(ScratchTable::Commands, partition, index));
        self.scratch.scan(&from, &to, |_, encoded| visit(encoded))
    }

    /// Visits the transaction steps of one kind, along with the indexes of their entries.
    pub(super) fn steps(
        &self,
        table: ScratchTable,
        partition: PartitionId,
        indexes: RangeInclusive<u64>,
        mut visit: impl FnMut(u64, TransactionId),
    ) -> Result<()> {
        let [from, to] = [*indexes.start(), indexes.end().saturating_add(1)]
            .map(|index| key(table, partition, index));
        self.scratch.scan(&from, &to, |key, _| {
            let mut numbers = &key[from.len() - size_of::<u64>()..];
            let index = numbers.get_u64();
            visit(
                index,
                TransactionId { started: Timestamp(numbers.get_u64()), nonce: numbers.get_u64() },
            );
            Ok(())
        })
    }
}

/// Decodes a log entry of `partition`.
pub(crate) fn decode_entry(partition: PartitionId, encoded: Bytes) -> Result<ArchivedEntry> {
    ArchivedEntry::decode(partition, encoded).map_err(|error| match error {
        UnreadableEntry::Malformed(error) => {
            Error::Refused(format!("the log needs a newer version of Flin: {error}"))
        }
        other => Error::damaged(format!("an entry of partition {partition}"), other),
    })
}

fn transaction_step(write: &Write) -> Option<(ScratchTable, TransactionId)> {
    let Write::Transaction { id, write } = write else { return None };
    match write {
        step if step.participants().is_some_and(|all| all.len() > 1) => {
            Some((ScratchTable::Prepares, *id))
        }
        TransactionWrite::Finish { commit: true } => Some((ScratchTable::Commits, *id)),
        TransactionWrite::Forget { .. } => Some((ScratchTable::Forgets, *id)),
        _ => None,
    }
}

/// Returns a table's key in the scratch engine. It cannot collide with partition keys, which never
/// begin with 0xFF.
fn key(table: ScratchTable, partition: PartitionId, index: u64) -> Vec<u8> {
    [&[0xFF, table as u8][..], &partition.0.to_be_bytes(), &index.to_be_bytes()].concat()
}
