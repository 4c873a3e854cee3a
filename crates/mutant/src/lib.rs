//! Mutation testing: deliberate bugs that the simulation has to find.
//!
//! A simulation that finds nothing proves nothing, unless it is known to find real bugs. So at the
//! places where a bug would lose data, the code asks [`is_active`] whether to have one. Without the
//! feature `deliberate`, which no released build has, that is a constant `false`, and the compiler
//! removes the bug. With the feature a test activates one bug for its thread, and
//! `testing/sim/tests/mutants.rs` shows for each of them how many seeds it takes to find it. Bugs
//! that need a rare order of faults have scripted scenarios in
//! `crates/groups/tests/it/rare_faults.rs` instead.

#![forbid(unsafe_code)]

/// A deliberate bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Bug {
    /// The log reports a sync that it did not do.
    SkipSync,
    /// A failed sync of the log is taken for a successful one.
    IgnoreSyncError,
    /// Acknowledgements and votes are sent before the log is synced.
    SendBeforeSync,
    /// Term, vote and commit index are not written.
    ForgetHardState,
    /// A replica loses its vote when it restarts.
    ForgetVote,
    /// Damage to durable records is truncated like a torn end of the log.
    TruncateCorruption,
    /// Checksums of records of the log are not verified.
    TrustRecords,
    /// The log is truncated up to the applied index, even if the engine has not flushed it.
    TruncateUnflushed,
    /// The effects of an entry and the applied index are written in two batches.
    SplitApplyBatch,
    /// A batch is written with the applied index from before it.
    LoseAppliedIndex,
    /// A write is acknowledged while snapshots of the table lack the end of its batch.
    PublishPartOfBatch,
    /// The table is drained without the applied indexes.
    DrainWithoutAppliedIndex,
    /// The table is drained with an overwritten value of a key.
    DrainOldValue,
    /// A leader serves reads without confirming that it still leads.
    ReadWithoutQuorum,
    /// A leader serves reads from its own state after its lease has expired.
    ServeExpiredLease,
    /// A proposal takes any entry that commits at its index for its own, whatever its term.
    IgnoreTermOfProposals,
    /// A write of unknown outcome is reported as not done.
    ReportUnknownAsFailed,
    /// A write is retried after its connection broke.
    RetryWrites,
    /// A new replica gets the id of an earlier one.
    ReuseReplicaIds,
    /// A node that joins with the name of a former member gets its id.
    ReuseNodeIds,
    /// A removed replica leaves no tombstone.
    LeaveNoTombstone,
    /// Checksums of snapshots are not verified.
    TrustSnapshots,
    /// A write of several keys loses the last one.
    SplitBatches,
    /// A compare-and-set succeeds whatever the value is.
    IgnoreExpected,
    /// Entries are written that the older nodes of a cluster cannot read.
    IgnoreFeatureLevel,
    /// The cluster state is stored with a field that the older nodes drop.
    StoreFieldEarly,
    /// A transaction prepares although keys that it read have changed.
    SkipValidation,
    /// A prepared transaction does not lock the keys that it only read.
    LockOnlyChangedKeys,
    /// Reads do not wait for prepared transactions.
    ReadThroughLocks,
    /// Writes do not wait for prepared transactions.
    WriteThroughLocks,
    /// A transaction can still prepare after somebody was told that it had not.
    InquireWithoutFence,
    /// A transaction that has prepared before a flush in one partition can prepare after it in
    /// another.
    FlushWithoutFence,
    /// A partition drops the outcome of a transaction before all others have finished it.
    ForgetOutcomeEarly,
    /// Reads return expired fields of a hash until they are removed.
    ReadExpiredFields,
    /// A transaction that only reads replies although it has seen uncommitted writes.
    ReplyBeforeCommit,
    /// A leader keeps its uncommitted rows for its next term.
    KeepUncommittedRows,
    /// The rows of an entry are in the engine before it is committed.
    PublishBeforeCommit,
    /// A transaction in the executor reads keys that a prepared transaction has locked.
    ExecuteThroughLocks,
    /// The messages and events of a transaction leave before it is committed.
    NotifyBeforeCommit,
    /// The log keeps the writes of a transaction that the leader has undone, so followers compute
    /// another result.
    LogUndoneWrites,
    /// A transaction in one entry is not counted in its partitions, so a read of several of them
    /// sees half of it.
    HideLinkedSections,
    /// A late freeze of a hand-over that is over takes effect.
    FreezeAgain,
    /// The confirmation of an earlier hand-over counts for a later one.
    ConfuseHandovers,
    /// A target takes partitions over without the confirmations of the other nodes.
    TakeOverUnconfirmed,
    /// A node confirms a freeze before its log knows durably that the freeze is committed.
    ConfirmBeforeSync,
    /// A source serves its partitions again after a deadline, whatever the target has decided.
    ThawOnDeadline,
    /// A replica answers reads of partitions that it has frozen.
    ReadFrozenPartitions,
    /// A snapshot is installed over partitions that another replica of the node has.
    InstallOverOtherGroup,
    /// A replica is removed before the engine has made its hand-overs durable.
    RemoveBeforeFlush,
    /// Partitions are deleted although a replica of the node is about to take them over.
    DeleteAwaitedPartitions,
    /// A group does not repeat the steps of a hand-over that a recovery has taken back.
    ForgetLostSteps,
    /// A partition that is taken over counts on from the index of the target's log.
    AdoptIndexOfTarget,
    /// A follower answers a linearizable read although it is not as far as its leader.
    ReadAtAnyPosition,
    /// A read on a follower uses the answer to a question that was asked before the read began.
    ShareEarlierQuestion,
    /// The transfer of a snapshot goes on after its term, and its report counts for a later one.
    KeepOldTransfers,
    /// A replica does not record that it has discarded its data.
    ForgetDiscard,
    /// A pipeline is divided by partition, so its requests for one group overtake each other.
    SplitPartsByPartition,
    /// A FIFO group goes on with its second blocked message, if it has one.
    ActivateOutOfOrder,
    /// A node confirms a repair by the reports of leaders, however old they are.
    RepairOnOldReports,
    /// Every error of a disk counts as corruption.
    TakeErrorsForCorruption,
    /// A copy of a node may take the place of its running original.
    AdmitCopies,
    /// Two log positions with the same index and term count as the same history.
    IgnoreForks,
    /// A script runs concurrently with the requests of its pipeline for other Raft groups.
    SkipScriptBarrier,
    /// The coordinator of a transaction assigns keys to partitions by their slots alone.
    CoordinateWithoutFamilies,
}

#[cfg(feature = "deliberate")]
mod active {
    use std::cell::Cell;

    use super::Bug;

    thread_local! {
        static ACTIVE: Cell<Option<Bug>> = const { Cell::new(None) };
    }

    /// Whether `bug` is active in this thread.
    pub fn is_active(bug: Bug) -> bool {
        ACTIVE.get() == Some(bug)
    }

    /// Activates a bug for this thread, or none.
    pub fn activate(bug: Option<Bug>) {
        ACTIVE.set(bug);
    }
}

#[cfg(feature = "deliberate")]
pub use active::{activate, is_active};

/// Whether `bug` is active, which it never is in this build.
#[cfg(not(feature = "deliberate"))]
#[inline(always)]
pub const fn is_active(_bug: Bug) -> bool {
    false
}
