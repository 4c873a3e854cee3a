//! A key and its value, in the form that the index and the dirty rows share.

use std::sync::Arc;

use bytes::{Buf, Bytes};

/// The maximum length of a cached value. Longer values gain little, because the cache saves only
/// the lookup and not the copying.
pub(super) const SMALL_VALUE_BYTES_MAX: usize = 4 << 10;

/// The minimum length of a value that is shared with its batch. Shorter values are copied, because
/// a batch's rows share one allocation, and a single value would keep all of them in memory.
const SHARED_VALUE_BYTES_MIN: usize = 256 << 10;

/// The factor by which a large value's size is multiplied when it counts towards a flush. Delaying
/// the flush of large values gains little, and they are copied twice on their way to disk.
const LARGE_VALUE_WEIGHT: usize = 12;

/// The approximate memory overhead of a row, in addition to its key and value.
pub(super) const ROW_OVERHEAD_BYTES: usize = 160;

/// A key and its value, or only the key if the key is absent. A row is cheap to clone.
#[derive(Clone, Debug)]
pub(super) enum Row {
    /// A key and value in a single allocation, so that the value is already in the CPU cache once a
    /// reader has compared the key.
    Small { bytes: Arc<[u8]>, key_len: u32, exists: bool },
    /// A key and a value that may share memory with its batch.
    Large(Arc<(Bytes, Bytes)>),
}

impl Row {
    /// Creates a row for `key`. `scratch` is a temporary buffer whose content does not matter.
    pub(super) fn new(key: &[u8], value: Option<&Bytes>, scratch: &mut Vec<u8>) -> Row {
        if let Some(value) = value.filter(|value| value.len() > SMALL_VALUE_BYTES_MAX) {
            let is_shared = value.len() >= SHARED_VALUE_BYTES_MIN;
            let value = if is_shared { value.clone() } else { Bytes::copy_from_slice(value) };
            return Row::Large(Arc::new((Bytes::copy_from_slice(key), value)));
        }

        let key_len = u32::try_from(key.len()).expect("requests are smaller than 4 GiB");
        let Some(value) = value else {
            return Row::Small { bytes: key.into(), key_len, exists: false };
        };

        scratch.clear();
        scratch.reserve(key.len() + value.len());
        scratch.extend_from_slice(key);
        scratch.extend_from_slice(value);
        Row::Small { bytes: Arc::from(&scratch[..]), key_len, exists: true }
    }

    pub(super) fn key(&self) -> &[u8] {
        match self {
            Row::Small { bytes, key_len, .. } => &bytes[..*key_len as usize],
            Row::Large(pair) => &pair.0,
        }
    }

    pub(super) fn value(&self) -> Option<&[u8]> {
        match self {
            Row::Small { bytes, key_len, exists } => exists.then(|| &bytes[*key_len as usize..]),
            Row::Large(pair) => Some(&pair.1),
        }
    }

    /// Returns whether `key` is in the same key space as this row. The keys of a record's index
    /// rows are not.
    pub(super) fn is_in_space_of(&self, key: &[u8]) -> bool {
        key.get(2) == self.key().get(2)
    }

    pub(super) fn is_small(&self) -> bool {
        matches!(self, Row::Small { .. })
    }

    pub(super) fn into_value(self) -> Option<Bytes> {
        match self {
            Row::Small { bytes, key_len, exists } => exists.then(|| {
                let mut value = Bytes::from_owner(bytes);
                value.advance(key_len as usize);
                value
            }),
            Row::Large(pair) => Some(pair.1.clone()),
        }
    }

    /// Reads one byte from each of the row's first few cache lines, to load them into the CPU
    /// cache.
    pub(super) fn touch(&self) -> u8 {
        let Row::Small { bytes, .. } = self else { return 0 };
        bytes.iter().step_by(64).take(6).fold(0, |sum, byte| sum ^ byte)
    }

    /// Returns the number of bytes that the row counts towards a flush.
    pub(super) fn weight_bytes(&self) -> usize {
        self.size_bytes() * if self.is_small() { 1 } else { LARGE_VALUE_WEIGHT }
    }

    /// Returns the approximate memory that the row uses in the row cache.
    pub(super) fn size_bytes(&self) -> usize {
        ROW_OVERHEAD_BYTES
            + match self {
                Row::Small { bytes, .. } => bytes.len(),
                Row::Large(pair) => pair.0.len() + pair.1.len(),
            }
    }
}

/// The number of edits that a row cache had received at a given moment. A reader at that sequence
/// number sees those edits and no later ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Sequence(pub(super) u64);

impl Sequence {
    pub(super) const LATEST: Sequence = Sequence(u64::MAX);
}

/// A row and the sequence number at which its key was given this value.
#[derive(Clone, Debug)]
pub(super) struct Version {
    pub(super) row: Row,
    pub(super) since: Sequence,
}

pub(super) const POISONED: &str = "nothing panics while it holds a lock of the table";
