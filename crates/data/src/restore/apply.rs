//! A partition's side of a restore.

use crate::apply::context::{ApplyContext, WriteResult};
use crate::database::Database;
use crate::database::operation::DatabaseWrite;
use crate::keys::{EngineKey, Layout, Record};
use crate::operation::Write;
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::restore::RestoreState;
use crate::restore::operation::{RestoreStatus, RestoreWrite};
use crate::restore::row::Row;
use flin_storage::engine::Result;
use flin_storage::ids::Timestamp;

pub(crate) fn apply(context: &mut ApplyContext<'_>, id: u64, write: RestoreWrite) -> Result<Reply> {
    match (write, status(context, id)) {
        (
            RestoreWrite::Begin { index_offset },
            RestoreStatus::Free | RestoreStatus::FinishedEmpty,
        ) => {
            let index_offset = index_offset.max(context.state.restore.index_offset);
            context.state.restore = RestoreState { id, is_running: true, index_offset };
            context.buffer.begin_restore(index_offset);
        }
        (RestoreWrite::Rows(rows), RestoreStatus::Running) => {
            rows.into_iter().try_for_each(|row| store(context, row))?;
        }
        (RestoreWrite::Finish, RestoreStatus::Running) => context.state.restore.is_running = false,
        _ => {}
    }
    Ok(status(context, id).into_reply())
}

/// Rejects `write` if the partition's role or a running restore does not allow it. Flushing all
/// databases abandons a running restore, but not a standby.
pub(crate) fn admit(context: &mut ApplyContext<'_>, write: &Write) -> WriteResult<()> {
    if matches!(write, Write::Restore { .. }) {
        return Ok(());
    }
    if let Some(refusal) = context.state.role.refusal() {
        return Err(refusal.into());
    }
    if matches!(write, Write::Flush | Write::Database(DatabaseWrite::Flush(None))) {
        abandon(context);
    }
    if context.state.restore.is_running { Err(Refusal::Restoring.into()) } else { Ok(()) }
}

/// Forgets the most recent restore, and removes its rows if it is still running.
pub(crate) fn abandon(context: &mut ApplyContext<'_>) {
    let restore = &mut context.state.restore;
    if restore.is_running {
        context.buffer.flush_with_orphans();
    }
    restore.id = 0;
    restore.is_running = false;
}

fn status(context: &ApplyContext<'_>, id: u64) -> RestoreStatus {
    let last = context.state.restore;
    match (last.id == id, last.is_running, has_keys(context)) {
        _ if context.state.role.refusal().is_some() => RestoreStatus::Occupied,
        (true, true, _) => RestoreStatus::Running,
        (true, false, true) => RestoreStatus::Finished,
        (true, false, false) => RestoreStatus::FinishedEmpty,
        (false, false, true) => RestoreStatus::Occupied,
        (false, ..) => RestoreStatus::Free,
    }
}

/// Returns whether the partition contains any client keys.
pub(crate) fn has_keys(context: &ApplyContext<'_>) -> bool {
    context.buffer.key_counts().any(|(database, _)| database != Database::SYSTEM)
}

/// Stores a record or an element, and ignores other rows.
pub(crate) fn store(context: &mut ApplyContext<'_>, row: Row) -> Result<()> {
    context.buffer.note_restored();
    match (EngineKey::parse(&row.key), Record::parse(&row.value)) {
        (Some((_, element @ EngineKey::Element(..))), _) => {
            context.buffer.put_orphan(&element, row.value);
        }
        (Some((_, EngineKey::Data(key))), Some(record)) if record.layout != Layout::Pointer => {
            // Store expired records too, so that their elements are removed along with them.
            context.note_timer(record.expires);
            context.note_record(&record);
            let key = row.key.slice_ref(key);
            context.buffer.entry_without_value(&key, Timestamp(0))?.restore(record);
        }
        _ => {}
    }
    Ok(())
}
