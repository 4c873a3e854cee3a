//! Reads of a partition.

use bytes::Bytes;

use crate::codec::{
    self, Decoder, Malformed, Wire, put_byte_strings, put_bytes, put_optional, put_signed,
    put_varint,
};
use crate::database::operation::DatabaseRead;
use crate::event::ChangesRequest;
use crate::keys::Kind;
use crate::limits::PATTERN_BYTES_MAX;
use crate::list::operation::ListRead;
use crate::members::operation::MembersRead;
use crate::operation::{WaitFor, WaiterRequest};
use crate::queue::operation::QueueRead;
use crate::refusal::{Refusal, check_key};
use crate::sorted_set::operation::SortedSetRead;
use crate::stream::operation::StreamRead;
use crate::string::content::BitmapRead;
use crate::topic::operation::TopicRead;
use crate::transaction::operation::TransactionRead;

/// The unit of a time to live or an expiry in a reply. Seconds are rounded to the nearest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TtlUnit {
    /// Seconds.
    Seconds,
    /// Milliseconds.
    Milliseconds,
}

/// A read of a partition. Reads of a string's value are refused if the key holds another data type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Read {
    /// Returns `Bytes`: the value, or `Nil`.
    Get {
        /// The key.
        key: Bytes,
    },
    /// Returns an `Array` of the value and the time to live as `Int` milliseconds (`Nil` without an expiry), or `Nil`.
    GetWithTtl {
        /// The key.
        key: Bytes,
    },
    /// Returns an `Array` with a value or `Nil` for each key; `Nil` also for other data types than strings.
    GetMany {
        /// The keys.
        keys: Vec<Bytes>,
    },
    /// Returns `Int`: how many exist; a repeated key counts each time.
    Exists {
        /// The keys.
        keys: Vec<Bytes>,
    },
    /// Returns `Int`: the length of the value, 0 if absent.
    Length {
        /// The key.
        key: Bytes,
    },
    /// Returns `Bytes`: the part from `start` to `end`, both included and negative ones counted from the end,
    /// as in GETRANGE; it may be empty.
    GetRange {
        /// The key.
        key: Bytes,
        /// The first byte.
        start: i64,
        /// The last byte.
        end: i64,
    },
    /// Returns `Int`: -2 if the key is absent, -1 if it has no expiry.
    Ttl {
        /// The key.
        key: Bytes,
        /// The unit of the reply.
        unit: TtlUnit,
        /// True: the expiry since the Unix epoch; false: the remaining time to live.
        absolute: bool,
    },
    /// Returns `Type`.
    Type {
        /// The key.
        key: Bytes,
    },
    /// Returns `Int`: a hash of the key's record, by which [`Write::IfUnchanged`](super::Write::IfUnchanged) notices a change. That of
    /// an absent key is 0 below feature level 3; from there on it changes with each removal of the key.
    Mark {
        /// The key.
        key: Bytes,
    },
    /// Returns `Int`: the number of keys of database 0.
    Count,
    /// Returns `Keys`: the matching keys of database 0 from a hash `position` on. They are ordered by hash, so that a scan returns
    /// every key that exists all the while exactly once, whatever is written meanwhile.
    ScanByHash {
        /// Where the page begins; 0 for the first.
        position: u64,
        /// How many keys to examine before the page ends, clamped to 1 to
        /// [`crate::operation::SCAN_COUNT_MAX`].
        count: u32,
        /// A glob pattern as in Redis.
        pattern: Option<Bytes>,
        /// Only keys of this data type.
        kind: Option<Kind>,
    },
    /// Returns `Pairs`: the strings with `from <= key < to` in ascending order, with their values.
    ScanRange {
        /// The start of the range.
        from: Bytes,
        /// The end of the range, excluded; `None`: to the last key.
        to: Option<Bytes>,
        /// The most pairs, clamped to 1 to [`crate::operation::SCAN_COUNT_MAX`].
        limit: u32,
    },
    /// A read of the bits of a string.
    Bitmap {
        /// The key.
        key: Bytes,
        /// The read, which defines the reply.
        read: BitmapRead,
    },
    /// A read of the hash or the set at a key.
    Members {
        /// The key.
        key: Bytes,
        /// [`Kind::Hash`] or [`Kind::Set`].
        kind: Kind,
        /// The read, which defines the reply.
        read: MembersRead,
    },
    /// A read of the sorted set at a key.
    SortedSet {
        /// The key.
        key: Bytes,
        /// The read, which defines the reply.
        read: SortedSetRead,
    },
    /// A read of the queue at a key.
    Queue {
        /// The key.
        key: Bytes,
        /// The read, which defines the reply.
        read: QueueRead,
    },
    /// Returns `Int`: in how many milliseconds it may be available, 0 for now; `Nil`: not before something is added.
    Await {
        /// The key.
        key: Bytes,
        /// What to wait for.
        what: WaitFor,
        /// How long a node may wait for it before it replies, in milliseconds.
        ms: u32,
    },
    /// A read of the list at a key.
    List {
        /// The key.
        key: Bytes,
        /// The read, which defines the reply.
        read: ListRead,
    },
    /// A read of the stream at a key.
    Stream {
        /// The key.
        key: Bytes,
        /// The read, which defines the reply.
        read: StreamRead,
    },
    /// A read of the topic at a key.
    Topic {
        /// The key.
        key: Bytes,
        /// The read, which defines the reply.
        read: TopicRead,
    },
    /// A read of what databases hold.
    Database(DatabaseRead),
    /// A read for the coordinator of a transaction.
    Transaction(TransactionRead),
    /// A request of a blocked client to the leader.
    Waiter(Box<WaiterRequest>),
    /// Returns [`Changes`](crate::event::Changes). The state machine knows only the index; the leader adds the keys.
    Changes(ChangesRequest),
}

impl Read {
    /// The binary form of a list of reads.
    pub fn encode_all(reads: &[Read]) -> Bytes {
        codec::encode_all(reads)
    }

    /// The inverse of [`Read::encode_all`].
    ///
    /// # Errors
    /// [`Malformed`] for anything that it does not produce, and for a later version.
    pub fn decode_all(bytes: Bytes) -> Result<Vec<Read>, Malformed> {
        codec::decode_all(bytes)
    }

    /// Whether it only reads keys that it names.
    pub fn names_its_keys(&self) -> bool {
        if let Read::Database(read) = self {
            return !read.keys().is_empty();
        }
        !matches!(
            self,
            Read::Count
                | Read::ScanByHash { .. }
                | Read::ScanRange { .. }
                | Read::Await { .. }
                | Read::Transaction(_)
                | Read::Waiter(_)
                | Read::Changes(_)
        )
    }

    /// Checks the limits that do not depend on state.
    ///
    /// # Errors
    /// The refusal that the partition would return.
    pub fn check(&self) -> Result<(), Refusal> {
        match self {
            Read::Database(read) => read.check(),
            Read::Queue { key, read: QueueRead::Inspect(inspection) } => {
                check_key(key).and_then(|()| inspection.check())
            }
            Read::Get { key }
            | Read::GetWithTtl { key }
            | Read::Length { key }
            | Read::Bitmap { key, .. }
            | Read::GetRange { key, .. }
            | Read::Ttl { key, .. }
            | Read::Type { key }
            | Read::Mark { key }
            | Read::List { key, .. }
            | Read::Queue { key, .. }
            | Read::Await { key, .. } => check_key(key),
            Read::Members { kind, .. } if !kind.has_members() => Err(Refusal::WrongType),
            Read::Members { key, read, .. } => check_key(key).and_then(|()| read.check()),
            Read::SortedSet { key, read } => check_key(key).and_then(|()| read.check()),
            Read::Stream { key, read } => check_key(key).and_then(|()| read.check()),
            Read::Topic { key, read } => check_key(key).and_then(|()| read.check()),
            Read::GetMany { keys } | Read::Exists { keys } => keys.iter().try_for_each(check_key),
            Read::ScanByHash { pattern: Some(pattern), .. }
                if pattern.len() > PATTERN_BYTES_MAX =>
            {
                Err(Refusal::PatternTooLong)
            }
            Read::ScanRange { from, to, .. } => {
                check_key(from)?;
                to.as_ref().map_or(Ok(()), check_key)
            }
            Read::Waiter(request) => check_key(&request.key),
            Read::Transaction(read) => read.keys().iter().try_for_each(check_key),
            Read::ScanByHash { .. } | Read::Count | Read::Changes(_) => Ok(()),
        }
    }
}

impl Wire for Read {
    const VERSION: u8 = 1;

    fn put(&self, out: &mut Vec<u8>, _depth: u8) {
        match self {
            Read::Database(read) => {
                out.push(25);
                read.put(out);
            }
            Read::Get { key } => {
                out.push(1);
                put_bytes(out, key);
            }
            Read::GetWithTtl { key } => {
                out.push(2);
                put_bytes(out, key);
            }
            Read::GetMany { keys } => {
                out.push(3);
                put_byte_strings(out, keys);
            }
            Read::Exists { keys } => {
                out.push(4);
                put_byte_strings(out, keys);
            }
            Read::Length { key } => {
                out.push(5);
                put_bytes(out, key);
            }
            Read::GetRange { key, start, end } => {
                out.push(6);
                put_bytes(out, key);
                put_signed(out, *start);
                put_signed(out, *end);
            }
            Read::Ttl { key, unit, absolute } => {
                out.push(7);
                put_bytes(out, key);
                out.push(u8::from(*unit == TtlUnit::Milliseconds));
                out.push(u8::from(*absolute));
            }
            Read::Type { key } => {
                out.push(8);
                put_bytes(out, key);
            }
            Read::Mark { key } => {
                out.push(18);
                put_bytes(out, key);
            }
            Read::Waiter(request) => {
                out.push(29);
                request.put(out);
            }
            Read::Transaction(read) => {
                out.push(20);
                read.put(out);
            }
            Read::Bitmap { key, read } => {
                out.push(22);
                put_bytes(out, key);
                read.put(out);
            }
            Read::Changes(request) => {
                out.push(40);
                request.put(out);
            }
            Read::Count => out.push(9),
            Read::ScanByHash { position, count, pattern, kind } => {
                out.push(if kind.is_some() { 12 } else { 10 });
                put_varint(out, *position);
                put_varint(out, u64::from(*count));
                put_optional(out, pattern.as_ref());
                kind.iter().for_each(|kind| kind.put(out));
            }
            Read::ScanRange { from, to, limit } => {
                out.push(11);
                put_bytes(out, from);
                put_optional(out, to.as_ref());
                put_varint(out, u64::from(*limit));
            }
            Read::Members { key, kind, read } => {
                out.push(13);
                put_bytes(out, key);
                kind.put(out);
                read.put(out);
            }
            Read::List { key, read } => {
                out.push(14);
                put_bytes(out, key);
                read.put(out);
            }
            Read::Queue { key, read } => {
                out.push(15);
                put_bytes(out, key);
                read.put(out);
            }
            Read::Await { key, what, ms } => {
                out.push(16);
                put_bytes(out, key);
                what.put(out);
                put_varint(out, u64::from(*ms));
            }
            Read::Stream { key, read } => {
                out.push(17);
                put_bytes(out, key);
                read.put(out);
            }
            Read::SortedSet { key, read } => {
                out.push(21);
                put_bytes(out, key);
                read.put(out);
            }
            Read::Topic { key, read } => {
                out.push(19);
                put_bytes(out, key);
                read.put(out);
            }
        }
    }

    fn take(input: &mut Decoder, _depth: u8) -> Result<Self, Malformed> {
        let error = input.expected("read");
        Ok(match input.byte()? {
            1 => Read::Get { key: input.bytes()? },
            2 => Read::GetWithTtl { key: input.bytes()? },
            3 => Read::GetMany { keys: input.byte_strings()? },
            4 => Read::Exists { keys: input.byte_strings()? },
            5 => Read::Length { key: input.bytes()? },
            6 => {
                Read::GetRange { key: input.bytes()?, start: input.signed()?, end: input.signed()? }
            }
            7 => {
                let key = input.bytes()?;
                let unit = if input.flag()? { TtlUnit::Milliseconds } else { TtlUnit::Seconds };
                Read::Ttl { key, unit, absolute: input.flag()? }
            }
            8 => Read::Type { key: input.bytes()? },
            9 => Read::Count,
            number @ (10 | 12) => {
                let (position, count, pattern) =
                    (input.varint()?, input.small()?, input.optional()?);
                let kind = if number == 12 { Some(Kind::take(input)?) } else { None };
                Read::ScanByHash { position, count, pattern, kind }
            }
            11 => {
                let (from, to) = (input.bytes()?, input.optional()?);
                Read::ScanRange { from, to, limit: input.small()? }
            }
            13 => {
                let (key, kind) = (input.bytes()?, Kind::take_with_members(input)?);
                Read::Members { key, kind, read: MembersRead::take(input)? }
            }
            14 => Read::List { key: input.bytes()?, read: ListRead::take(input)? },
            15 => Read::Queue { key: input.bytes()?, read: QueueRead::take(input)? },
            16 => {
                let (key, what) = (input.bytes()?, WaitFor::take(input)?);
                Read::Await { key, what, ms: input.small()? }
            }
            17 => Read::Stream { key: input.bytes()?, read: StreamRead::take(input)? },
            18 => Read::Mark { key: input.bytes()? },
            19 => Read::Topic { key: input.bytes()?, read: TopicRead::take(input)? },
            22 => Read::Bitmap { key: input.bytes()?, read: BitmapRead::take(input)? },
            20 => Read::Transaction(TransactionRead::take(input)?),
            21 => Read::SortedSet { key: input.bytes()?, read: SortedSetRead::take(input)? },
            25 => Read::Database(DatabaseRead::take(input)?),
            29 => Read::Waiter(WaiterRequest::take(input)?.into()),
            40 => Read::Changes(ChangesRequest::take(input)?),
            _ => return Err(error),
        })
    }

    fn size_hint(&self) -> usize {
        let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        16 + match self {
            Read::Database(read) => read.keys().iter().map(Bytes::len).sum(),
            Read::Get { key }
            | Read::GetWithTtl { key }
            | Read::Length { key }
            | Read::GetRange { key, .. }
            | Read::Ttl { key, .. }
            | Read::Type { key }
            | Read::Mark { key } => key.len(),
            Read::GetMany { keys } | Read::Exists { keys } => {
                keys.iter().map(|key| key.len() + 4).sum()
            }
            Read::Members { key, read, .. } => key.len() + read.size_hint(),
            Read::SortedSet { key, read } => key.len() + read.size_hint(),
            Read::Bitmap { key, read } => key.len() + read.size_hint(),
            Read::Stream { key, read } => key.len() + read.size_hint(),
            Read::List { key, read } => key.len() + read.size_hint(),
            Read::Queue { key, .. } | Read::Topic { key, .. } | Read::Await { key, .. } => {
                key.len() + 20
            }
            Read::Waiter(request) => request.key.len() + 40,
            Read::Transaction(read) => read.keys().iter().map(|key| key.len() + 32).sum(),
            Read::Count | Read::Changes(_) => 0,
            Read::ScanByHash { pattern, .. } => length(pattern),
            Read::ScanRange { from, to, .. } => from.len() + length(to),
        }
    }
}
