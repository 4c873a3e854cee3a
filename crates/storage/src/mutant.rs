//! Mutation testing: deliberate bugs that the simulation has to find.
//!
//! A simulation that finds no bugs proves nothing unless it is known to catch real ones. So
//! wherever a bug could lose data, the code calls [`is_active`] to decide whether to inject that
//! bug. Released builds never enable the `mutants` feature. Without it the call returns a
//! constant `false`, and the compiler removes the bug. With the feature, a test can activate one
//! bug for its thread, and `testing/sim/tests/mutants.rs` shows how many seeds it takes to find
//! each bug. Bugs that need a rare sequence of faults are covered by scripted scenarios in
//! `crates/groups/tests/it/rare_faults.rs` instead.

/// A deliberate bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Bug {
    /// The log reports a successful sync without syncing.
    SkipSync,
    /// A failed log sync is treated as a success.
    IgnoreSyncError,
    /// Acknowledgements and votes are sent before the log is synced.
    SendBeforeSync,
    /// The term, vote and commit index are not persisted.
    ForgetHardState,
    /// A replica loses its vote when it restarts.
    ForgetVote,
    /// Corrupted durable records are truncated as if they were a torn write at the end of the log.
    TruncateCorruption,
    /// The checksums of log records are not verified.
    TrustRecords,
    /// The log is truncated up to the applied index, even if the engine has not flushed it.
    TruncateUnflushed,
    /// An entry's effects and the applied index are written in separate batches.
    SplitApplyBatch,
    /// A batch is written with the previous applied index.
    LoseAppliedIndex,
    /// A write is acknowledged while row cache snapshots are still missing the end of its batch.
    PublishPartOfBatch,
    /// The row cache is flushed without the applied indexes.
    FlushWithoutAppliedIndex,
    /// The row cache flushes an old value of a key that has since been overwritten.
    FlushOldValue,
    /// The row cache keeps the clean elements in a deleted range after the deletion is flushed.
    CacheDeletedElements,
    /// The row cache's key filter is not told about the keys in an installed snapshot.
    FilterOmitsInstalledKeys,
    /// A leader serves reads without confirming that it is still the leader.
    ReadWithoutQuorum,
    /// A leader serves reads from its own state after its lease has expired.
    ServeExpiredLease,
    /// A leader accepts a replica's confirmation of a read, regardless of that replica's term.
    ConfirmInAnyTerm,
    /// A proposal treats whichever entry commits at its index as its own, regardless of the term.
    IgnoreTermOfProposals,
    /// A write with an unknown outcome is reported as failed.
    ReportUnknownAsFailed,
    /// A write is retried after its connection broke.
    RetryWrites,
    /// A new replica reuses the id of an earlier replica.
    ReuseReplicaIds,
    /// A node that joins under a former member's name is given that member's id.
    ReuseNodeIds,
    /// A removed replica leaves no tombstone.
    LeaveNoTombstone,
    /// Snapshot checksums are not verified.
    TrustSnapshots,
    /// A multi-key write loses its last key.
    SplitBatches,
    /// A compare-and-set succeeds regardless of the current value.
    IgnoreExpected,
    /// A node writes entries that older nodes in the cluster cannot read.
    IgnoreFeatureLevel,
    /// The cluster state is stored with a field that older nodes drop.
    StoreFieldEarly,
    /// A transaction prepares even though keys that it read have changed.
    SkipValidation,
    /// A prepared transaction does not lock the keys that it read but did not write.
    LockOnlyChangedKeys,
    /// Reads do not wait for prepared transactions.
    ReadThroughLocks,
    /// Writes do not wait for prepared transactions.
    WriteThroughLocks,
    /// A transaction can still prepare after an inquiry has reported it as not prepared.
    InquireWithoutFence,
    /// A transaction that prepared before a flush in one partition can prepare after the same flush
    /// in another partition.
    FlushWithoutFence,
    /// A partition drops a transaction's outcome before all other partitions have finished the
    /// transaction.
    ForgetOutcomeEarly,
    /// Reads return expired hash fields until those fields are removed.
    ReadExpiredFields,
    /// A read-only transaction replies even though it has seen uncommitted writes.
    ReplyBeforeCommit,
    /// A leader carries its uncommitted rows over into its next term.
    KeepUncommittedRows,
    /// An entry's rows are written to the engine before the entry is committed.
    PublishBeforeCommit,
    /// A transaction in the executor reads keys that a prepared transaction has locked.
    ExecuteThroughLocks,
    /// A transaction's messages and events are sent before the transaction is committed.
    NotifyBeforeCommit,
    /// The log keeps the writes of a transaction that the leader rolled back, so followers compute
    /// a different result.
    LogUndoneWrites,
    /// A delayed freeze takes effect after its handover has finished.
    FreezeAgain,
    /// A confirmation of an earlier handover is counted toward a later handover.
    ConfuseHandovers,
    /// A handover's target takes over partitions without confirmation from the other nodes.
    TakeOverUnconfirmed,
    /// A node confirms a freeze before its log has durably recorded that the freeze is committed.
    ConfirmBeforeSync,
    /// A handover's source resumes serving its partitions after a deadline, regardless of what the
    /// target decided.
    ThawOnDeadline,
    /// A replica serves reads from partitions that it has frozen.
    ReadFrozenPartitions,
    /// A snapshot is installed over partitions that belong to another replica on the same node.
    InstallOverOtherGroup,
    /// A replica is removed before the engine has made the replica's handovers durable.
    RemoveBeforeFlush,
    /// Partitions are deleted even though a replica on the node is about to take them over.
    DeleteAwaitedPartitions,
    /// A Raft group does not redo the handover steps that a recovery rolled back.
    ForgetLostSteps,
    /// After a takeover, a partition's applied index continues from the target's log index.
    AdoptIndexOfTarget,
    /// A follower serves a linearizable read before it has caught up with its leader.
    ReadAtAnyPosition,
    /// A read reuses the reply to a position or term query that was sent before the read began.
    ShareEarlierQuestion,
    /// A snapshot transfer continues after its term has ended, and its result is attributed to a
    /// later transfer.
    KeepOldTransfers,
    /// A replica does not record that it has discarded its data.
    ForgetDiscard,
    /// A pipeline is split by partition, so its requests for the same Raft group overtake each
    /// other.
    SplitPartsByPartition,
    /// A FIFO group continues with its second blocked message, if it has one, skipping the first.
    ActivateOutOfOrder,
    /// A queue adds a job again although it knows the request's token.
    IgnoreTokens,
    /// A queue grants one lease more than its limit allows.
    ExceedLeaseLimit,
    /// Setting a queue's schedule again repeats the latest tick.
    RepeatTick,
    /// A node confirms a repair based on the leaders' reports, no matter how stale they are.
    RepairOnOldReports,
    /// Every disk error is treated as corruption.
    TakeErrorsForCorruption,
    /// A copy of a node can replace the original while the original is still running.
    AdmitCopies,
    /// Two log positions with the same index and term are assumed to share the same history.
    IgnoreForks,
    /// The requests of a pipeline for different Raft groups run concurrently.
    RunGroupsConcurrently,
    /// A pipeline continues behind a request that has failed.
    ContinueBehindFailure,
    /// Concurrent reads in several Raft groups are answered without validation.
    SkipReadValidation,
    /// The validation of reads only checks that an absent key is still absent.
    IgnoreRemovalStamps,
    /// Settling a ticket does not shut out its writes.
    SettleStoresNothing,
    /// A receipt is stored in a later entry than its writes.
    LoseReceipts,
    /// A receipt lacks the replies to the reads before its writes, so these reads run again.
    OmitEarlierReads,
    /// A transaction's coordinator assigns keys to partitions by hash slot alone, ignoring key
    /// families.
    CoordinateWithoutFamilies,
}

#[cfg(feature = "mutants")]
mod active {
    use std::cell::Cell;

    use super::Bug;

    thread_local! {
        static ACTIVE: Cell<Option<Bug>> = const { Cell::new(None) };
    }

    /// Returns whether `bug` is active on this thread.
    pub fn is_active(bug: Bug) -> bool {
        ACTIVE.get() == Some(bug)
    }

    /// Activates a bug on this thread. `None` deactivates the current bug.
    pub fn activate(bug: Option<Bug>) {
        ACTIVE.set(bug);
    }
}

#[cfg(feature = "mutants")]
pub use active::{activate, is_active};

/// Returns whether `bug` is active, which is never the case in this build.
#[cfg(not(feature = "mutants"))]
#[inline(always)]
pub const fn is_active(_bug: Bug) -> bool {
    false
}
