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
}

/// A step of emptying databases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DatabaseWrite {
    /// Empties a database, or with `None` all those of clients, unless the partition has other keys too. Returns an `Array` with
    /// the numbers of the databases that still have to be emptied key by key.
    Flush(Option<Database>),
    /// Removes these keys, even queues with several shards. Returns `Ok`.
    Remove(Vec<Bytes>),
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
            _ => return Err(error),
        })
    }
}

impl DatabaseWrite {
    pub(crate) fn keys(&self) -> &[Bytes] {
        if let DatabaseWrite::Remove(keys) = self { keys } else { &[] }
    }

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        match self {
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
            _ => return Err(error),
        })
    }
}
