//! A partition's side of a [paged copy](super::paged_copy), which collects the elements under a
//! staging key.
//!
//! The staging key is an ordinary collection in the system database. It is therefore included in
//! snapshots, handovers and backups, and unaffected by flushes and eviction. Its bytes are not
//! counted until the target adopts them, because otherwise a `RENAME` could cause a cache to evict
//! keys.

use bytes::Bytes;

use crate::apply::context::ApplyContext;
use crate::codec;
use crate::database::Database;
use crate::keys::{Kind, unreadable_record};
use crate::transaction::change::KeyChange;
use crate::transaction::operation::{Page, Status};
use crate::transaction::table::{Phase, TransactionId};
use flin_storage::engine::Result;

/// Appends a page unless it has already been staged. Returns [`Status::Aborted`] if the locks or
/// earlier pages have been lost.
pub(super) fn stage(
    context: &mut ApplyContext<'_>,
    id: TransactionId,
    Page { offset, elements }: Page,
) -> Result<Status> {
    let entry = context.state.transactions.entries.get_mut(&id);
    // A leader may not know yet that the cluster has reached feature level 3.
    let is_allowed = context.buffer.ledger.is_enabled();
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

/// Returns whether all elements that `changes` omit have been staged.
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

/// Moves the staged elements to the record that was just installed at `key`, unless the record has
/// already expired.
pub(super) fn adopt(context: &mut ApplyContext<'_>, id: TransactionId, key: &Bytes) -> Result<()> {
    if context.entry(key)?.record().is_none() {
        return Ok(());
    }
    context.buffer.move_elements(&key_of(id), key, context.now())
}

/// Removes any elements that are still staged.
pub(super) fn discard(context: &mut ApplyContext<'_>, id: TransactionId) -> Result<()> {
    context.entry(&key_of(id))?.remove();
    Ok(())
}

fn key_of(id: TransactionId) -> Bytes {
    Database::staging_key(&codec::encode(&id))
}
