//! Keeps transactions atomic at the point where the logs are cut.
//!
//! The rule is the same as in the commit protocol (docs/internals/transactions.md): **a transaction
//! is restored if and only if all its partitions have prepared it before the cut.** The rule does
//! not depend on clocks.

use std::collections::BTreeSet;

use flin_data::keys::PartitionState;
use flin_data::transaction::{Phase, TransactionId};
use flin_storage::ids::PartitionId;

use crate::error::Result;
use crate::restore::log::{Log, ScratchTable};

/// Moves the cut back until no partition commits a transaction that another partition prepares
/// after the cut. This situation can arise when clocks differ.
///
/// The cut never moves back past a snapshot. The manifest's `floors` were read after all snapshots
/// were taken. A `Prepare` beyond those indexes is therefore later than every snapshot, and so is
/// everything that is cut off because of it.
pub(crate) fn make_consistent(log: &mut Log<'_>) -> Result<()> {
    let mut late = BTreeSet::new();
    loop {
        let known = late.len();
        for (partition, last) in log.partitions() {
            log.steps(ScratchTable::Prepares, partition, last + 1..=u64::MAX, |_, id| {
                _ = late.insert(id)
            })?;
        }
        if late.len() == known {
            return Ok(());
        }

        // Cut each partition before its first commit of a late transaction. This can cut off more
        // prepares, so repeat until nothing changes.
        for (partition, mut last) in log.partitions() {
            log.steps(ScratchTable::Commits, partition, 0..=last, |index, id| {
                if late.contains(&id) {
                    last = last.min(index - 1);
                }
            })?;
            log.cut[usize::from(partition.0)] = last;
        }
    }
}

/// Returns the transactions that one partition has already forgotten at the cut, but that another
/// partition commits after the cut. A standby applies one log after another, and passes this
/// function's result for the previous log as `earlier`.
///
/// A transaction is only forgotten after all its partitions have committed it, so the log is
/// guaranteed to include that commit.
pub(crate) fn forgotten(
    log: &Log<'_>,
    earlier: &BTreeSet<TransactionId>,
) -> Result<BTreeSet<TransactionId>> {
    let mut unfinished = BTreeSet::new();
    for (partition, last) in log.partitions() {
        log.steps(ScratchTable::Commits, partition, last + 1..=u64::MAX, |_, id| {
            _ = unfinished.insert(id)
        })?;
    }

    let mut forgotten = &unfinished & earlier;
    for (partition, last) in log.partitions() {
        if !unfinished.is_empty() {
            log.steps(ScratchTable::Forgets, partition, 0..=last, |_, id| {
                forgotten.extend(unfinished.take(&id))
            })?;
        }
    }
    Ok(forgotten)
}

/// Returns which of the prepared transactions in `states` count as committed. `states` contains the
/// state of each partition at the cut.
pub(crate) fn committed(
    states: &[PartitionState],
    forgotten: &BTreeSet<TransactionId>,
) -> BTreeSet<TransactionId> {
    let mut committed = BTreeSet::new();
    let entries = states.iter().flat_map(|state| &state.transactions.entries);
    for (id, entry) in entries.filter(|(_, entry)| entry.phase == Phase::Prepared) {
        let has_prepared = |partition: &PartitionId| {
            let entry = states
                .get(usize::from(partition.0))
                .and_then(|state| state.transactions.entries.get(id));
            entry.is_some_and(|entry| entry.phase != Phase::Running)
        };
        if forgotten.contains(id) || entry.participants.iter().all(has_prepared) {
            committed.insert(*id);
        }
    }
    committed
}
