//! Read and write operations on whole databases.

use bytes::Bytes;

use crate::codec::wire;
use crate::database::Database;
use crate::keys::Kind;
use crate::refusal::{Refusal, check_key, check_pattern};

/// The amount by which a partition's time may run ahead of the clock. If it gets further ahead, it
/// has to be [reset](DatabaseWrite::ResetTime).
pub const CLOCK_TOLERANCE_MS: u64 = 5_000;

/// A read of the contents of a partition's databases.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DatabaseRead {
    /// Returns `Int`: the number of keys.
    Count(Database) = 1,
    /// Works like [`Read::ScanByHash`](crate::operation::Read::ScanByHash), but in any database.
    /// The pattern and the returned keys do not include the database prefix.
    Scan {
        database: Database,
        position: u64,
        count: u32,
        pattern: Option<Bytes>,
        kind: Option<Kind>,
    } = 2,
    /// Returns an `Array` with three `Int`s for each client database: the number of keys, the
    /// approximate number of keys with an expiry, and the approximate sum of their remaining times
    /// to live in milliseconds.
    Statistics = 3,
    /// Returns `Int`: the combined size of the key, its record and its elements, in bytes. Returns
    /// `Nil` if the key does not exist.
    Size(Bytes) = 4,
    /// Returns an `Array` that contains the start of the next page (`Bytes` or `Nil`) and an
    /// `Array` of keys and folders in ascending order. Each item is an `Array` of its name, its
    /// `Type` (`None` for a folder), its expiry time or 0, and its size in bytes. With
    /// [`Browse::with_values`], the value follows as `Bytes` for a string and as `Nil` otherwise.
    Browse(Box<Browse>) = 5,
    /// Finds the queues, streams and topics in all databases, in hash order and without loading
    /// other values. Pass an empty `from` for the first page.
    ///
    /// Returns an `Array` that contains the start of the next page (`Bytes` or `Nil`), the number
    /// of examined keys, and an `Array` of results. Each result is an `Array` of its stored key,
    /// its `Type`, and an `Array` of `Int`s. For a queue, these are its
    /// [lengths](crate::operation::QueueRead::Lengths). For a stream, they are its numbers of
    /// entries, bytes and consumer groups.
    Catalog { from: Bytes } = 6,
}

/// A request for one page of the keys under a prefix, presented like files in folders. Names do not
/// include the database prefix.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Browse {
    /// The database to browse.
    pub database: Database,
    /// The prefix that all returned names share.
    pub prefix: Bytes,
    /// The folder separator. A name that contains this byte after the prefix is in a folder, whose
    /// name ends at the first such byte.
    pub delimiter: Option<u8>,
    /// The name at which the page starts.
    pub from: Bytes,
    /// The number of keys and folders to examine, clamped to between 1 and 500.
    pub count: u32,
    /// Whether to return the values of strings.
    pub with_values: bool,
}

/// One step of emptying, measuring or shrinking a partition's databases, or of resetting its time.
/// From feature level 3, a flush of all partitions runs as a transaction instead.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DatabaseWrite {
    /// Empties one database, or all client databases if `None`, unless the partition also contains
    /// other keys. Returns an `Array` with the numbers of the databases that still have to be
    /// emptied key by key.
    Flush(Option<Database>) = 1 | 2,
    /// Removes the given keys, even if they are queues with several shards. Returns `Ok`.
    Remove(Vec<Bytes>) = 3,
    /// Counts the bytes of the next batch of keys that predate feature level 3. Returns `Ok`.
    CountBytes = 4,
    /// Removes keys for as long as the partition is known to be too large. Returns `Int`: the
    /// number of removed keys.
    Evict {
        /// The candidate keys, in eviction order.
        keys: Vec<Bytes>,
        /// The [size](crate::keys::PartitionState::data_bytes) at which eviction stops.
        down_to_bytes: u64,
        /// See [`Record::is_evictable`](crate::keys::Record::is_evictable).
        all_keys: bool,
    } = 5,
    /// Resets the partition's time to the command's timestamp if it is more than `tolerance_ms`
    /// ahead. Returns `Int`: the number of milliseconds by which the time moved back.
    ResetTime { tolerance_ms: u64 } = 6,
}

impl DatabaseRead {
    pub(crate) fn keys(&self) -> &[Bytes] {
        if let DatabaseRead::Size(key) = self { std::slice::from_ref(key) } else { &[] }
    }

    /// Validates the read's arguments other than its keys.
    pub(crate) fn check(&self) -> Result<(), Refusal> {
        match self {
            DatabaseRead::Scan { pattern: Some(pattern), .. } => check_pattern(pattern),
            DatabaseRead::Browse(browse) => check_key(&browse.prefix),
            _ => Ok(()),
        }
    }
}

impl DatabaseWrite {
    pub(crate) fn keys(&self) -> &[Bytes] {
        if let DatabaseWrite::Remove(keys) | DatabaseWrite::Evict { keys, .. } = self {
            keys
        } else {
            &[]
        }
    }
}
