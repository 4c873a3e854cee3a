//! How WATCH notices that an absent key has existed meanwhile.
//!
//! An absent key has no record that could hold a version. So the keys of a partition are divided
//! into buckets, and from feature level 3 on each removal leaves a new stamp in the row of its
//! bucket. The mark of an absent key is made of that stamp and of the stamp of the last flush. It
//! also changes when another key of the bucket is removed: one in 4,096 of the partition.

use std::collections::BTreeMap;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::keys::{EngineKey, Record, hash_of, unreadable_record};
use flin_storage::engine::{Reader, Result};
use flin_storage::ids::{PartitionId, Timestamp};

const BUCKETS: u64 = 4096;

/// The bucket that a flush stamps.
pub(crate) const ALL_KEYS: u16 = u16::MAX;

pub(crate) fn bucket_of(key: &[u8]) -> u16 {
    (hash_of(key) % BUCKETS) as u16
}

/// The stamp of a key that has expired. It is known before the record is removed, so that the
/// removal changes no mark.
pub(crate) fn stamp_of_expiry(key: &[u8], expires: Timestamp) -> u64 {
    xxh3_64_with_seed(key, expires.0)
}

/// The mark of a key that has no record, or an `expired` one. It is 0 below feature level 3.
/// `buffered` has the stamps that `reader` does not have yet.
pub(crate) fn absent_mark(
    reader: &dyn Reader,
    buffered: &BTreeMap<u16, u64>,
    partition: PartitionId,
    key: &[u8],
    expired: Option<&Record>,
) -> Result<u64> {
    let stamp = |bucket| -> Result<u64> {
        if let Some(stamp) = buffered.get(&bucket) {
            return Ok(*stamp);
        }
        let row = reader.get(&EngineKey::Removal(bucket).to_bytes(partition))?;
        let Some(row) = row else { return Ok(0) };
        row[..].try_into().map(u64::from_be_bytes).map_err(|_| unreadable_record(partition))
    };

    let own = match expired {
        Some(Record { version: Some(_), expires: Some(at), .. }) => stamp_of_expiry(key, *at),
        _ => stamp(bucket_of(key))?,
    };
    Ok(match (own, stamp(ALL_KEYS)?) {
        (0, 0) => 0,
        (own, flush) => xxh3_64_with_seed(&own.to_be_bytes(), flush),
    })
}
