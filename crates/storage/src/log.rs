//! Defines the trait for the log that all of a node's Raft groups share.
//!
//! `flin-engine` implements [`Log`] on top of segment files. The underlying disk is a parameter, so
//! that a simulation can discard unsynced writes.

use bytes::Bytes;

use crate::ids::{GroupId, LogIndex, ReplicaId, Term};

/// The index that a new group's log starts after, as if the entries up to this index (in
/// [`INITIAL_TERM`]) had been compacted. A replica that is added later starts at zero, so this
/// forces it to start from a snapshot.
pub const INITIAL_INDEX: LogIndex = LogIndex(5);

/// The term of [`INITIAL_INDEX`].
pub const INITIAL_TERM: Term = Term(5);

/// The kind of a log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKind {
    /// A state machine command. A command with empty data is the entry that a new leader appends at
    /// the start of its term.
    Command,
    /// A change to the group's configuration, wrapped in the replica crate's own envelope.
    Configuration,
}

/// An entry in a group's replicated log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The entry's position in the log.
    pub index: LogIndex,
    /// The term of the leader that proposed the entry.
    pub term: Term,
    /// The kind of entry, which determines how to interpret `data`.
    pub kind: EntryKind,
    /// The encoded command, which is opaque to the log.
    pub data: Bytes,
}

/// A Raft replica's persistent state, apart from its entries. `commit` is only a hint: after a
/// restart, the commit index is `max(commit, applied)`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    /// The latest term that the replica has seen.
    pub term: Term,
    /// The replica that this replica voted for in `term`, or zero if it has not voted.
    pub vote: ReplicaId,
    /// The highest index that is known to be committed.
    pub commit: LogIndex,
}

/// The metadata that the log stores for each group in addition to its entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupRecord {
    /// This node hosts the given replica of the group.
    Hosted(ReplicaId),
    /// The given replica was removed. It never votes again, and its id is never hosted again.
    Removed(ReplicaId),
}

/// A single change to the log. A batch of edits is written as one record, so either all or none of
/// them survive a crash.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants explain their fields")]
pub enum LogEdit {
    /// Starts hosting `group` as `replica`. The group's log is empty, and starts after `index` in
    /// `term`.
    Create { group: GroupId, replica: ReplicaId, index: LogIndex, term: Term },
    /// Appends `entries`, which must be non-empty, contiguous and in ascending order. Any existing
    /// entries at or after the first new entry's index are replaced.
    Append { group: GroupId, entries: Vec<Entry> },
    /// Replaces the hard state.
    HardState { group: GroupId, state: HardState },
    /// Removes the entries up to and including `index`, which must be in the log. The engine must
    /// already have persisted their effects.
    Compact { group: GroupId, index: LogIndex },
    /// Removes all entries, so that the log starts after `index` in `term`, as it would after a
    /// snapshot. The hard state is kept.
    Reset { group: GroupId, index: LogIndex, term: Term },
    /// Stops hosting `replica` of `group`, and leaves a tombstone.
    Remove { group: GroupId, replica: ReplicaId },
}

/// The result of a log operation.
pub type Result<T, E = LogError> = std::result::Result<T, E>;

/// The reason why a log operation failed.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the variants explain their fields")]
pub enum LogError {
    /// The entry at `index` was compacted, and `first` is the first remaining entry. The reader
    /// needs a snapshot.
    #[error("index {index} of group {group} is compacted, the log begins at {first}")]
    Compacted { group: GroupId, index: LogIndex, first: LogIndex },
    /// The `index` is past the `last` entry in the log.
    #[error("index {index} of group {group} is beyond the end of the log, {last}")]
    Unavailable { group: GroupId, index: LogIndex, last: LogIndex },
    /// An edit is inconsistent with the log, which indicates a bug in the caller. Nothing was
    /// written.
    #[error("refused log edit: {0}")]
    Refused(String),
    /// Durable data cannot be read back. `place` contains the file and offset. The node must not
    /// vote or serve requests with this log.
    #[error("corrupt log at {place}: {what}")]
    Corrupt { place: String, what: String },
    /// The disk failed during the action in `act`. After a failed write or sync, the log rejects
    /// all further writes, and the node must be restarted.
    #[error("{act}")]
    Disk { act: String, source: std::io::Error },
}

/// Returns how many bytes to compact from a log that has reached `limit_bytes`. Compaction drops
/// the oldest 25%.
pub fn bytes_to_compact(limit_bytes: u64) -> u64 {
    limit_bytes / 4
}

/// A node's shared log. One thread writes to it, and any thread may read from it.
pub trait Log: Send + Sync + 'static {
    /// Writes `edits` as one record and applies them in order. They are visible to readers
    /// immediately, and become durable after the next [`Log::sync`].
    fn write(&self, edits: &[LogEdit]) -> Result<()>;

    /// Blocks until everything that was written is on stable storage. This takes a single
    /// fdatasync, regardless of how many groups have written.
    fn sync(&self) -> Result<()>;

    /// Returns every group that was ever created in this log, with its latest record.
    fn groups(&self) -> Vec<(GroupId, GroupRecord)>;

    /// Returns the hard state of a hosted group.
    fn hard_state(&self, group: GroupId) -> HardState;

    /// Returns the first index that [`Log::entries`] can return, which is one past the compacted or
    /// reset index.
    fn first_index(&self, group: GroupId) -> LogIndex;

    /// Returns the last index in a group's log, or `first_index - 1` if the log is empty.
    fn last_index(&self, group: GroupId) -> LogIndex;

    /// Returns the term of `index`, which must be between `first_index - 1` and `last_index`.
    fn term(&self, group: GroupId, index: LogIndex) -> Result<Term>;

    /// Returns the entries with `from <= index < to`. The result is cut short once it exceeds
    /// `bytes_max`, but always has at least one entry.
    fn entries(
        &self,
        group: GroupId,
        from: LogIndex,
        to: LogIndex,
        bytes_max: u64,
    ) -> Result<Vec<Entry>>;

    /// Works like [`Log::entries`], but stops before the first entry that would require waiting for
    /// the disk, so the result may be empty. That entry and the following ones are read in the
    /// background for a later call.
    fn prefetched_entries(
        &self,
        group: GroupId,
        from: LogIndex,
        to: LogIndex,
        bytes_max: u64,
    ) -> Result<Vec<Entry>>;

    /// Returns the total size of the segment files on disk.
    fn size_bytes(&self) -> u64;

    /// Deletes segments that have no live records, after copying the few live records in the oldest
    /// segments to the newest segment. Continues until the log is within its size limit or nothing
    /// more can be deleted. Call this after [`LogEdit::Compact`]. The changes are durable when it
    /// returns.
    fn reclaim(&self) -> Result<()>;

    /// Works like [`Log::reclaim`], but with `bytes_max` as the size limit.
    fn reclaim_within(&self, bytes_max: u64) -> Result<()>;

    /// Returns how far each group's log must be compacted so that only the newest segments,
    /// totaling at most `kept_bytes`, are still needed. For each group, this is the index of its
    /// last entry in an older segment.
    fn older_than(&self, kept_bytes: u64) -> Vec<(GroupId, LogIndex)>;
}
