//! Lets `WATCH` detect that an absent key existed at some point in the meantime.
//!
//! An absent key has no record that could hold a version. Instead, a partition's keys are divided
//! into buckets, and from feature level 3, each removal writes a new stamp to its bucket's row. The
//! version of an absent key is derived from that stamp and the stamp of the last flush. The version
//! therefore also changes when another key in the same bucket is removed. Each bucket holds one in
//! 4,096 of the partition's keys.

use std::collections::BTreeMap;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::database::Database;
use crate::keys::{EngineKey, Record, hash_of, unreadable_record};
use flin_storage::engine::{Reader, Result};
use flin_storage::ids::{PartitionId, Timestamp};

const BUCKETS: u64 = 4096;

/// The bucket to which a flush writes its stamp.
pub(crate) const ALL_KEYS: u16 = u16::MAX;

/// The bucket of all receipts, whose expiry must not abort the transactions of clients.
const RECEIPTS: u16 = u16::MAX - 1;

pub(crate) fn bucket_of(key: &[u8]) -> u16 {
    if Database::is_receipt_key(key) {
        return RECEIPTS;
    }
    (hash_of(key) % BUCKETS) as u16
}

/// Returns the removal stamp for an expired key. The stamp is known before the record is removed,
/// so the removal itself does not change the key's version.
pub(crate) fn expiry_stamp(key: &[u8], expires: Timestamp) -> u64 {
    xxh3_64_with_seed(key, expires.0)
}

/// Returns the version of a key that has no record or has an `expired` record. The version is 0
/// below feature level 3. `buffered` contains the stamps that are not in `reader` yet.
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
        Some(Record { version: Some(_), expires: Some(at), .. }) => expiry_stamp(key, *at),
        _ => stamp(bucket_of(key))?,
    };
    Ok(match (own, stamp(ALL_KEYS)?) {
        (0, 0) => 0,
        (own, flush) => xxh3_64_with_seed(&own.to_be_bytes(), flush),
    })
}
