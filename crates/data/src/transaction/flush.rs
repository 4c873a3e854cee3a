//! Implements `FLUSHALL` and `FLUSHDB` as a transaction across all partitions
//! (docs/internals/transactions.md).
//!
//! A flush reads nothing, so it has nothing to validate and never conflicts. When it prepares, it
//! is ordered after the transactions that are already prepared, and it locks all keys in its
//! databases. It may need to remove more keys than a single entry should, so `Finish` is repeated
//! until the flush is complete.
//!
//! The invariant is that **any other transaction is ordered either before the flush in all of its
//! partitions, or after the flush in all of them.** A transaction that prepared before the flush in
//! some partition must have read all of its partitions before the flush committed. The last step of
//! the flush therefore raises the fence, which stops that transaction from preparing in any
//! partition where it has not prepared yet.

use std::cmp::Ordering;

use flin_storage::mutant::{Bug, is_active};

use crate::apply::context::ApplyContext;
use crate::apply::receipts::flush_around_receipts;
use crate::database::Database;
use crate::restore;
use crate::transaction::operation::{PrepareFlush, Status};
use crate::transaction::table::{Flush, Participation, Phase, TransactionId};
use flin_storage::engine::Result;

/// The maximum number of keys that one `Finish` removes individually.
const STEP_KEYS: usize = 1_000;

/// The same number for the first `Finish`, from feature level 6. All partitions take that step
/// together, and the writes to other databases wait for all of them.
const FIRST_STEP_KEYS: usize = 64;

pub(super) fn prepare(
    context: &mut ApplyContext<'_>,
    id: TransactionId,
    PrepareFlush { participants, read_index, database }: PrepareFlush,
) -> Status {
    if context.state.role.refusal().is_some() {
        return Status::Aborted;
    }
    // Only a flush of all databases abandons a restore.
    if context.state.restore.is_running && database.is_some() {
        return Status::Restoring;
    }
    let table = &mut context.state.transactions;
    if read_index < table.fence {
        return Status::Aborted;
    }
    let prepared = Participation::new(Phase::Prepared, participants, context.buffer.log_index());
    table.entries.insert(id, Participation { flush: Some(Flush::new(database)), ..prepared });
    Status::Prepared
}

/// Performs the next step of a committed flush, whose transaction table entry is `entry`. Returns
/// [`Status::Committed`] after the last step.
pub(super) fn step(
    context: &mut ApplyContext<'_>,
    id: TransactionId,
    entry: Participation,
    mut flush: Flush,
) -> Result<Status> {
    let table = &mut context.state.transactions;
    let is_ahead = |other: &Participation| {
        other.phase == Phase::Prepared && other.flush.is_none() && other.since <= entry.since
    };
    if table.entries.values().any(is_ahead) {
        table.entries.insert(id, entry);
        return Ok(Status::Busy);
    }

    table.commits += 1;
    context.command.effects.has_flushed = true;
    if flush.database.is_none() {
        restore::apply::abandon(context);
    }
    let is_done = remove_keys(context, &mut flush)?;

    let table = &mut context.state.transactions;
    if !is_done {
        table.entries.insert(id, Participation { flush: Some(flush), ..entry });
        return Ok(Status::Prepared);
    }

    if !is_active(Bug::FlushWithoutFence) {
        table.fence = context.buffer.log_index();
    }
    table.entries.insert(id, entry.committed());
    Ok(Status::Committed)
}

/// Removes the next batch of keys, and returns whether the flush is complete.
fn remove_keys(context: &mut ApplyContext<'_>, flush: &mut Flush) -> Result<bool> {
    let selected = Database::selected(flush.database);
    if flush_around_receipts(context, &selected)? {
        return Ok(true);
    }

    let is_first = context.allows_format_6() && flush.next == Flush::new(flush.database).next;
    let mut remaining = if is_first { FIRST_STEP_KEYS } else { STEP_KEYS };
    for database in context.buffer.flush_if_all_selected(&selected) {
        let position = match database.cmp(&flush.next.0) {
            Ordering::Less => continue,
            Ordering::Equal => flush.next.1,
            Ordering::Greater => 0,
        };
        for (hash, key) in context.buffer.keys_by_hash(database, position, remaining)? {
            context.entry_without_value(&key)?.remove();
            flush.next = (database, hash);
            remaining -= 1;
        }
        if remaining == 0 {
            return Ok(false);
        }
    }
    Ok(true)
}
