//! Batches: writes that are done atomically.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use flin_data::command::CommandBuilder;
use flin_data::keys::EngineKey;
use flin_data::operation::{COMMAND_BYTES_MAX, Expiry, Refusal, check_pair};
use flin_storage::ids::PartitionId;

/// All keys are in a cluster's first partition.
pub(crate) const PARTITION: PartitionId = PartitionId(0);

/// The longest time to live, about 146 million years. Longer ones are shortened to it.
const TTL_MS_MAX: u128 = i64::MAX as u128 / 2;

/// Writes that are done atomically: readers see all of them or none, and so it is after a crash.
///
/// All keys and values of a batch together take at most [`BATCH_BYTES_MAX`](crate::BATCH_BYTES_MAX)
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
    /// Its entry of the log, which is so made before any lock is taken.
    pub(crate) command: CommandBuilder,
    pub(crate) writes: Vec<KeyWrite>,
    /// The first limit that a write exceeds.
    refusal: Option<Refusal>,
}

/// What a batch does with one key.
#[derive(Clone, Debug)]
pub(crate) struct KeyWrite {
    /// The engine key of its record.
    pub key: Bytes,
    /// `None` deletes it.
    pub value: Option<NewValue>,
}

#[derive(Clone, Debug)]
pub(crate) struct NewValue {
    /// Its positions in the command.
    pub range: Range<usize>,
    pub expiry: Expiry,
    pub checksum: u32,
}

impl Batch {
    /// An empty batch.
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

    /// The number of writes.
    pub fn len(&self) -> usize {
        self.writes.len()
    }

    /// Whether there are no writes.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// A batch that sets or deletes one key.
    pub(crate) fn of(key: &[u8], value: Option<&[u8]>, ttl: Option<Duration>) -> Batch {
        let mut batch = Batch::new();
        batch.put(key, value, ttl.map_or(Expiry::None, |ttl| Expiry::In(ttl_ms(ttl))));
        batch
    }

    pub(crate) fn put(&mut self, key: &[u8], value: Option<&[u8]>, expiry: Expiry) -> &mut Self {
        self.refusal = self.refusal.or(check_pair(key, value.unwrap_or_default()).err());

        let value = value.map(|value| {
            let start = self.command.set(key, value, expiry);
            NewValue { range: start..start + value.len(), expiry, checksum: crc32fast::hash(value) }
        });
        if value.is_none() {
            self.command.delete(key);
        }
        self.writes.push(KeyWrite { key: record_key(key), value });
        self
    }

    /// Checks the limits, and leaves the last write of each key, in the order of the keys.
    pub(crate) fn seal(&mut self) -> Result<(), Refusal> {
        if self.writes.len() > 1 {
            if self.command.size_bytes() > COMMAND_BYTES_MAX {
                return Err(Refusal::BatchTooLarge);
            }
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

/// `ttl` in milliseconds, rounded up and at least one: zero would delete the key.
pub(crate) fn ttl_ms(ttl: Duration) -> i64 {
    let ms = ttl.as_nanos().div_ceil(1_000_000).clamp(1, TTL_MS_MAX);
    i64::try_from(ms).expect("it is at most half of that")
}

/// The engine key of the record of `key`.
pub(crate) fn record_key(key: &[u8]) -> Bytes {
    EngineKey::Data(key).to_bytes(PARTITION)
}
