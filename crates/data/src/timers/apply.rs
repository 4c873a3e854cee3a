//! Applies the writes that fire timers.

use crate::apply::context::ApplyContext;
use crate::keys::{Kind, Record};
use crate::{members, queue, stream};
use flin_storage::engine::Result;
use flin_storage::ids::Timestamp;

/// Fires up to roughly `limit` of the partition's timers. Returns a time before which no remaining
/// timer is due.
pub(crate) fn fire_due(context: &mut ApplyContext<'_>, mut limit: usize) -> Result<Timestamp> {
    let now = context.now();
    let mut has_fired = false;
    let mut next = now.plus_ms(1);

    // Fetch one more than the limit, to find out where to continue.
    for (first, key) in context.buffer.due_timers(context.state, limit + 1)? {
        let mut remaining = Some(first);
        if limit > 0 && !context.state.transactions.is_locked(&key) {
            let kind = context.buffer.kind(&key)?;
            let done = match kind {
                Some(Kind::Queue) => queue::apply::fire_timers(context, &key, limit)?,
                Some(Kind::Stream) => stream::apply::fire_timers(context, &key)?,
                _ => members::expiry::apply::remove_due(context, &key, limit)?,
            };
            limit -= done.clamp(1, limit);
            has_fired |= matches!(kind, Some(Kind::Queue | Kind::Stream));
            remaining = context.entry(&key)?.record().and_then(Record::first_timer);
        }
        next = remaining.map_or(next, |remaining| next.min(remaining));
    }

    context.command.has_more_due |= has_fired && next <= now;
    Ok(next)
}
