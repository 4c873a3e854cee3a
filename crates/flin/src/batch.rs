//! Batches: writes that are done atomically.

use std::time::Duration;

use bytes::Bytes;
use flin_data::operation::{Condition, Expiry, Write};

/// The longest time to live, about 146 million years. Longer ones are shortened to it.
const TTL_MS_MAX: u128 = i64::MAX as u128 / 2;

/// Writes that are done atomically: readers see all of them or none, and so it is after a crash.
///
/// All keys and values of a batch together take at most [`BATCH_BYTES_MAX`](crate::BATCH_BYTES_MAX) bytes.
///
/// ```
/// # fn main() -> flin::Result<()> {
/// # let directory = tempfile::tempdir().expect("a directory");
/// # let db = flin::Flin::open(directory.path())?;
/// # db.set("from", "30")?;
/// let mut batch = flin::Batch::new();
/// batch.set("to", "30").delete("from");
/// db.write(batch)?;
/// # assert!(!db.contains("from")? && db.contains("to")?);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, Default)]
pub struct Batch {
    pub(crate) writes: Vec<Write>,
}

impl Batch {
    /// An empty batch.
    pub fn new() -> Self {
        Batch::default()
    }

    /// Sets `key` to `value`, without a time to live. Writes take effect in the order in which they
    /// were added.
    pub fn set(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> &mut Self {
        self.writes.push(set(key, value, None, Condition::Always));
        self
    }

    /// Sets `key` to `value` with a time to live; see [`Flin::set_with_ttl`](crate::Flin::set_with_ttl).
    pub fn set_with_ttl(
        &mut self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> &mut Self {
        self.writes.push(set(key, value, Some(ttl), Condition::Always));
        self
    }

    /// Deletes `key` if it exists.
    pub fn delete(&mut self, key: impl AsRef<[u8]>) -> &mut Self {
        self.writes.push(Write::Delete { keys: vec![bytes(key)] });
        self
    }

    /// The number of writes.
    pub fn len(&self) -> usize {
        self.writes.len()
    }

    /// Whether there are no writes.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }
}

pub(crate) fn bytes(bytes: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(bytes.as_ref())
}

/// `ttl` in milliseconds, rounded up and at least one: zero would delete the key.
pub(crate) fn ttl_ms(ttl: Duration) -> i64 {
    let ms = ttl.as_nanos().div_ceil(1_000_000).clamp(1, TTL_MS_MAX);
    i64::try_from(ms).expect("it is at most half of that")
}

/// The write that sets a key, with or without a time to live.
pub(crate) fn set(
    key: impl AsRef<[u8]>,
    value: impl AsRef<[u8]>,
    ttl: Option<Duration>,
    condition: Condition,
) -> Write {
    let expiry = ttl.map_or(Expiry::None, |ttl| Expiry::In(ttl_ms(ttl)));
    Write::Set { key: bytes(key), value: bytes(value), expiry, condition, return_old: false }
}
