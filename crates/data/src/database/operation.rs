//! The reads and writes of whole databases.

use bytes::Bytes;

use crate::codec::wire;
use crate::database::Database;
use crate::keys::Kind;
use crate::refusal::{Refusal, check_key, check_pattern};

/// How far the time of a partition may be ahead of the clock before it needs a
/// [reset](DatabaseWrite::ResetTime).
pub const CLOCK_TOLERANCE_MS: u64 = 5_000;

/// A read of what the databases of a partition hold.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DatabaseRead {
    /// Returns `Int`: the number of keys.
    Count(Database) = 1,
    /// As [`Read::ScanByHash`](crate::operation::Read::ScanByHash), in any database. Pattern and
    /// keys are without its prefix.
    Scan {
        database: Database,
        position: u64,
        count: u32,
        pattern: Option<Bytes>,
        kind: Option<Kind>,
    } = 2,
    /// Returns an `Array` with three `Int`s for each database of clients: its keys, about how many
    /// of them expire, and about how many milliseconds these have left in total.
    Statistics = 3,
    /// Returns `Int`: the bytes of this key, its record and its elements; or `Nil`.
    Size(Bytes) = 4,
    /// Returns an `Array` of where the next page begins (`Bytes`, or `Nil`) and an `Array` of keys
    /// and folders in ascending order. Each is an `Array` of its name, its `Type` (`None`: a
    /// folder), its expiry or 0, and its size in bytes. With [`Browse::with_values`] the value
    /// follows: `Bytes` for a string, else `Nil`.
    Browse(Box<Browse>) = 5,
    /// Finds the queues, streams and topics of all databases, in hash order and without loading
    /// other values. Returns an `Array` of where the next page begins (`Bytes`, or `Nil`), how many
    /// keys were examined, and an `Array` of what was found. Each is an `Array` of its stored key,
    /// its `Type`, and an `Array` of `Int`: the [lengths](crate::operation::QueueRead::Lengths) of
    /// a queue; the entries, bytes and groups of a stream. The first page begins at an empty
    /// `from`.
    Catalog { from: Bytes } = 6,
}

/// A page of the keys below a prefix, as if they were files in folders. Names are without the
/// prefix of the database.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Browse {
    /// The database.
    pub database: Database,
    /// What all names begin with.
    pub prefix: Bytes,
    /// The names that have this byte behind the prefix are in a folder, whose name ends with the
    /// first such byte.
    pub delimiter: Option<u8>,
    /// The first name.
    pub from: Bytes,
    /// How many keys and folders to examine, clamped to 1 to 500.
    pub count: u32,
    /// Whether the values of strings are returned.
    pub with_values: bool,
}

/// A step of emptying, measuring or shrinking the databases of one partition, or of setting its
/// time. From feature level 3 on, a flush of all partitions is a transaction instead.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DatabaseWrite {
    /// Empties a database, or with `None` all those of clients, unless the partition has other keys
    /// too. Returns an `Array` with the numbers of the databases that still have to be emptied key
    /// by key.
    Flush(Option<Database>) = 1 | 2,
    /// Removes these keys, even queues with several shards. Returns `Ok`.
    Remove(Vec<Bytes>) = 3,
    /// Counts the bytes of some more keys from before feature level 3. Returns `Ok`.
    CountBytes = 4,
    /// Removes keys while the partition is known to be too large. Returns `Int`: how many.
    Evict {
        /// The candidates, first to last.
        keys: Vec<Bytes>,
        /// The [size](crate::keys::PartitionState::data_bytes) at which it stops.
        down_to_bytes: u64,
        /// See [`Record::is_evictable`](crate::keys::Record::is_evictable).
        all_keys: bool,
    } = 5,
    /// Sets the partition's time back to the timestamp of its command, if it is more than
    /// `tolerance_ms` ahead. Returns `Int`: by how many milliseconds.
    ResetTime { tolerance_ms: u64 } = 6,
}

impl DatabaseRead {
    pub(crate) fn keys(&self) -> &[Bytes] {
        if let DatabaseRead::Size(key) = self { std::slice::from_ref(key) } else { &[] }
    }

    /// Checks what it has besides its keys.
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
