//! Applies the writes that fire timers and that add older keys to the timer index.

use crate::apply::context::ApplyContext;
use crate::keys::{DataSize, Kind, Record};
use crate::{members, queue, stream};
use flin_storage::engine::Result;
use flin_storage::ids::Timestamp;

/// The maximum number of keys that one `IndexTimers` visits.
const VISITED_KEYS_MAX: usize = 1_000;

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

    context.command.has_more_timers = has_fired && next <= now;
    Ok(next)
}

/// Adds the next batch of queues and streams that predate feature level 4 to the timer index. Stops
/// at the first one that is locked.
pub(crate) fn index_legacy_keys(context: &mut ApplyContext<'_>) -> Result<()> {
    let from = context.state.timers_indexed_until;
    let Some(database) = context.buffer.database_from(from) else {
        context.state.timers_indexed_until = u64::MAX;
        return Ok(());
    };

    let position = |hash| DataSize::position(database, hash);
    let first = from.saturating_sub(position(0));
    let keys = context.buffer.keys_by_hash(database, first, VISITED_KEYS_MAX)?;
    let last = keys.get(VISITED_KEYS_MAX - 1);
    let mut until =
        last.map_or(DataSize::end_of(database), |(hash, _)| position(*hash).max(from + 1));

    for (hash, key) in keys {
        let kind = context.buffer.kind(&key)?;
        if !matches!(kind, Some(Kind::Queue | Kind::Stream))
            || !context.buffer.record(&key)?.is_some_and(|record| record.has_unindexed_timers())
        {
            continue;
        }
        if context.state.transactions.is_locked(&key) {
            until = position(hash);
            break;
        }
        match kind {
            Some(Kind::Queue) => queue::apply::fire_timers(context, &key, 0).map(drop)?,
            _ => stream::apply::set_timer(context, &key)?,
        }
    }

    context.state.timers_indexed_until = until;
    Ok(())
}
