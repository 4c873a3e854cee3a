//! Lets `WATCH` detect that an absent key existed at some point in the meantime.
//!
//! An absent key has no record that could hold a version, so a partition keeps track of removals.
//!
//! From feature level 6, each removal appends the key's hash to the partition's removal log, and
//! the version of an absent key is a position in that log. The key is unchanged if the log does not
//! contain its hash behind that position. The log keeps the last [`HISTORY`] hashes, in a ring of
//! chunks. Its head row holds the log's length and the chunk that is not full yet. The log
//! starts with the first removal, or earlier with a command in an empty partition.
//!
//! A flush removes keys without listing them, and a reset of the partition's time revives expired
//! keys. Both append a marker instead of hashes, and the past of the affected keys is unknown.
//!
//! At feature levels 3 to 5, each removal writes a new stamp to one of 4,096 buckets instead, which
//! changes the versions of all absent keys in that bucket, and a flush stamps the whole partition.

use std::collections::BTreeMap;

use bytes::Bytes;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::database::Database;
use crate::keys::{EngineKey, Record, hash_of, unreadable_record};
use flin_storage::engine::{Edit, Reader, Result, WriteBatch};
use flin_storage::ids::{PartitionId, Timestamp};

/// The number of buckets, which are the first rows.
const BUCKETS: u64 = 4096;

/// The first row of the ring.
const RING_ROW: u16 = 0x8000;

/// The log's head row.
const HEAD_ROW: u16 = u16::MAX - 1;

/// The row of the stamp for all keys.
const ALL_KEYS_ROW: u16 = u16::MAX;

/// The marker of a reset of the partition's time.
const TIME_RESET_MARKER: u64 = u64::MAX;

const CHUNK_HASHES: u64 = 32;
const RING_CHUNKS: u64 = 2048;

/// The number of removals in a partition across which an absent key can be watched.
const HISTORY: u64 = CHUNK_HASHES * RING_CHUNKS;

/// The version of an absent key adds its log position, shifted by this many bits, to its stamps.
/// The lowest bit is unused, because a `Prepare` carries version 0 as 1.
const POSITION_SHIFT: u32 = 2;

/// The bit of a version that says that the key has expired, but its removal is not logged yet.
const EXPIRED: u64 = 0b10;

/// What has happened to a key since it had a given version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Since {
    Unchanged,
    Changed,
    /// The key is absent, and the log has a marker behind the version or no longer reaches it.
    Unknown,
}

/// The removals of a run, which are not in the engine yet.
#[derive(Default)]
pub(crate) struct PendingRemovals {
    /// The new stamps, by row.
    stamps: BTreeMap<u16, u64>,
    /// The hashes to append to the log.
    hashes: Vec<u64>,
    /// Whether the log exists from this run on, even if it is empty.
    has_log: bool,
}

impl PendingRemovals {
    /// The pending removals of a reader that is not part of a run.
    pub const NONE: &'static Self =
        &Self { stamps: BTreeMap::new(), hashes: Vec::new(), has_log: false };

    /// Starts the log unless it exists.
    pub fn start_log(&mut self) {
        self.has_log = true;
    }

    /// Appends a removed key to the log.
    pub fn log(&mut self, key: &[u8]) {
        self.append(xxh3_64(key));
    }

    /// Logs that all keys of `database` were removed.
    pub fn log_flush(&mut self, database: Database) {
        self.append(flush_marker(database));
    }

    /// Logs that the partition's time has moved back.
    pub fn log_time_reset(&mut self) {
        self.append(TIME_RESET_MARKER);
    }

    fn append(&mut self, hash: u64) {
        self.start_log();
        self.hashes.push(hash);
    }

    /// Returns the hashes that the run has logged.
    pub fn hashes(&self) -> &[u64] {
        &self.hashes
    }

    /// Stamps the bucket of a key that the write with `version` removes, or that has `expired`.
    pub fn stamp_bucket(&mut self, key: &[u8], version: u64, expired: Option<Timestamp>) {
        self.stamps.insert(bucket_of(key), expired.map_or(version, |at| expiry_stamp(key, at)));
    }

    /// Changes the versions of all absent keys, for the write with `version`.
    pub fn stamp_all_keys(&mut self, version: u64) {
        self.stamps.insert(ALL_KEYS_ROW, version);
    }
}

/// The removals of a partition: those in `reader`, followed by the `pending` ones.
pub(crate) struct Removals<'a> {
    pub reader: &'a dyn Reader,
    pub partition: PartitionId,
    pub pending: &'a PendingRemovals,
}

/// The content of the head row.
#[derive(Default)]
struct Head {
    /// The number of hashes that were ever logged.
    length: u64,
    /// The hashes behind the last full chunk.
    tail: Vec<u64>,
}

impl Removals<'_> {
    /// Returns the version of a key that has no record or has an `expired` record. The version is 0
    /// below feature level 3.
    pub fn absent_mark(&self, key: &[u8], expired: Option<&Record>) -> Result<u64> {
        self.mark_at(self.head()?.as_ref(), self.base(key)?, key, expired)
    }

    /// Works like [`Removals::absent_mark`], given the log's `head` and the key's `base`.
    fn mark_at(
        &self,
        head: Option<&Head>,
        base: u64,
        key: &[u8],
        expired: Option<&Record>,
    ) -> Result<u64> {
        if head.is_none() && !self.pending.has_log {
            return match expired {
                Some(Record { version: Some(_), expires: Some(at), .. }) => {
                    self.with_flush_stamp(expiry_stamp(key, *at))
                }
                _ => Ok(base),
            };
        }

        let length = head.map_or(0, |head| head.length) + self.pending.hashes.len() as u64;
        let flag = if expired.is_some() { EXPIRED } else { 0 };
        Ok(base.wrapping_add(length << POSITION_SHIFT | flag))
    }

    /// Returns what has happened since `mark` to a key that has no record or an `expired` record.
    pub fn since(&self, key: &[u8], expired: Option<&Record>, mark: u64) -> Result<Since> {
        let head = self.head()?;
        let base = self.base(key)?;
        if self.mark_at(head.as_ref(), base, key, expired)?.max(1) == mark.max(1) {
            return Ok(Since::Unchanged);
        }

        // The position is far behind the log's end if `mark` is the hash of a record, or if one of
        // the key's stamps has changed.
        let head = head.unwrap_or_default();
        let length = head.length + self.pending.hashes.len() as u64;
        let offset = mark.wrapping_sub(base);
        let position = offset >> POSITION_SHIFT;
        if position > length {
            return Ok(Since::Changed);
        }
        if length - position > HISTORY {
            return Ok(Since::Unknown);
        }

        // An expired record counts as removed, so logging its removal later changes nothing.
        let logged = self.logged_from(&head, position)?;
        let hash = xxh3_64(key);
        let logged_removals = logged.iter().filter(|logged| **logged == hash).count();
        let removals = logged_removals + usize::from(expired.is_some());
        let expected = usize::from(offset & EXPIRED != 0);
        if removals > expected {
            return Ok(Since::Changed);
        }

        // A flush may have removed the key without logging it. A reset of the time may have revived
        // the record that had expired at `mark`.
        let was_flushed = logged.contains(&flush_marker(Database::of(key)));
        if was_flushed || (expected > 0 && logged.contains(&TIME_RESET_MARKER)) {
            return Ok(Since::Unknown);
        }
        Ok(if removals == expected { Since::Unchanged } else { Since::Changed })
    }

    /// Adds the edits that store the pending removals. The resulting rows do not depend on how the
    /// removals were divided into runs.
    pub fn store(&self, out: &mut WriteBatch) -> Result<()> {
        let mut put = |row, numbers: &[u64]| {
            let value: Vec<u8> = numbers.iter().flat_map(|number| number.to_be_bytes()).collect();
            let key = EngineKey::Removal(row).to_bytes(self.partition);
            out.edits.push(Edit::Put { key, value: Bytes::from(value) });
        };

        for (row, stamp) in &self.pending.stamps {
            put(*row, &[*stamp]);
        }
        if !self.pending.has_log {
            return Ok(());
        }
        let head = self.head()?;
        if head.is_some() && self.pending.hashes.is_empty() {
            return Ok(());
        }

        let Head { length, tail: mut hashes } = head.unwrap_or_default();
        hashes.extend(&self.pending.hashes);
        let (chunks, tail) = hashes.as_chunks::<{ CHUNK_HASHES as usize }>();
        let overwritten = chunks.len().saturating_sub(RING_CHUNKS as usize);
        for (number, chunk) in (length / CHUNK_HASHES..).zip(chunks).skip(overwritten) {
            put(ring_row(number), chunk);
        }

        put(HEAD_ROW, &[&[length + self.pending.hashes.len() as u64], tail].concat());
        Ok(())
    }

    /// Returns the log from `position` on.
    fn logged_from(&self, head: &Head, position: u64) -> Result<Vec<u64>> {
        let full_chunks = head.length / CHUNK_HASHES;
        let first_chunk = full_chunks.min(position / CHUNK_HASHES);

        let mut logged = Vec::new();
        for number in first_chunk..full_chunks {
            let chunk = self.row(ring_row(number))?;
            if chunk.len() as u64 != CHUNK_HASHES {
                return Err(unreadable_record(self.partition));
            }
            logged.extend(chunk);
        }
        logged.extend(&head.tail);
        logged.extend(&self.pending.hashes);

        logged.drain(..(position - first_chunk * CHUNK_HASHES) as usize);
        Ok(logged)
    }

    /// Returns the part of an absent key's version that comes from stamps.
    fn base(&self, key: &[u8]) -> Result<u64> {
        self.with_flush_stamp(self.stamp(bucket_of(key))?)
    }

    fn with_flush_stamp(&self, stamp: u64) -> Result<u64> {
        Ok(match (stamp, self.stamp(ALL_KEYS_ROW)?) {
            (0, 0) => 0,
            (stamp, flush) => xxh3_64_with_seed(&stamp.to_be_bytes(), flush),
        })
    }

    fn stamp(&self, row: u16) -> Result<u64> {
        if let Some(stamp) = self.pending.stamps.get(&row) {
            return Ok(*stamp);
        }
        match self.row(row)?[..] {
            [] => Ok(0),
            [stamp] => Ok(stamp),
            _ => Err(unreadable_record(self.partition)),
        }
    }

    /// Returns the head row, or `None` if the log has not started.
    fn head(&self) -> Result<Option<Head>> {
        match &self.row(HEAD_ROW)?[..] {
            [] => Ok(None),
            [length, tail @ ..] if tail.len() as u64 == length % CHUNK_HASHES => {
                Ok(Some(Head { length: *length, tail: tail.to_vec() }))
            }
            _ => Err(unreadable_record(self.partition)),
        }
    }

    /// Returns the numbers in a row, or none if the row does not exist.
    fn row(&self, row: u16) -> Result<Vec<u64>> {
        let bytes = self.reader.get(&EngineKey::Removal(row).to_bytes(self.partition))?;
        match bytes.unwrap_or_default().as_chunks() {
            (numbers, []) => Ok(numbers.iter().copied().map(u64::from_be_bytes).collect()),
            _ => Err(unreadable_record(self.partition)),
        }
    }
}

fn flush_marker(database: Database) -> u64 {
    u64::from(database.number())
}

fn ring_row(chunk: u64) -> u16 {
    RING_ROW + (chunk % RING_CHUNKS) as u16
}

fn bucket_of(key: &[u8]) -> u16 {
    (hash_of(key) % BUCKETS) as u16
}

/// Returns the bucket stamp for an expired key. The stamp is known before the record is removed, so
/// the removal itself does not change the key's version.
fn expiry_stamp(key: &[u8], expires: Timestamp) -> u64 {
    xxh3_64_with_seed(key, expires.0)
}
