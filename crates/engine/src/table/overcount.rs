//! The keys that [blind writes](Engine::allows_blind_write) have counted as new although they existed.
//!
//! A drain looks them up in the order of their keys, which costs a fraction of single lookups. It stores their number with its rows.
//! So in every state of the engine, the keys of the partition less this number are exact.

use flin_data::keys::{PartitionState, Space, space_range};
use flin_storage::engine::{Engine, IndexEntry, Reader, Result};
use flin_storage::ids::PartitionId;

use super::dirty::{Content, History};
use super::index::PREFETCHED_KEYS;
use super::row::Sequence;

pub(super) const OVERCOUNT_KEY: &[u8] = b"\0\0O";

/// Their number in a [lasting snapshot](Engine::with_lasting_snapshot).
///
/// # Errors
/// Those of the engine.
pub fn overcount(view: &dyn Reader) -> Result<u64> {
    Ok(view
        .get(OVERCOUNT_KEY)?
        .and_then(|row| row.first_chunk().copied())
        .map_or(0, u64::from_be_bytes))
}

/// The record of `partition` in such a snapshot, with the exact number of its keys.
///
/// # Errors
/// Those of the engine.
pub fn exact_state(view: &dyn Reader, partition: PartitionId) -> Result<Option<PartitionState>> {
    let (state, overcount) = (PartitionState::load(view, partition)?, overcount(view)?);
    Ok(state.map(|state| PartitionState { keys: state.keys - overcount, ..state }))
}

/// Their number once the engine has these `rows`, whose histories are `sorted`; `None` if it stays the same.
pub(super) fn overcount_after<'a>(
    engine: &dyn Engine,
    (partition, rows): (PartitionId, &Content),
    sorted: impl Iterator<Item = &'a History>,
) -> Result<Option<u64>> {
    // The partition has begun to count anew, and none of its keys is in the engine.
    if rows.hides(&space_range(partition, Space::Data).0, Sequence::LATEST) {
        return Ok((overcount(engine)? > 0).then_some(0));
    }
    let blind = sorted.filter(|history| history.indexed == Some(IndexEntry::UNKNOWN));
    let mut existing = 0;
    for keys in Vec::from_iter(blind.map(|history| history.last().key())).chunks(PREFETCHED_KEYS) {
        existing += engine.get_many(keys)?.iter().flatten().count() as u64;
    }
    Ok(if existing > 0 { Some(overcount(engine)? + existing) } else { None })
}
