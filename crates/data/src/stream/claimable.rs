//! Finds the pending entries that `XREADGROUP CLAIM` can choose from.

use bytes::Bytes;

use crate::collection::{Elements, Stored, map_range};
use crate::stream::entries::first_ids;
use crate::stream::layout::{ConsumerGroupState, Pending, StreamState, id_of, pending};
use crate::stream::operation::EntryId;
use flin_storage::engine::Result;

/// The maximum number of pending entries to examine, starting from the smallest id. The limit is
/// needed because there is no index by delivery time.
const EXAMINED_MAX: usize = 10_000;

/// Returns up to `count` pending entries of `group` that are still in the stream and were delivered
/// no later than `until_ms`. The entries that have been idle longest come first.
pub(super) fn longest_idle(
    stream: &dyn Elements,
    state: &StreamState,
    (name, group): (&[u8], &ConsumerGroupState),
    until_ms: u64,
    count: usize,
) -> Result<Vec<(EntryId, Pending)>> {
    if group.pending == 0 {
        return Ok(Vec::new());
    }

    let from = pending(name, state.first.max(group.first_pending));
    let to = pending(name, EntryId::MAX);
    let all = map_range(stream, (&from, Some(&to)), EXAMINED_MAX, |element, value| {
        Pending::decode(Bytes::copy_from_slice(value)).map(|entry| (id_of(element), entry))
    })?;
    let mut all = all.into_iter().collect::<Result<Vec<_>>>()?;
    all.retain(|(_, entry)| entry.delivered_ms <= until_ms);
    all.sort_by_key(|(_, entry)| entry.delivered_ms);

    let mut found = Vec::new();
    for (id, entry) in all {
        if found.len() < count && first_ids(stream, id)?.is_some_and(|ids| ids.first == id) {
            found.push((id, entry));
        }
    }
    Ok(found)
}
