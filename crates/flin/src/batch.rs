//! Batches of writes that are applied atomically.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use flin_data::command::CommandBuilder;
use flin_data::keys::EngineKey;
use flin_data::operation::{COMMAND_BYTES_MAX, Expiry, Refusal, check_pair};
use flin_storage::ids::PartitionId;

/// The partition that stores all keys, which corresponds to a cluster's first partition.
pub(crate) const PARTITION: PartitionId = PartitionId(0);

/// The maximum time to live, about 146 million years. Longer values are clamped to it.
const TTL_MS_MAX: u128 = i64::MAX as u128 / 2;

/// A set of writes that are applied atomically. Readers see either all of the writes or none of
/// them, and the same is true after a crash.
///
/// The keys and values in a batch can total at most [`BATCH_BYTES_MAX`](crate::BATCH_BYTES_MAX)
/// bytes.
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
    /// The batch's log entry. Building it here means that it is ready before any lock is taken.
    pub(crate) command: CommandBuilder,
    pub(crate) writes: Vec<KeyWrite>,
    /// The error for the first limit that a write exceeded.
    refusal: Option<Refusal>,
}

/// A batch's write to a single key.
#[derive(Clone, Debug)]
pub(crate) struct KeyWrite {
    /// The engine key of the key's record.
    pub key: Bytes,
    /// The new value, or `None` to delete the key.
    pub value: Option<NewValue>,
}

#[derive(Clone, Debug)]
pub(crate) struct NewValue {
    /// The value's byte range within the command.
    pub range: Range<usize>,
    pub expiry: Expiry,
    pub checksum: u32,
    /// The write's position within the command, from which the record's version is derived.
    pub position: u32,
}

impl Batch {
    /// Creates an empty batch.
    pub fn new() -> Self {
        Batch::default()
    }

    /// Sets `key` to `value`, without a time to live. Writes take effect in the order in which they
    /// were added.
    pub fn set(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> &mut Self {
        self.put(key.as_ref(), Some(value.as_ref()), Expiry::None)
    }

    /// Sets `key` to `value` with a time to live; see
    /// [`Flin::set_with_ttl`](crate::Flin::set_with_ttl).
    pub fn set_with_ttl(
        &mut self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> &mut Self {
        self.put(key.as_ref(), Some(value.as_ref()), Expiry::In(ttl_ms(ttl)))
    }

    /// Deletes `key` if it exists.
    pub fn delete(&mut self, key: impl AsRef<[u8]>) -> &mut Self {
        self.put(key.as_ref(), None, Expiry::None)
    }

    /// Returns the number of writes in the batch.
    pub fn len(&self) -> usize {
        self.writes.len()
    }

    /// Returns whether the batch contains no writes.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// Creates a batch that sets or deletes a single key.
    pub(crate) fn of(key: &[u8], value: Option<&[u8]>, ttl: Option<Duration>) -> Batch {
        let mut batch = Batch::new();
        batch.put(key, value, ttl.map_or(Expiry::None, |ttl| Expiry::In(ttl_ms(ttl))));
        batch
    }

    pub(crate) fn put(&mut self, key: &[u8], value: Option<&[u8]>, expiry: Expiry) -> &mut Self {
        self.refusal = self.refusal.or(check_pair(key, value.unwrap_or_default()).err());

        let value = value.map(|value| {
            let start = self.command.set(key, value, expiry);
            let range = start..start + value.len();
            let position = self.writes.len() as u32;
            NewValue { range, expiry, checksum: crc32fast::hash(value), position }
        });
        if value.is_none() {
            self.command.delete(key);
        }
        self.writes.push(KeyWrite { key: record_key(key), value });
        self
    }

    /// Checks the size limits, then sorts the writes by key and keeps only the last write to each
    /// key.
    pub(crate) fn seal(&mut self) -> Result<(), Refusal> {
        if self.writes.len() > 1 {
            if self.command.size_bytes() > COMMAND_BYTES_MAX {
                return Err(Refusal::BatchTooLarge);
            }

            // Reverse first, so that the stable sort puts each key's last write first and
            // `dedup_by` keeps it.
            self.writes.reverse();
            self.writes.sort_by(|a, b| a.key.cmp(&b.key));
            self.writes.dedup_by(|a, b| a.key == b.key);
        }
        self.refusal.map_or(Ok(()), Err)
    }
}

pub(crate) fn bytes(bytes: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(bytes.as_ref())
}

/// Converts `ttl` to milliseconds, rounding up. The result is at least 1, because zero would delete
/// the key.
pub(crate) fn ttl_ms(ttl: Duration) -> i64 {
    let ms = ttl.as_nanos().div_ceil(1_000_000).clamp(1, TTL_MS_MAX);
    i64::try_from(ms).expect("the clamped TTL fits in an i64")
}

/// Returns the engine key of the record for `key`.
pub(crate) fn record_key(key: &[u8]) -> Bytes {
    EngineKey::Data(key).to_bytes(PARTITION)
}
