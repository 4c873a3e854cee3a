//! The log of a backup in the scratch engine, sorted by partition.

use std::ops::RangeInclusive;

use bytes::{Buf, Bytes};
use flin_data::command::Command;
use flin_data::envelope::Envelope;
use flin_data::operation::Write;
use flin_data::restore::RestoreWrite;
use flin_data::transaction::{TransactionId, TransactionWrite};
use flin_storage::ids::{PartitionId, Timestamp};

use crate::error::{Error, Result};
use crate::format::manifest::Manifest;
use crate::objects::Objects;
use crate::restore::scratch::{ReplayEntry, Scratch};

/// The entries after the snapshots.
pub(super) struct Log<'a> {
    scratch: &'a Scratch<'a>,
    /// The last entry of each partition that is restored.
    pub cut: Vec<u64>,
    /// No id and no version was made of a greater index.
    pub index_max: u64,
}

/// What is stored by partition and index: commands, and the transactions that take each kind of step.
#[derive(Clone, Copy)]
pub(super) enum Table {
    Commands,
    Prepares,
    Commits,
    Forgets,
}

impl<'a> Log<'a> {
    /// Downloads the log, and cuts each partition after its last entry that was proposed by `time_ms`.
    pub fn download(
        scratch: &'a Scratch<'a>,
        objects: &Objects<'_>,
        backup: &Manifest,
        time_ms: u64,
    ) -> Result<Self> {
        let mut cut = backup.floors.clone();
        let mut offset =
            backup.snapshots.iter().map(|snapshot| snapshot.index_offset).fold(0, u64::max);
        let store = |partition: PartitionId, index: u64, encoded: Bytes| -> Result<()> {
            scratch.put(key(Table::Commands, partition, index).into(), encoded.clone())?;
            let ReplayEntry { command, link, .. } = decode_entry(partition, encoded)?;
            let Some(Command { stamp, writes }) = command else { return Ok(()) };
            if stamp.0 <= time_ms {
                let last = &mut cut[usize::from(partition.0)];
                *last = index.max(*last);
            }
            for write in &writes {
                if let Write::Restore { write: RestoreWrite::Begin { index_offset }, .. } = write {
                    offset = offset.max(*index_offset);
                }
            }
            // Linked sections are cut like a transaction that prepares and commits in each of them.
            let id = TransactionId { started: Timestamp(0), nonce: link };
            let linked =
                [(Table::Prepares, id), (Table::Commits, id)].into_iter().filter(|_| link != 0);
            for (table, id) in writes.iter().filter_map(step).chain(linked) {
                let id = [id.started.0, id.nonce].map(u64::to_be_bytes).concat();
                scratch.put([key(table, partition, index), id].concat().into(), Bytes::new())?;
            }
            Ok(())
        };
        let checkpoint = objects.read_log(backup, time_ms, store, |_| {})?;

        let cut = cut.into_iter().zip(checkpoint.ceilings).map(|(last, ceiling)| last.min(ceiling));
        let end = checkpoint.ends.iter().map(|end| end.index).fold(0, u64::max);
        // One more for the entry that finishes prepared transactions.
        Ok(Log { scratch, cut: cut.collect(), index_max: offset + end + 1 })
    }

    /// Each partition with its last restored entry.
    pub fn partitions(&self) -> Vec<(PartitionId, u64)> {
        (0..).map(PartitionId).zip(self.cut.iter().copied()).collect()
    }

    /// Visits the entries of a partition up to the cut, with their sizes.
    pub fn entries(
        &self,
        partition: PartitionId,
        mut visit: impl FnMut(ReplayEntry, usize) -> Result<()>,
    ) -> Result<()> {
        let [from, to] = [0, self.cut[usize::from(partition.0)] + 1]
            .map(|index| key(Table::Commands, partition, index));
        self.scratch.scan(&from, &to, |_, encoded| {
            visit(decode_entry(partition, Bytes::copy_from_slice(encoded))?, encoded.len())
        })
    }

    /// Visits the steps of one kind, with the indexes of their entries.
    pub fn steps(
        &self,
        table: Table,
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

/// Decodes an entry of the log of `partition`. Entries below level 3 have no link and no digest.
pub(crate) fn decode_entry(partition: PartitionId, encoded: Bytes) -> Result<ReplayEntry> {
    let newer = |error| Error::Refused(format!("the log needs a newer version of Flin: {error}"));
    let level = Envelope::level_of(&encoded);
    if !Envelope::is_envelope(&encoded) {
        let command =
            if encoded.is_empty() { None } else { Some(Command::decode(encoded).map_err(newer)?) };
        return Ok(ReplayEntry { level, command, link: 0, digest: None });
    }

    let Envelope { stamp, sections, .. } = Envelope::decode(encoded).map_err(newer)?;
    match &sections[..] {
        [own] if own.partition == partition => {
            let writes = own.writes().map_err(newer)?;
            // Only a section with a `Prepare` has to give its digest. A difference in another one
            // does not stop a restore, as it does not stop a follower.
            let digest = writes.iter().any(is_prepare).then_some(own.digest);
            let command = Some(Command { stamp, writes });
            Ok(ReplayEntry { level, command, link: own.link, digest })
        }
        _ => Err(Error::damaged(
            format!("an entry of partition {partition}"),
            "it has the section of another one",
        )),
    }
}

fn is_prepare(write: &Write) -> bool {
    matches!(write, Write::Transaction { write: TransactionWrite::Prepare(_), .. })
}

fn step(write: &Write) -> Option<(Table, TransactionId)> {
    let Write::Transaction { id, write } = write else { return None };
    match write {
        step if step.participants().is_some_and(|all| all.len() > 1) => {
            Some((Table::Prepares, *id))
        }
        TransactionWrite::Finish { commit: true } => Some((Table::Commits, *id)),
        TransactionWrite::Forget { .. } => Some((Table::Forgets, *id)),
        _ => None,
    }
}

/// No key of a partition begins with 0xFF.
fn key(table: Table, partition: PartitionId, index: u64) -> Vec<u8> {
    [&[0xFF, table as u8][..], &partition.0.to_be_bytes(), &index.to_be_bytes()].concat()
}
