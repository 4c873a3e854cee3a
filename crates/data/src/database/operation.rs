//! The reads and writes of whole databases, and their binary form.

use bytes::Bytes;

use crate::codec::{Decoder, Malformed, put_byte_strings, put_bytes, put_optional, put_varint};
use crate::database::Database;
use crate::keys::Kind;
use crate::limits::PATTERN_BYTES_MAX;
use crate::refusal::{Refusal, check_key};

/// A read of what the databases of a partition hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DatabaseRead {
    /// Returns `Int`: the number of keys.
    Count(Database),
    /// As [`Read::ScanByHash`](crate::operation::Read::ScanByHash), in any database. Pattern and keys are without its prefix.
    Scan {
        /// The database.
        database: Database,
        /// Where the page begins.
        position: u64,
        /// How many keys to examine.
        count: u32,
        /// A glob pattern.
        pattern: Option<Bytes>,
        /// Only keys of this data type.
        kind: Option<Kind>,
    },
    /// Returns an `Array` with three `Int`s for each database of clients: its keys, about how many of them expire, and about how
    /// many milliseconds these have left in total.
    Statistics,
    /// Returns `Int`: the bytes of this key, its record and its elements; or `Nil`.
    Size(Bytes),
    /// Returns an `Array` of where the next page begins (`Bytes`, or `Nil`) and an `Array` of keys and folders in ascending order.
    /// Each is an `Array` of its name, its `Type` (`None`: a folder), its expiry or 0, and its size in bytes.
    /// With [`Browse::with_values`] the value follows: `Bytes` for a string, else `Nil`.
    Browse(Box<Browse>),
    /// Finds the queues, streams and topics of all databases, in hash order and without loading other values. Returns an `Array`
    /// of where the next page begins (`Bytes`, or `Nil`), how many keys were examined, and an `Array` of what was found. Each is an
    /// `Array` of its stored key, its `Type`, and an `Array` of `Int`: the [lengths](crate::operation::QueueRead::Lengths) of
    /// a queue; the entries, bytes and groups of a stream.
    Catalog {
        /// Where the page begins; empty for the first.
        from: Bytes,
    },
}

/// A page of the keys below a prefix, as if they were files in folders. Names are without the prefix of the database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Browse {
    /// The database.
    pub database: Database,
    /// What all names begin with.
    pub prefix: Bytes,
    /// The names that have this byte behind the prefix are in a folder, whose name ends with the first such byte.
    pub delimiter: Option<u8>,
    /// The first name.
    pub from: Bytes,
    /// How many keys and folders to examine, clamped to 1 to 500.
    pub count: u32,
    /// Whether the values of strings are returned.
    pub with_values: bool,
}

/// A step of emptying, measuring or shrinking the databases of one partition, or of setting its time. From feature level 3 on, a flush of all partitions is a transaction instead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DatabaseWrite {
    /// Empties a database, or with `None` all those of clients, unless the partition has other keys too. Returns an `Array` with
    /// the numbers of the databases that still have to be emptied key by key.
    Flush(Option<Database>),
    /// Removes these keys, even queues with several shards. Returns `Ok`.
    Remove(Vec<Bytes>),
    /// Counts the bytes of some more keys from before feature level 3. Returns `Ok`.
    CountBytes,
    /// Removes keys while the partition is known to be too large. Returns `Int`: how many.
    Evict {
        /// The candidates, first to last.
        keys: Vec<Bytes>,
        /// The [size](crate::keys::PartitionState::data_bytes) at which it stops.
        down_to_bytes: u64,
        /// See [`Record::is_evictable`](crate::keys::Record::is_evictable).
        all_keys: bool,
    },
    /// Sets the partition's time back to the timestamp of its command. Returns `Int`: by how many milliseconds.
    ResetTime {
        /// A time that is no further ahead stays.
        tolerance_ms: u64,
    },
}

impl DatabaseRead {
    pub(crate) fn keys(&self) -> &[Bytes] {
        if let DatabaseRead::Size(key) = self { std::slice::from_ref(key) } else { &[] }
    }

    pub(crate) fn check(&self) -> Result<(), Refusal> {
        match self {
            DatabaseRead::Scan { pattern: Some(pattern), .. }
                if pattern.len() > PATTERN_BYTES_MAX =>
            {
                Err(Refusal::PatternTooLong)
            }
            DatabaseRead::Browse(browse) => check_key(&browse.prefix),
            _ => self.keys().iter().try_for_each(check_key),
        }
    }

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        match self {
            DatabaseRead::Count(database) => out.extend([1, database.number()]),
            DatabaseRead::Scan { database, position, count, pattern, kind } => {
                out.extend([2, database.number()]);
                put_varint(out, *position);
                put_varint(out, u64::from(*count));
                put_optional(out, pattern.as_ref());
                out.push(kind.is_some().into());
                kind.iter().for_each(|kind| kind.put(out));
            }
            DatabaseRead::Statistics => out.push(3),
            DatabaseRead::Size(key) => {
                out.push(4);
                put_bytes(out, key);
            }
            DatabaseRead::Browse(browse) => {
                out.extend([5, browse.database.number()]);
                put_bytes(out, &browse.prefix);
                out.push(browse.delimiter.is_some().into());
                out.extend(browse.delimiter);
                put_bytes(out, &browse.from);
                put_varint(out, u64::from(browse.count));
                out.push(browse.with_values.into());
            }
            DatabaseRead::Catalog { from } => {
                out.push(6);
                put_bytes(out, from);
            }
        }
    }

    pub(crate) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("read of a database");
        Ok(match input.byte()? {
            1 => DatabaseRead::Count(Database::take(input)?),
            2 => DatabaseRead::Scan {
                database: Database::take(input)?,
                position: input.varint()?,
                count: input.small()?,
                pattern: input.optional()?,
                kind: if input.flag()? { Some(Kind::take(input)?) } else { None },
            },
            3 => DatabaseRead::Statistics,
            4 => DatabaseRead::Size(input.bytes()?),
            5 => DatabaseRead::Browse(Box::new(Browse {
                database: Database::take(input)?,
                prefix: input.bytes()?,
                delimiter: if input.flag()? { Some(input.byte()?) } else { None },
                from: input.bytes()?,
                count: input.small()?,
                with_values: input.flag()?,
            })),
            6 => DatabaseRead::Catalog { from: input.bytes()? },
            _ => return Err(error),
        })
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

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        match self {
            DatabaseWrite::CountBytes => out.push(4),
            DatabaseWrite::Evict { keys, down_to_bytes, all_keys } => {
                out.push(5);
                put_byte_strings(out, keys);
                put_varint(out, *down_to_bytes);
                out.push(u8::from(*all_keys));
            }
            DatabaseWrite::ResetTime { tolerance_ms } => {
                out.push(6);
                put_varint(out, *tolerance_ms);
            }
            DatabaseWrite::Flush(None) => out.push(1),
            DatabaseWrite::Flush(Some(database)) => out.extend([2, database.number()]),
            DatabaseWrite::Remove(keys) => {
                out.push(3);
                put_byte_strings(out, keys);
            }
        }
    }

    pub(crate) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("write of a database");
        Ok(match input.byte()? {
            1 => DatabaseWrite::Flush(None),
            2 => DatabaseWrite::Flush(Some(Database::take(input)?)),
            3 => DatabaseWrite::Remove(input.byte_strings()?),
            4 => DatabaseWrite::CountBytes,
            5 => DatabaseWrite::Evict {
                keys: input.byte_strings()?,
                down_to_bytes: input.varint()?,
                all_keys: input.flag()?,
            },
            6 => DatabaseWrite::ResetTime { tolerance_ms: input.varint()? },
            _ => return Err(error),
        })
    }
}
