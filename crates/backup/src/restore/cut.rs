//! Keeps transactions whole where the logs are cut.
//!
//! The rule is that of the commit protocol (ADR-0035): **a transaction is restored if and only if
//! all its partitions have prepared it before the cut.** It does not depend on clocks.

use std::collections::BTreeSet;

use flin_data::keys::PartitionState;
use flin_data::transaction::{Phase, TransactionId};
use flin_storage::ids::PartitionId;

use crate::error::Result;
use crate::restore::log::{Log, Table};

/// Moves the cut back until no partition commits a transaction that another prepares after the cut,
/// as happens if clocks differ.
///
/// It never passes a snapshot: the floors were read after all snapshots, so a `Prepare` beyond them
/// is later than every snapshot, and so is all that is cut off because of it.
pub(crate) fn make_consistent(log: &mut Log<'_>) -> Result<()> {
    let mut late = BTreeSet::new();
    loop {
        let known = late.len();
        for (partition, last) in log.partitions() {
            log.steps(Table::Prepares, partition, last + 1..=u64::MAX, |_, id| {
                _ = late.insert(id)
            })?;
        }
        if late.len() == known {
            return Ok(());
        }
        for (partition, mut last) in log.partitions() {
            log.steps(Table::Commits, partition, 0..=last, |index, id| {
                if late.contains(&id) {
                    last = last.min(index - 1);
                }
            })?;
            log.cut[usize::from(partition.0)] = last;
        }
    }
}

/// The transactions that one partition has forgotten at the cut, and another commits after it.
/// `earlier` has those of the cut at which the log begins.
///
/// A transaction is forgotten only after all its partitions have committed it, so the log reaches
/// that commit.
pub(crate) fn forgotten(
    log: &Log<'_>,
    earlier: &BTreeSet<TransactionId>,
) -> Result<BTreeSet<TransactionId>> {
    let mut unfinished = BTreeSet::new();
    for (partition, last) in log.partitions() {
        log.steps(Table::Commits, partition, last + 1..=u64::MAX, |_, id| {
            _ = unfinished.insert(id)
        })?;
    }
    let mut forgotten = &unfinished & earlier;
    for (partition, last) in log.partitions() {
        if !unfinished.is_empty() {
            log.steps(Table::Forgets, partition, 0..=last, |_, id| {
                forgotten.extend(unfinished.take(&id))
            })?;
        }
    }
    Ok(forgotten)
}

/// Which of the transactions that are prepared in `states`, those of the partitions at the cut, are
/// committed.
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
