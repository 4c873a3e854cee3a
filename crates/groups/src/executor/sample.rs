//! Samples a partition's keys from its indexes. Scanning an index reads no values and does not
//! count as a use of the keys.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::keys::{
    EngineKey, HASH_BITS, PartitionState, Record, expiry_range, hash_range, successor,
};
use flin_storage::engine::{Engine, Result};
use flin_storage::ids::{PartitionId, Timestamp};

/// The exclusive upper bound of the hash range.
pub(super) const HASHES: u64 = 1 << HASH_BITS;

/// The maximum numbers of records and record bytes that a size estimate reads.
const ESTIMATE_RECORDS: usize = 64;
const ESTIMATE_BYTES: usize = 1 << 20;

/// A partition that this node leads.
pub(super) type LedPartition<'a> = (PartitionId, &'a PartitionState);

/// Visits the client keys whose hashes are in `hashes`, along with their index entries. Because
/// keys are selected by hash, the sample is not biased by their names or values.
pub(super) fn visit_by_hash(
    engine: &dyn Engine,
    (partition, state): LedPartition<'_>,
    hashes: Range<u64>,
    mut visit: impl FnMut(&[u8], Option<Record>) -> ControlFlow<()>,
) -> Result<()> {
    for database in
        Database::selected(None).into_iter().filter(|database| state.keys_in(*database) > 0)
    {
        let (from, mut to) = hash_range(partition, database, hashes.start);
        if hashes.end < HASHES {
            to = hash_range(partition, database, hashes.end).0.into();
        }

        engine.scan(&from, &to, &mut |row, entry| match EngineKey::parse(row) {
            Some((_, EngineKey::Hash(_, key))) => {
                visit(key, Record::parse(&Bytes::copy_from_slice(entry)))
            }
            _ => ControlFlow::Continue(()),
        })?;
    }
    Ok(())
}

/// Visits the keys that expire at `from` or later, in order of expiry.
pub(super) fn visit_by_expiry(
    engine: &dyn Engine,
    (partition, state): LedPartition<'_>,
    from: Timestamp,
    mut visit: impl FnMut(&[u8], Timestamp) -> ControlFlow<()>,
) -> Result<()> {
    let (from, to) = expiry_range(partition, from.max(state.due_from), Timestamp(u64::MAX));
    engine.scan(&from, &to, &mut |row, _| match EngineKey::parse(row) {
        Some((_, EngineKey::Expiry(expires, key))) => visit(key, expires),
        _ => ControlFlow::Continue(()),
    })
}

/// Estimates a partition's size in bytes by extrapolating from a sample of its keys. Only needed
/// for keys written before feature level 3.
pub(super) fn estimate_bytes(engine: &dyn Engine, led: LedPartition<'_>) -> Result<u64> {
    let mut rows = Vec::new();
    visit_by_hash(engine, led, 0..HASHES, |key, _| {
        rows.push((key.len() as u64, EngineKey::Data(key).to_bytes(led.0)));
        if rows.len() < ESTIMATE_RECORDS {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    })?;

    let mut records = 0;
    let mut bytes = 0_u64;
    let mut read_bytes = 0;
    for (key_bytes, row) in rows {
        engine.scan(&row, &successor(&row), &mut |_, value| {
            let record = Record::parse(&Bytes::copy_from_slice(value));
            bytes += key_bytes + record.map_or(0, |record| record.data_bytes());
            records += 1;
            read_bytes += value.len();
            ControlFlow::Break(())
        })?;
        if read_bytes >= ESTIMATE_BYTES {
            break;
        }
    }

    Ok(bytes.saturating_mul(led.1.keys).checked_div(records).unwrap_or(0))
}
