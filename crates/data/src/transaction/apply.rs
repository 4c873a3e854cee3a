//! A partition's side of the commit protocol.

use bytes::Bytes;
use flin_storage::mutant::{Bug, is_active};

use crate::apply::context::ApplyContext;
use crate::reply::Reply;
use crate::transaction::all_keys::{self, ALL_KEYS};
use crate::transaction::change::KeyChange;
use crate::transaction::operation::{Prepare, Status, TransactionWrite, Vote};
use crate::transaction::table::{KeySet, Participation, Phase, TransactionId, TransactionTable};
use crate::transaction::{flush, staging};
use flin_storage::engine::Result;
use flin_storage::ids::LogIndex;

pub(crate) fn apply(
    context: &mut ApplyContext<'_>,
    id: TransactionId,
    write: TransactionWrite,
) -> Result<Reply> {
    let index = context.buffer.log_index();
    let is_writable = context.state.is_writable();
    let is_closed = context.state.role.refusal().is_some();
    let table = &mut context.state.transactions;
    let phase = table.entries.get(&id).map(|entry| entry.phase);
    let was_staging = table.last_page(id).is_some();
    let is_inquiry = matches!(write, TransactionWrite::Inquire { .. });

    let status = match (write, phase) {
        (TransactionWrite::Forget { by_coordinator }, Some(Phase::Committed)) => {
            table.entries.remove(&id);
            if !by_coordinator {
                table.expired = index;
            }
            Status::Forgotten
        }
        (_, Some(Phase::Committed)) => Status::Committed,
        (TransactionWrite::Finish { commit }, _) => finish(context, id, commit)?,
        (_, Some(Phase::Prepared)) => Status::Prepared,
        (TransactionWrite::Forget { .. }, _) => Status::Forgotten,
        (TransactionWrite::Lock { .. }, _) if is_closed => Status::Closed,
        (TransactionWrite::Lock { .. } | TransactionWrite::Prepare(_), _) if !is_writable => {
            Status::Aborted
        }
        (TransactionWrite::Lock { keys }, _) => lock(table, id, &keys, index),
        (TransactionWrite::Unlock, _) => {
            table.entries.remove(&id);
            Status::Forgotten
        }
        (TransactionWrite::Stage(page), _) => staging::stage(context, id, page)?,
        (TransactionWrite::Prepare(share), _) => prepare(context, id, *share)?,
        (TransactionWrite::PrepareFlush(share), _) => flush::prepare(context, id, *share),
        (TransactionWrite::Inquire { after }, _) => {
            // The transaction's `Prepare` may still be in flight. A fence keeps it out and, unlike
            // a tombstone, does not need to be cleaned up.
            table.entries.remove(&id);
            if !is_active(Bug::InquireWithoutFence) {
                table.fence = index;
            }
            if table.expired > after { Status::Forgotten } else { Status::Aborted }
        }
    };

    // Other partitions decide the outcome from this status, so the table must back it up. These
    // conditions hold for any write and any stored table.
    let table = &context.state.transactions;
    let recorded = table.entries.get(&id).map(|entry| entry.phase);
    debug_assert!(
        status != Status::Committed || recorded == Some(Phase::Committed),
        "a partition must remember a commit until it is told to forget it"
    );
    debug_assert!(
        !is_inquiry || status != Status::Aborted || (recorded.is_none() && table.fence >= index),
        "a transaction that was reported as not prepared must never prepare"
    );

    if was_staging && context.state.transactions.last_page(id).is_none() {
        staging::discard(context, id)?;
    }

    if !context.state.transactions.is_used() {
        context.state.transactions.fence = index;
        context.buffer.version_all_kinds();
    }
    Ok(Vote { status, index }.into_reply())
}

/// Locks `keys` using the wait-die scheme (Rosenkrantz, Stearns and Lewis, 1978). A transaction
/// never waits for an older transaction that might itself be waiting, so deadlocks cannot occur.
fn lock(
    table: &mut TransactionTable,
    id: TransactionId,
    keys: &[Bytes],
    index: LogIndex,
) -> Status {
    let locked = KeySet::new(keys);
    let wants_all_keys = locked.contains(&ALL_KEYS);
    let holds = |entry: &Participation| {
        entry.locked.intersects(&locked)
            || keys.iter().any(|key| entry.locks_database_of(key))
            || (wants_all_keys && (entry.phase == Phase::Running || entry.is_flush()))
    };
    let mut holders =
        table.entries.iter().filter(|(other, entry)| **other != id && holds(entry)).peekable();
    if holders.peek().is_some() {
        let dies = holders.any(|(other, entry)| *other < id && entry.phase == Phase::Running);
        return if dies { Status::Aborted } else { Status::Busy };
    }

    // Locking again does not interrupt a lock on all keys.
    let since = match table.entries.get(&id) {
        Some(earlier) if earlier.locks_all_keys() => earlier.since,
        _ => index,
    };
    let running = Participation::new(Phase::Running, Vec::new(), since);
    let last_page = table.last_page(id);
    table.entries.insert(id, Participation { locked, last_page, ..running });
    Status::Locked
}

fn prepare(context: &mut ApplyContext<'_>, id: TransactionId, share: Prepare) -> Result<Status> {
    let locked = KeySet::new(share.marks.iter().map(|(key, _)| key));
    let changed = KeySet::new(share.changes.iter().map(|change| &change.key));
    let table = &mut context.state.transactions;
    let running = table.entries.remove(&id);
    let last_page = running.as_ref().and_then(|running| running.last_page);

    let all_keys_since = share.all_keys_locked_since();
    if let Some(index) = all_keys_since
        && !running.is_some_and(|running| running.locks_all_keys() && running.since <= index)
    {
        return Ok(Status::Aborted);
    }

    let changes_clients_keys = share.changes.iter().any(|change| all_keys::is_covered(&change.key));
    let conflicts = |other: &Participation| match other.phase {
        _ if changes_clients_keys && other.locks_all_keys() => true,
        _ if all_keys_since.is_some() && other.is_flush() => true,
        Phase::Running => other.locked.intersects(&locked),
        _ if other.is_flush() => share.marks.iter().any(|(key, _)| other.flushes(key)),
        _ => other.locked.intersects(&changed) || other.changed.intersects(&locked),
    };
    if share.read_index < table.fence
        || table.entries.values().any(conflicts)
        || !is_unchanged(context, &share)?
        || !staging::is_complete(context, id, &share.changes)?
    {
        return Ok(Status::Aborted);
    }

    // A transaction with a single participant commits immediately. Otherwise, store its changes as
    // intents until the outcome is known.
    let Prepare { participants, changes, ids_given, .. } = share;
    let index = context.buffer.log_index();
    let (status, entry) = if participants.len() == 1 {
        // The transaction may have derived its ids from this entry's index.
        context.command.ids_given = context.command.ids_given.max(ids_given.into());
        install(context, id, changes)?;
        (Status::Committed, Participation::new(Phase::Committed, participants, index))
    } else {
        let locked = if is_active(Bug::LockOnlyChangedKeys) { changed.clone() } else { locked };
        let intent_rows = context.intents.store(id, &changes);
        let prepared = Participation::new(Phase::Prepared, participants, index);
        (Status::Prepared, Participation { locked, changed, intent_rows, last_page, ..prepared })
    };

    debug_assert!(
        status != Status::Prepared || share.marks.iter().all(|(key, _)| entry.locked.contains(key)),
        "a prepared transaction must lock every key that it has validated"
    );
    context.state.transactions.entries.insert(id, entry);
    Ok(status)
}

fn is_unchanged(context: &mut ApplyContext<'_>, share: &Prepare) -> Result<bool> {
    let all_have_versions = context.state.transactions.is_used();
    for (key, mark) in share.versions() {
        let entry = context.entry(key)?;
        let has_version = all_have_versions
            || entry.record().is_none_or(|record| record.kind.is_always_versioned());
        let is_same = match *mark {
            0 => entry.record().is_none(),
            mark => context.is_unchanged(key, mark)?,
        };
        if !has_version || !is_same {
            return Ok(is_active(Bug::SkipValidation));
        }
    }
    Ok(true)
}

fn finish(context: &mut ApplyContext<'_>, id: TransactionId, commit: bool) -> Result<Status> {
    let Some(entry) = context.state.transactions.entries.remove(&id) else {
        return Ok(Status::Forgotten);
    };

    let changes = context.intents.remove(context.buffer.reader, id, entry.intent_rows)?;
    if !commit || entry.phase == Phase::Running {
        return Ok(Status::Aborted);
    }
    if let Some(flush) = entry.flush {
        return flush::step(context, id, entry, flush);
    }

    let table = &mut context.state.transactions;
    table.commits += u64::from(!changes.is_empty());
    if !is_active(Bug::ForgetOutcomeEarly) {
        table.entries.insert(id, entry.committed());
    }
    install(context, id, changes)?;
    Ok(Status::Committed)
}

fn install(
    context: &mut ApplyContext<'_>,
    id: TransactionId,
    changes: Vec<KeyChange>,
) -> Result<()> {
    let now = context.now();
    for change in changes {
        change.record.iter().for_each(|record| context.note_record(record));
        context.command.effects.installed.push(change.key.clone());
        let adopting = change.staged_elements().map(|_| change.key.clone());
        context.buffer.install(change, now)?;
        adopting.map_or(Ok(()), |key| staging::adopt(context, id, &key))?;
    }
    Ok(())
}
