//! The trait of the log that all groups of a node share.
//!
//! `flin-engine` implements [`Log`] over segment files; the disk underneath is a parameter, so that
//! a simulation can lose what was not synced.

use bytes::Bytes;

use crate::ids::{GroupId, LogIndex, ReplicaId, Term};

/// A new group's log begins as if this index (and [`INITIAL_TERM`]) had been compacted away, so
/// that a replica added later, which starts at zero, can only begin from a snapshot.
pub const INITIAL_INDEX: LogIndex = LogIndex(5);

/// The term of [`INITIAL_INDEX`].
pub const INITIAL_TERM: Term = Term(5);

/// The kind of a log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKind {
    /// A command of the state machine; empty data is the entry that a new leader begins its term
    /// with.
    Command,
    /// A change of the group's configuration, in the replica crate's own envelope.
    Configuration,
}

/// An entry of a group's replicated log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its position.
    pub index: LogIndex,
    /// The term of the leader that proposed it.
    pub term: Term,
    /// How to read `data`.
    pub kind: EntryKind,
    /// The command, opaque here.
    pub data: Bytes,
}

/// The persistent state of a raft replica besides its entries. `commit` is a hint: after a restart,
/// `max(commit, applied)` counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    /// The latest term seen.
    pub term: Term,
    /// The replica that this one voted for in `term`; zero: none.
    pub vote: ReplicaId,
    /// The highest index known committed.
    pub commit: LogIndex,
}

/// What the log stores about each group besides entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupRecord {
    /// This node hosts the group as this replica.
    Hosted(ReplicaId),
    /// This replica was removed. It never votes again, and its id is never hosted again.
    Removed(ReplicaId),
}

/// One change of the log. A batch of them is one record: after a crash all or none is there.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants explain their fields")]
pub enum LogEdit {
    /// Begins to host `group` as `replica`; its log is empty after `index`, which has `term`.
    Create { group: GroupId, replica: ReplicaId, index: LogIndex, term: Term },
    /// Appends `entries`: at least one, contiguous and ascending. Entries of the log from the first
    /// one's index on are replaced.
    Append { group: GroupId, entries: Vec<Entry> },
    /// Replaces the hard state.
    HardState { group: GroupId, state: HardState },
    /// Removes the entries up to and including `index`, which is in the log. The engine must have
    /// persisted their effects.
    Compact { group: GroupId, index: LogIndex },
    /// Removes every entry: the log is empty after `index`, which has `term`, as after a snapshot.
    /// The hard state stays.
    Reset { group: GroupId, index: LogIndex, term: Term },
    /// Ends the hosting of `group` by `replica` and leaves a tombstone.
    Remove { group: GroupId, replica: ReplicaId },
}

/// The result of everything that touches the log.
pub type Result<T, E = LogError> = std::result::Result<T, E>;

/// Why the log could not do what was asked.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the variants explain their fields")]
pub enum LogError {
    /// The entry at `index` was compacted, and `first` is the first one still there; the reader
    /// needs a snapshot.
    #[error("index {index} of group {group} is compacted, the log begins at {first}")]
    Compacted { group: GroupId, index: LogIndex, first: LogIndex },
    /// The entry at `index` is beyond the `last` one.
    #[error("index {index} of group {group} is beyond the end of the log, {last}")]
    Unavailable { group: GroupId, index: LogIndex, last: LogIndex },
    /// An edit that contradicts the log, a bug of the caller; nothing was written.
    #[error("refused log edit: {0}")]
    Refused(String),
    /// Bytes that were durable cannot be read back; `place` has the file and offset. The node must
    /// not vote or serve with them.
    #[error("corrupt log at {place}: {what}")]
    Corrupt { place: String, what: String },
    /// The disk failed in the attempt to `act`. After a failed write or sync nothing more is
    /// accepted: restart the node.
    #[error("{act}")]
    Disk { act: String, source: std::io::Error },
}

/// What a compaction drops of a log that has reached `limit_bytes`: the oldest quarter.
pub fn compacted_bytes(limit_bytes: u64) -> u64 {
    limit_bytes / 4
}

/// The shared log of a node. One thread writes, any thread reads.
pub trait Log: Send + Sync + 'static {
    /// Writes `edits` as one record, applied in order. Readers see them at once; they are durable
    /// after the next [`Log::sync`].
    fn write(&self, edits: &[LogEdit]) -> Result<()>;

    /// Returns once everything written is on stable storage: one fdatasync, however many groups
    /// wrote.
    fn sync(&self) -> Result<()>;

    /// Every group that was ever created here, with its last record.
    fn groups(&self) -> Vec<(GroupId, GroupRecord)>;

    /// The hard state of a hosted group.
    fn hard_state(&self, group: GroupId) -> HardState;

    /// The first index that [`Log::entries`] can return; one past the compacted or reset index.
    fn first_index(&self, group: GroupId) -> LogIndex;

    /// The last index there; `first_index - 1` for an empty log.
    fn last_index(&self, group: GroupId) -> LogIndex;

    /// The term of `index`, which is from `first_index - 1` to `last_index`.
    fn term(&self, group: GroupId, index: LogIndex) -> Result<Term>;

    /// The entries `from <= index < to`, cut short once they exceed `bytes_max`, but at least one.
    fn entries(
        &self,
        group: GroupId,
        from: LogIndex,
        to: LogIndex,
        bytes_max: u64,
    ) -> Result<Vec<Entry>>;

    /// As [`Log::entries`], but ends before the first entry for which it would wait for the disk,
    /// so there may be none. That entry and the next ones are read in the background, for a later
    /// call.
    fn prefetched_entries(
        &self,
        group: GroupId,
        from: LogIndex,
        to: LogIndex,
        bytes_max: u64,
    ) -> Result<Vec<Entry>>;

    /// Bytes of segment files on disk.
    fn size_bytes(&self) -> u64;

    /// Deletes segments without live records, after the few live records of the oldest ones are
    /// copied to the newest one, until the log is within its size limit or nothing more can be
    /// deleted. Call it after [`LogEdit::Compact`]. Durable on return.
    fn reclaim(&self) -> Result<()>;

    /// As [`Log::reclaim`], with another size limit.
    fn reclaim_within(&self, bytes_max: u64) -> Result<()>;

    /// What has to be compacted so that only the newest segments of at most `kept_bytes` are
    /// needed: the last entry of each group that is in an older one.
    fn older_than(&self, kept_bytes: u64) -> Vec<(GroupId, LogIndex)>;
}
