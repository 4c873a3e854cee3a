//! Replays log records into the index. Every operation is validated the same way as when it was
//! written.

use flin_storage::ids::{GroupId, LogIndex};

use super::format::FRAME_BYTES;
use super::index::Index;
use super::locations::EntryLocation;
use super::metadata::{self, Change};
use super::payload::{EntryHeader, Operation};

/// The state for replaying one record.
pub(super) struct Replay<'a, F> {
    pub index: &'a mut Index<F>,
    /// The sequence number of the record's segment.
    pub segment: u64,
    /// The record's offset in its segment.
    pub offset: usize,
}

impl<F> Replay<'_, F> {
    /// Replays a segment's first record, which must contain a checkpoint and nothing else. The
    /// oldest segment's checkpoint initializes the index. Every later checkpoint must match the
    /// state replayed so far.
    pub fn checkpoint(
        &mut self,
        mut operations: Vec<Operation>,
        is_oldest: bool,
    ) -> Result<(), String> {
        if operations.pop() != Some(Operation::CheckpointEnd) {
            return Err("the segment's first record is not a checkpoint".to_owned());
        }

        let count = operations.len();
        for operation in operations {
            let Operation::Checkpoint { group, metadata } = operation else {
                return Err("the segment's first record has more than a checkpoint".to_owned());
            };
            if is_oldest {
                self.index.restore(group, metadata)?;
                continue;
            }
            let replayed = self.index.metadata(group);
            if replayed != Some(metadata) {
                return Err(format!(
                    "the checkpoint has {metadata:?} for group {group}, but replaying the older \
                     segments gives {replayed:?}"
                ));
            }
        }

        let replayed = self.index.groups.len();
        if count != replayed {
            return Err(format!(
                "the checkpoint has {count} groups, but the older segments have {replayed}"
            ));
        }
        Ok(())
    }

    /// Replays an operation from any record other than the checkpoint.
    pub fn operation(&mut self, operation: Operation) -> Result<(), String> {
        match operation {
            Operation::Change { group, change } => self.change(group, change),
            Operation::Append { group, first, entries } => {
                let (Some(head), Some(tail)) = (entries.first(), entries.last()) else {
                    return Err(format!("an empty append to group {group}"));
                };
                let last = LogIndex(first.0.saturating_add(entries.len() as u64 - 1));
                let first_term = head.term;
                let last_term = tail.term;
                self.change(group, Change::Append { first, first_term, last, last_term })?;

                for entry in &entries {
                    self.index.push(group, self.location(entry), None);
                }
                Ok(())
            }
            Operation::Moved { group, first, entries } => {
                for (entry, index) in entries.iter().zip((first.0..=u64::MAX).map(LogIndex)) {
                    if !self.index.relocate(group, index, self.location(entry)) {
                        return Err(format!(
                            "entry {index} of group {group} was moved, but is not in the log"
                        ));
                    }
                }
                Ok(())
            }
            Operation::Checkpoint { .. } | Operation::CheckpointEnd => {
                Err("a checkpoint that is not the first record of its segment".to_owned())
            }
        }
    }

    fn change(&mut self, group: GroupId, change: Change) -> Result<(), String> {
        let term_of = |index| self.index.groups.get(&group)?.term(index);
        let metadata = metadata::apply(group, self.index.metadata(group), change, term_of)?;
        self.index.update(group, change, metadata);
        Ok(())
    }

    fn location(&self, &EntryHeader { term, offset, length }: &EntryHeader) -> EntryLocation {
        let offset = (self.offset + FRAME_BYTES) as u32 + offset;
        EntryLocation { term, segment: self.segment, offset, length }
    }
}
