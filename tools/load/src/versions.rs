//! Verification of the values that are read.
//!
//! Each value contains its run id, its key, its version and a checksum. A key has at most one write
//! in flight, so its versions take effect in order. A read must therefore not return a version
//! older than the last version that was acknowledged before the read was sent. A write with an
//! unknown outcome, caused by an error or a broken connection, may take effect at any later time,
//! so its version is always allowed.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};

use bytes::Buf as _;

/// The length of a verified value's header, which holds the run id, key, version and checksum.
pub(crate) const HEADER_BYTES: usize = 24;

/// The position of the checksum within a value.
const CHECKSUM: std::ops::Range<usize> = 20..HEADER_BYTES;

/// The versions of all keys in a run, shared by all threads.
#[derive(Debug)]
pub(crate) struct KeyVersions {
    /// The run id, which distinguishes this run's values from values written by other runs.
    run: u64,
    keys: Vec<Key>,
    /// The key and version of each write with an unknown outcome.
    unknown: Mutex<BTreeSet<(u64, u32)>>,
}

#[derive(Debug, Default)]
struct Key {
    writing: AtomicBool,
    issued: AtomicU32,
    acknowledged: AtomicU32,
}

/// A problem with a value that was read. An anomaly can be converted into the name of its kind,
/// under which it is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error, strum::IntoStaticStr)]
pub(crate) enum ReadAnomaly {
    /// The value has no valid header, or its checksum is wrong.
    #[error("a value that is corrupted or has no verification header")]
    #[strum(serialize = "damaged")]
    Damaged,
    /// The value belongs to this other key.
    #[error("the value of key {0}")]
    #[strum(serialize = "exchanged")]
    WrongKey(u64),
    /// The value is an outdated version.
    #[error("version {found}, after version {acknowledged} was acknowledged")]
    #[strum(serialize = "older")]
    Stale {
        /// The version that was read.
        found: u32,
        /// The version that was acknowledged before the read was sent.
        acknowledged: u32,
    },
    /// The key is missing, even though this version of its value was acknowledged before the read
    /// was sent.
    #[error("absent, after version {0} was acknowledged")]
    #[strum(serialize = "lost")]
    Lost(u32),
}

impl KeyVersions {
    /// Creates the state for `keys` keys that have not been written in this run.
    pub(crate) fn new(run: u64, keys: u64) -> KeyVersions {
        let keys = (0..keys).map(|_| Key::default()).collect();
        KeyVersions { run, keys, unknown: Mutex::default() }
    }

    /// Starts a write to `key` and returns its version, or returns `None` if another write to the
    /// key is in flight.
    pub(crate) fn begin(&self, key: u64) -> Option<u32> {
        let key = &self.keys[key as usize];
        if key.writing.swap(true, SeqCst) {
            return None;
        }
        Some(key.issued.fetch_add(1, SeqCst) + 1)
    }

    /// Records that a write was acknowledged.
    pub(crate) fn acknowledge(&self, key: u64, version: u32) {
        let key = &self.keys[key as usize];
        key.acknowledged.store(version, SeqCst);
        key.writing.store(false, SeqCst);
    }

    /// Records that a write has an unknown outcome.
    pub(crate) fn abandon(&self, key: u64, version: u32) {
        self.unknown.lock().expect("no holder of the lock panics").insert((key, version));
        self.keys[key as usize].writing.store(false, SeqCst);
    }

    /// Returns the oldest version that a read sent now is allowed to return.
    pub(crate) fn min_version(&self, key: u64) -> u32 {
        self.keys[key as usize].acknowledged.load(SeqCst)
    }

    /// Writes the header for this `key` and `version` into `value`.
    pub(crate) fn stamp(&self, key: u64, version: u32, value: &mut [u8]) {
        value[..8].copy_from_slice(&self.run.to_le_bytes());
        value[8..16].copy_from_slice(&key.to_le_bytes());
        value[16..20].copy_from_slice(&version.to_le_bytes());
        let checksum = checksum(value);
        value[CHECKSUM].copy_from_slice(&checksum.to_le_bytes());
    }

    /// Checks the value returned by a read of `key`. `min_version` is the minimum version at the
    /// time that the read was sent.
    ///
    /// # Errors
    /// Returns the anomaly that was found.
    pub(crate) fn check(
        &self,
        key: u64,
        min_version: u32,
        value: Option<&[u8]>,
    ) -> Result<(), ReadAnomaly> {
        let Some(value) = value else {
            return if min_version == 0 { Ok(()) } else { Err(ReadAnomaly::Lost(min_version)) };
        };
        if value.len() < HEADER_BYTES || value[CHECKSUM] != checksum(value).to_le_bytes() {
            return Err(ReadAnomaly::Damaged);
        }

        let mut stamp = value;
        let run = stamp.get_u64_le();
        let stamped_key = stamp.get_u64_le();
        let version = stamp.get_u32_le();
        if stamped_key != key {
            return Err(ReadAnomaly::WrongKey(stamped_key));
        }

        // Values from other runs count as older than every value from this run.
        let found = if run == self.run { version } else { 0 };
        if found >= min_version
            || self.unknown.lock().expect("no holder of the lock panics").contains(&(key, found))
        {
            return Ok(());
        }
        Err(ReadAnomaly::Stale { found, acknowledged: min_version })
    }
}

fn checksum(value: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&value[..CHECKSUM.start]);
    hasher.update(&value[CHECKSUM.end..]);
    hasher.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes the next version of a key and returns its value.
    fn write(versions: &KeyVersions, key: u64, acknowledged: bool) -> Vec<u8> {
        let version = versions.begin(key).unwrap();
        let mut value = vec![7; 100];
        versions.stamp(key, version, &mut value);
        if acknowledged {
            versions.acknowledge(key, version);
        } else {
            versions.abandon(key, version);
        }
        value
    }

    #[test]
    fn version_older_than_the_last_acknowledged_one_is_detected() {
        let versions = KeyVersions::new(1, 10);
        let first = write(&versions, 3, true);
        let before = versions.min_version(3);
        let second = write(&versions, 3, true);
        assert_eq!(versions.check(3, before, Some(&first)), Ok(()));
        assert_eq!(versions.check(3, before, Some(&second)), Ok(()));
        let older = ReadAnomaly::Stale { found: 1, acknowledged: 2 };
        assert_eq!(versions.check(3, versions.min_version(3), Some(&first)), Err(older));
        assert_eq!(versions.check(3, versions.min_version(3), None), Err(ReadAnomaly::Lost(2)));
    }

    #[test]
    fn write_of_unknown_outcome_may_take_effect_late() {
        let versions = KeyVersions::new(1, 10);
        let unknown = write(&versions, 3, false);
        write(&versions, 3, true);
        assert_eq!(versions.check(3, versions.min_version(3), Some(&unknown)), Ok(()));
    }

    #[test]
    fn corrupted_and_swapped_values_are_detected() {
        let versions = KeyVersions::new(1, 10);
        let value = write(&versions, 3, true);
        assert_eq!(versions.check(4, 0, Some(&value)), Err(ReadAnomaly::WrongKey(3)));
        for at in 0..value.len() {
            let mut altered = value.clone();
            altered[at] ^= 1;
            assert_eq!(
                versions.check(3, 0, Some(&altered)),
                Err(ReadAnomaly::Damaged),
                "byte {at}"
            );
        }
        assert_eq!(versions.check(3, 0, Some(&value[..50])), Err(ReadAnomaly::Damaged));
    }

    #[test]
    fn value_of_an_earlier_run_is_allowed_until_the_key_is_written() {
        let earlier = KeyVersions::new(1, 10);
        let versions = KeyVersions::new(2, 10);
        let old = write(&earlier, 3, true);
        assert_eq!(versions.check(3, versions.min_version(3), Some(&old)), Ok(()));
        write(&versions, 3, true);
        let older = ReadAnomaly::Stale { found: 0, acknowledged: 1 };
        assert_eq!(versions.check(3, versions.min_version(3), Some(&old)), Err(older));
    }

    #[test]
    fn key_has_one_write_in_flight() {
        let versions = KeyVersions::new(1, 10);
        let version = versions.begin(3).unwrap();
        assert_eq!(versions.begin(3), None);
        assert_eq!(versions.begin(4), Some(1));
        versions.acknowledge(3, version);
        assert_eq!(versions.begin(3), Some(2));
    }
}
