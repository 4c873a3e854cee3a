//! A key with its value, as the index and the dirty rows share it.

use std::sync::Arc;

use bytes::{Buf, Bytes};

/// Longer values are not cached: the table saves the lookup, not the copying.
pub(super) const SMALL_VALUE_BYTES_MAX: usize = 4 << 10;

/// A shorter value is copied, or it would keep the other rows of its batch in memory, which share
/// one allocation.
const SHARED_VALUE_BYTES_MIN: usize = 256 << 10;

/// Large values count so many times towards a drain. They gain little from waiting, and are copied
/// twice on their way to the disk.
const LARGE_VALUE_WEIGHT: usize = 12;

/// About what a row takes in the table besides its key and its value.
pub(super) const ROW_OVERHEAD_BYTES: usize = 160;

/// A key with its value, or with none if it is absent. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) enum Row {
    /// Key and value are one allocation, so a reader that has compared the key has the value in the
    /// processor's cache.
    Small { bytes: Arc<[u8]>, key_len: u32, exists: bool },
    /// The key, and a value that may share the memory of its batch.
    Large(Arc<(Bytes, Bytes)>),
}

impl Row {
    /// A row of `key`. `scratch` is any buffer.
    pub(super) fn new(key: &[u8], value: Option<&Bytes>, scratch: &mut Vec<u8>) -> Row {
        if let Some(value) = value.filter(|value| value.len() > SMALL_VALUE_BYTES_MAX) {
            let is_shared = value.len() >= SHARED_VALUE_BYTES_MIN;
            let value = if is_shared { value.clone() } else { Bytes::copy_from_slice(value) };
            return Row::Large(Arc::new((Bytes::copy_from_slice(key), value)));
        }
        let key_len = u32::try_from(key.len()).expect("no request is as long as 4 GiB");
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

    /// Reads a byte of each of its first cache lines.
    pub(super) fn touch(&self) -> u8 {
        let Row::Small { bytes, .. } = self else { return 0 };
        bytes.iter().step_by(64).take(6).fold(0, |sum, byte| sum ^ byte)
    }

    /// What it counts towards a drain.
    pub(super) fn weight_bytes(&self) -> usize {
        self.size_bytes() * if self.is_small() { 1 } else { LARGE_VALUE_WEIGHT }
    }

    /// About the memory that it takes in the table.
    pub(super) fn size_bytes(&self) -> usize {
        ROW_OVERHEAD_BYTES
            + match self {
                Row::Small { bytes, .. } => bytes.len(),
                Row::Large(pair) => pair.0.len() + pair.1.len(),
            }
    }
}

/// The number of edits that a table had got at some moment. A reader as of that moment sees those
/// and no later ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Sequence(pub(super) u64);

impl Sequence {
    pub(super) const LATEST: Sequence = Sequence(u64::MAX);
}

/// A row, and from when on the key has its value.
#[derive(Clone, Debug)]
pub(super) struct Version {
    pub(super) row: Row,
    pub(super) since: Sequence,
}

pub(super) const POISONED: &str = "nothing panics while it holds a lock of the table";
