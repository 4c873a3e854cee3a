//! Verifies the values that are read.
//!
//! Each value contains its run, its key, its version and a checksum. A key has one write in flight
//! at a time, so its versions take effect in order, and a read must not return a version older than
//! the last one that was acknowledged before the read was sent. A write of unknown outcome (an
//! error, a broken connection) may take effect at any later time, so its version is always allowed.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};

use bytes::Buf as _;

/// The length of the header of a verified value: run, key, version and checksum.
pub(crate) const STAMP_BYTES: usize = 24;

/// The position of the checksum.
const CHECKSUM: std::ops::Range<usize> = 20..STAMP_BYTES;

/// The versions of all keys of a run, shared by all threads.
#[derive(Debug)]
pub(crate) struct KeyVersions {
    /// Distinguishes the values of this run from those of others.
    run: u64,
    keys: Vec<Key>,
    /// Keys and versions of writes with an unknown outcome.
    unknown: Mutex<BTreeSet<(u64, u32)>>,
}

#[derive(Debug, Default)]
struct Key {
    writing: AtomicBool,
    issued: AtomicU32,
    acknowledged: AtomicU32,
}

/// What is wrong with a value that was read. It converts into the name of its kind, by which
/// anomalies are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error, strum::IntoStaticStr)]
pub(crate) enum ReadAnomaly {
    /// It is not a verified value, or its checksum is wrong.
    #[error("not a verified value, or a damaged one")]
    #[strum(serialize = "damaged")]
    Damaged,
    /// It belongs to this other key.
    #[error("the value of key {0}")]
    #[strum(serialize = "exchanged")]
    WrongKey(u64),
    /// It is an old version.
    #[error("version {found}, after version {acknowledged} was acknowledged")]
    #[strum(serialize = "older")]
    Stale {
        /// The version that was read.
        found: u32,
        /// The version that was acknowledged before the read was sent.
        acknowledged: u32,
    },
    /// The key is absent, although this version was acknowledged before the read was sent.
    #[error("absent, after version {0} was acknowledged")]
    #[strum(serialize = "lost")]
    Lost(u32),
}

impl KeyVersions {
    /// Keys that have not been written in this run.
    pub(crate) fn new(run: u64, keys: u64) -> KeyVersions {
        let keys = (0..keys).map(|_| Key::default()).collect();
        KeyVersions { run, keys, unknown: Mutex::default() }
    }

    /// Starts a write to `key` and returns its version; `None` while another write is in flight.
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

    /// The oldest version that a read which is sent now may return.
    pub(crate) fn min_version(&self, key: u64) -> u32 {
        self.keys[key as usize].acknowledged.load(SeqCst)
    }

    /// Writes the header of `version` of `key` into `value`.
    pub(crate) fn stamp(&self, key: u64, version: u32, value: &mut [u8]) {
        value[..8].copy_from_slice(&self.run.to_le_bytes());
        value[8..16].copy_from_slice(&key.to_le_bytes());
        value[16..20].copy_from_slice(&version.to_le_bytes());
        let checksum = checksum(value);
        value[CHECKSUM].copy_from_slice(&checksum.to_le_bytes());
    }

    /// Checks the value that a read of `key` returned; `min_version` is from when it was sent.
    ///
    /// # Errors
    /// What is wrong with the value.
    pub(crate) fn check(
        &self,
        key: u64,
        min_version: u32,
        value: Option<&[u8]>,
    ) -> Result<(), ReadAnomaly> {
        let Some(value) = value else {
            return if min_version == 0 { Ok(()) } else { Err(ReadAnomaly::Lost(min_version)) };
        };
        if value.len() < STAMP_BYTES || value[CHECKSUM] != checksum(value).to_le_bytes() {
            return Err(ReadAnomaly::Damaged);
        }

        let mut stamp = value;
        let run = stamp.get_u64_le();
        let of_key = stamp.get_u64_le();
        let version = stamp.get_u32_le();
        if of_key != key {
            return Err(ReadAnomaly::WrongKey(of_key));
        }
        // Values of other runs are older than all of this run.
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

    /// Writes the next version of a key, and returns its value.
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
    fn damaged_and_swapped_values_are_detected() {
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
