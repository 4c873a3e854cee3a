//! Tracks the overcount, which is the number of keys that [blind
//! writes](Engine::allows_blind_write) counted as new even though they already existed.
//!
//! A flush looks up the blindly written keys in sorted order, which costs a fraction of what
//! individual lookups would, and stores the overcount together with its rows. In every state of the
//! engine, the partition's key count minus the overcount is therefore exact.
//!
//! If scanning all records would be cheaper than the lookups, the flush stores the overcount as
//! unknown instead. The scan is then left to the next caller that needs the count.

use std::ops::ControlFlow;

use bytes::Bytes;
use flin_data::keys::{PartitionState, Space, space_range};
use flin_storage::engine::{Edit, Engine, IndexEntry, Reader, Result, WriteBatch};
use flin_storage::ids::PartitionId;

use super::RowCache;
use super::dirty::{Content, History};
use super::index::PREFETCHED_KEYS;
use super::row::Sequence;

pub(super) const OVERCOUNT_KEY: &[u8] = b"\0\0O";
const UNKNOWN: u64 = u64::MAX;

/// The approximate cost of a lookup, measured in scanned records.
const SCANNED_PER_LOOKUP: u64 = 32;

/// Returns the record of `partition` in a [lasting snapshot](Engine::with_lasting_snapshot), with
/// an exact key count. This may require scanning all records.
///
/// # Errors
/// Returns any error from the engine.
pub fn exact_state(view: &dyn Reader, partition: PartitionId) -> Result<Option<PartitionState>> {
    let overcount = overcount(view, partition)?;
    let state = PartitionState::load(view, partition)?;
    Ok(state.map(|state| PartitionState { keys: state.keys - overcount, ..state }))
}

fn overcount(view: &dyn Reader, partition: PartitionId) -> Result<u64> {
    let stored = stored(view)?;
    if stored != UNKNOWN {
        return Ok(stored);
    }

    let (from, to) = space_range(partition, Space::Data);
    let mut records = 0;
    view.scan(&from, &to, &mut |_, _| {
        records += 1;
        ControlFlow::Continue(())
    })?;
    Ok(recorded_key_count(view, partition)?.saturating_sub(records))
}

fn stored(view: &dyn Reader) -> Result<u64> {
    let row = view.get(OVERCOUNT_KEY)?;
    Ok(row.and_then(|row| row.first_chunk().copied()).map_or(0, u64::from_be_bytes))
}

fn recorded_key_count(view: &dyn Reader, partition: PartitionId) -> Result<u64> {
    Ok(PartitionState::load(view, partition)?.map_or(0, |state| state.keys))
}

impl<E: Engine> RowCache<E> {
    /// Returns whether the flushed rows may have counted a key twice.
    ///
    /// # Errors
    /// Returns any error from the engine.
    pub fn may_overcount(&self) -> Result<bool> {
        Ok(stored(&self.shared.engine)? > 0)
    }

    /// Runs the scan that [`exact_state`] needs if the overcount is unknown, and stores the result
    /// unless more rows are flushed in the meantime.
    ///
    /// # Errors
    /// Returns any error from the engine.
    pub fn recount(&self, partition: PartitionId) -> Result<()> {
        let shared = &*self.shared;
        self.flush_rows()?;
        let flushes = shared.flushes();
        let mut found = 0_u64;
        if stored(&shared.engine)? != UNKNOWN {
            return Ok(());
        }

        let mut scan = |view: &dyn Reader| overcount(view, partition).map(|count| found = count);
        shared.engine.with_lasting_snapshot(&mut scan)?;

        let _no_flush = shared.begin_flush();
        if shared.flushes() != flushes {
            return Ok(());
        }

        let value = Bytes::copy_from_slice(&found.to_be_bytes());
        let edits = vec![Edit::Put { key: OVERCOUNT_KEY.into(), value }];
        shared.engine.write(WriteBatch { edits })
    }
}

/// Returns the overcount to store when `rows` are written to the engine, or `None` if it is
/// unchanged. `sorted` yields the rows' histories in key order.
pub(super) fn overcount_after<'a>(
    engine: &dyn Engine,
    (partition, rows): (PartitionId, &Content),
    sorted: impl Iterator<Item = &'a History>,
) -> Result<Option<u64>> {
    let before = stored(engine)?;
    // The partition's count has restarted from zero, and none of its old keys remain in the engine.
    if rows.hides(&space_range(partition, Space::Data).0, Sequence::LATEST) {
        return Ok((before > 0).then_some(0));
    }

    let blind = sorted.filter(|history| history.indexed == Some(IndexEntry::UNKNOWN));
    let keys: Vec<_> = blind.map(|history| history.last().key()).collect();
    if before == UNKNOWN || keys.is_empty() {
        return Ok(None);
    }
    if keys.len() as u64 * SCANNED_PER_LOOKUP
        > recorded_key_count(engine, partition)?.saturating_sub(before)
    {
        return Ok(Some(UNKNOWN));
    }

    let mut existing = 0;
    for keys in keys.chunks(PREFETCHED_KEYS) {
        existing += engine.get_many(keys)?.iter().flatten().count() as u64;
    }
    Ok((existing > 0).then_some(before + existing))
}
