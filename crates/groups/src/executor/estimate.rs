//! Samples of a partition's keys, and the size of a partition whose bytes are not counted yet.

use std::ops::ControlFlow;

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::keys::{EngineKey, PartitionState, Record, hash_range};
use flin_storage::engine::{Engine, Result};
use flin_storage::ids::PartitionId;

/// The most records, and bytes of them, that an estimate reads.
const ESTIMATE_RECORDS: usize = 64;
const ESTIMATE_BYTES: usize = 1 << 20;
/// The most bytes of the keys that a sample takes from one range.
pub(super) const KEY_BYTES_MAX: usize = 256 << 10;

/// About `count` keys of clients with their entries in the hash index: those that follow the hash `start`, from each database its
/// share. Names and values have no influence on the choice.
pub(super) fn sample(
    engine: &dyn Engine,
    (partition, state): (PartitionId, &PartitionState),
    start: u64,
    count: usize,
) -> Result<Vec<(Bytes, Option<Record>)>> {
    let mut found = Vec::new();
    for database in Database::selected(None).into_iter().filter(|it| state.keys_in(*it) > 0) {
        let wanted =
            found.len() + (state.keys_in(database) * count as u64).div_ceil(state.keys) as usize;
        let ((first, end), (middle, _)) =
            (hash_range(partition, database, 0), hash_range(partition, database, start));
        let mut key_bytes = 0;
        for (from, to) in [(&middle[..], &end[..]), (&first[..], &middle[..])] {
            engine.scan(from, to, &mut |row, entry| {
                if found.len() >= wanted || key_bytes > KEY_BYTES_MAX {
                    return ControlFlow::Break(());
                }
                if let Some((_, EngineKey::Hash(hash, key))) = EngineKey::parse(row) {
                    key_bytes += key.len();
                    found.push((
                        hash.wrapping_sub(start),
                        Bytes::copy_from_slice(key),
                        Record::parse(&Bytes::copy_from_slice(entry)),
                    ));
                }
                ControlFlow::Continue(())
            })?;
        }
    }
    found.sort_by_key(|(distance, ..)| *distance);
    Ok(found.into_iter().map(|(_, key, entry)| (key, entry)).collect())
}

/// The bytes of a partition, if its keys are like a sample on average. Only for keys from before feature level 3.
pub(super) fn estimate_bytes(
    engine: &dyn Engine,
    partition: PartitionId,
    state: &PartitionState,
) -> Result<u64> {
    let (mut records, mut bytes, mut read_bytes) = (0, 0_u64, 0);
    for (key, _) in sample(engine, (partition, state), 0, ESTIMATE_RECORDS)? {
        // Unlike a lookup, a scan does not count as a read of the key.
        let row = EngineKey::Data(&key).to_bytes(partition);
        engine.scan(&row, &[&row[..], b"\0"].concat(), &mut |_, value| {
            let record = Record::parse(&Bytes::copy_from_slice(value));
            bytes += key.len() as u64 + record.map_or(0, |record| record.data_bytes());
            (records, read_bytes) = (records + 1, read_bytes + value.len());
            ControlFlow::Break(())
        })?;
        if read_bytes >= ESTIMATE_BYTES {
            break;
        }
    }
    Ok(bytes.saturating_mul(state.keys).checked_div(records).unwrap_or(0))
}
