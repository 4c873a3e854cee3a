//! The bytes of a partition's keys, values and elements.

use crate::database::Database;
use crate::keys::{HASH_BITS, hash_of};

/// Entries below feature level 3 count nothing, so the keys that they have left are counted in steps, by database and hash.
///
/// The invariant: **`bytes` is the size of exactly the keys before `counted_until`**, other than
/// [staging keys](Database::is_staging_key).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DataSize {
    pub(crate) bytes: u64,
    pub(crate) counted_until: u64,
}

impl DataSize {
    /// That of a partition without keys.
    pub(crate) const EMPTY: DataSize = DataSize { bytes: 0, counted_until: u64::MAX };

    /// The place of a key in the order of counting.
    pub(crate) fn position(database: Database, hash: u64) -> u64 {
        u64::from(database.number()) << HASH_BITS | hash
    }

    /// The bytes, if all keys are counted.
    pub(crate) fn total(self) -> Option<u64> {
        (self.counted_until == u64::MAX).then_some(self.bytes)
    }

    /// Notes that the value of `key` has `new` bytes instead of `old`; `None` for an absent key.
    pub(crate) fn replace(&mut self, key: &[u8], old: Option<u64>, new: Option<u64>) {
        let is_counted = self.total().is_some()
            || DataSize::position(Database::of(key), hash_of(key)) < self.counted_until;
        if is_counted && !Database::is_staging_key(key) {
            let with_key = |bytes: Option<u64>| bytes.map_or(0, |bytes| bytes + key.len() as u64);
            self.bytes = (self.bytes + with_key(new)).saturating_sub(with_key(old));
        }
    }
}
