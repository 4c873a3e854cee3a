//! Turns a finished optimistic transaction into the requests that commit it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use flin_storage::ids::PartitionId;

use super::{OptimisticTxn, Share};
use crate::limits::PREPARE_BYTES_MAX;
use crate::transaction::operation::{NEVER_REMOVED, Prepare};
use crate::transaction::paged_copy::{PagedCopy, PagedResult};
use crate::transaction::remote::Abort;

/// Everything that a coordinator needs to commit a transaction.
pub struct Commit {
    /// The `Prepare` for each participant.
    pub prepares: BTreeMap<PartitionId, Prepare>,
    /// The copy that must be staged before preparing.
    pub copy: Option<PagedCopy>,
    /// The large results that must be staged before preparing.
    pub results: Vec<PagedResult>,
    /// The partitions in which the transaction has read a queue, a stream or a topic. Until a
    /// partition has seen its first transaction, keys of these types may change without getting a
    /// new version.
    pub with_messages: Vec<PartitionId>,
}

impl Commit {
    /// Returns the keys that the transaction changes.
    pub fn changed_keys(&self) -> BTreeSet<Bytes> {
        let changes = self.prepares.values().flat_map(|prepare| &prepare.changes);
        changes.map(|change| change.key.clone()).collect()
    }

    /// Makes the keys stay locked until `Finish`, even if there is only one participant.
    pub fn keep_locks(&mut self) {
        for prepare in self.prepares.values_mut() {
            if let [only] = prepare.participants[..] {
                prepare.participants.push(only);
            }
        }
    }
}

impl OptimisticTxn {
    /// Ends the transaction and builds the requests that commit it.
    ///
    /// # Errors
    /// Returns [`Abort::TooLarge`] if a `Prepare` does not fit in a log entry.
    pub fn into_commit(mut self) -> Result<Commit, Abort> {
        self.shares.retain(|_, share| share.buffered.names().next().is_some());
        let has_messages = |share: &Share| {
            let mut records = share.buffered.names().flat_map(|key| &share.read_set.records[key]);
            records.any(|record| !record.kind.is_always_versioned())
        };
        let with_messages = self.shares.iter().filter(|(_, share)| has_messages(share));
        let with_messages = with_messages.map(|(partition, _)| *partition).collect();

        let copy = self.paged_copy;
        let mut results = Vec::new();
        let copied_to = copy.as_ref().map(|copy| self.partitioner.partition_of(&copy.to));
        let participants: Vec<PartitionId> = self.shares.keys().copied().collect();
        let prepare = |(partition, Share { read_set, buffered, watched, ids_given, growth })| {
            let mark = |key: &Bytes| {
                let mark = match (&read_set.records[key], read_set.omitted_marks.get(key)) {
                    (_, Some(mark)) => *mark,
                    (Some(record), None) => record.mark(),
                    (None, None) => watched.get(key).map_or(0, |mark| NEVER_REMOVED.max(*mark)),
                };
                (key.clone(), mark)
            };
            let mut prepare = Prepare {
                participants: participants.clone(),
                read_index: read_set.indexes.0,
                marks: buffered.names().map(mark).collect(),
                changes: buffered.into_changes(),
                growth,
                ids_given: u32::try_from(ids_given).unwrap_or(u32::MAX),
            };

            // Each partition has only one staging key per transaction, and a paged copy takes
            // precedence.
            let may_stage = copied_to != Some(partition);
            if let Some(page_elements) = self.page_elements.filter(|_| may_stage) {
                results.extend(PagedResult::take(&mut prepare.changes, page_elements));
            }

            let fits = prepare.size_bytes() <= PREPARE_BYTES_MAX;
            if fits { Ok((partition, prepare)) } else { Err(Abort::TooLarge) }
        };

        let prepares = self.shares.into_iter().map(prepare).collect::<Result<_, _>>()?;
        Ok(Commit { prepares, copy, results, with_messages })
    }
}
