//! A partition's side of a [paged copy](super::paged_copy): the key under which it collects the
//! elements.
//!
//! That is an ordinary collection in the database of the nodes, so snapshots, hand-overs and
//! backups carry it, and neither flushes nor eviction touch it. Its bytes do not count until the
//! target has them: otherwise a `RENAME` would make a cache evict.

use bytes::Bytes;

use crate::apply::context::ApplyContext;
use crate::codec;
use crate::database::Database;
use crate::keys::{Kind, unreadable_record};
use crate::transaction::change::KeyChange;
use crate::transaction::operation::{Page, Status};
use crate::transaction::table::{Phase, TransactionId};
use flin_storage::engine::Result;

/// Appends a page, unless it has arrived before. Returns [`Status::Aborted`] if the locks or
/// earlier pages are lost.
pub(super) fn stage(
    context: &mut ApplyContext<'_>,
    id: TransactionId,
    Page { offset, elements }: Page,
) -> Result<Status> {
    let entry = context.state.transactions.entries.get_mut(&id);
    // A leader may not know yet that the cluster has reached feature level 3.
    let is_allowed = context.buffer.ledger.is_kept();
    let Some(entry) = entry.filter(|entry| is_allowed && entry.phase == Phase::Running) else {
        return Ok(Status::Aborted);
    };
    entry.last_page = Some(context.buffer.log_index());

    let partition = context.partition;
    let staged = context.collection(&key_of(id), Kind::List)?;
    let mut staged = staged.ok_or_else(|| unreadable_record(partition))?;
    if offset > staged.extent.count {
        return Ok(Status::Aborted);
    }
    if offset == staged.extent.count {
        elements.into_iter().for_each(|(element, value)| staged.insert_new(element, value));
        staged.finish();
    }
    Ok(Status::Locked)
}

/// Whether the elements that `changes` lack are all staged.
pub(super) fn is_complete(
    context: &mut ApplyContext<'_>,
    id: TransactionId,
    changes: &[KeyChange],
) -> Result<bool> {
    let mut wanted = changes.iter().filter_map(KeyChange::staged_elements);
    let Some(count) = wanted.next() else { return Ok(true) };
    let staged = context.collection(&key_of(id), Kind::List)?;
    Ok(wanted.next().is_none() && staged.is_some_and(|staged| staged.extent.count == count))
}

/// Gives the staged elements to the record that was just installed at `key`, unless that has
/// expired meanwhile.
pub(super) fn adopt(context: &mut ApplyContext<'_>, id: TransactionId, key: &Bytes) -> Result<()> {
    if context.entry(key)?.record().is_none() {
        return Ok(());
    }
    context.buffer.move_elements(&key_of(id), key, context.now())
}

/// Removes what is still staged.
pub(super) fn discard(context: &mut ApplyContext<'_>, id: TransactionId) -> Result<()> {
    context.entry(&key_of(id))?.remove();
    Ok(())
}

fn key_of(id: TransactionId) -> Bytes {
    Database::staging_key(&codec::encode(&id))
}
