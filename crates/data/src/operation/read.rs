//! Reads of a partition.

use bytes::Bytes;

use crate::codec::{self, Malformed, wire};
use crate::database::operation::DatabaseRead;
use crate::event::ChangesRequest;
use crate::keys::Kind;
use crate::list::operation::ListRead;
use crate::members::operation::{HashOrSet, MembersRead};
use crate::operation::{WaitFor, WaiterRequest};
use crate::queue::operation::QueueRead;
use crate::refusal::{Refusal, check_key, check_pattern};
use crate::sorted_set::operation::SortedSetRead;
use crate::stream::operation::StreamRead;
use crate::string::content::BitmapRead;
use crate::topic::operation::TopicRead;
use crate::transaction::operation::TransactionRead;

/// The unit of a time to live or an expiry in a reply. Seconds are rounded to the nearest.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TtlUnit {
    /// Seconds.
    Seconds = 0,
    /// Milliseconds.
    Milliseconds = 1,
}

/// A read of a partition. Reads of a string's value are refused if the key holds another data type.
/// Where a variant has a `read`, that defines the reply.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Read {
    /// Returns `Bytes`: the value, or `Nil`.
    Get { key: Bytes } = 1,
    /// Returns an `Array` of the value and the time to live as `Int` milliseconds (`Nil` without an
    /// expiry), or `Nil`.
    GetWithTtl { key: Bytes } = 2,
    /// Returns an `Array` with a value or `Nil` for each key; `Nil` also for other data types than
    /// strings.
    GetMany { keys: Vec<Bytes> } = 3,
    /// Returns `Int`: how many exist; a repeated key counts each time.
    Exists { keys: Vec<Bytes> } = 4,
    /// Returns `Int`: the length of the value, 0 if absent.
    Length { key: Bytes } = 5,
    /// Returns `Bytes`: the part from `start` to `end`, both included and negative ones counted
    /// from the end, as in GETRANGE; it may be empty.
    GetRange { key: Bytes, start: i64, end: i64 } = 6,
    /// Returns `Int`: the remaining time to live, or if `absolute` the expiry since the Unix epoch;
    /// -2 if the key is absent, -1 if it has no expiry.
    Ttl { key: Bytes, unit: TtlUnit, absolute: bool } = 7,
    /// Returns `Type`.
    Type { key: Bytes } = 8,
    /// Returns `Int`: a hash of the key's record, by which
    /// [`Write::IfUnchanged`](super::Write::IfUnchanged) notices a change. That of an absent key is
    /// 0 below feature level 3; from there on it changes with each removal of the key.
    Mark { key: Bytes } = 18,
    /// Returns `Int`: the number of keys of database 0.
    Count = 9,
    /// Returns `Keys`: the matching keys of database 0 from a hash `position` on. They are ordered
    /// by hash, so that a scan returns every key that exists all the while exactly once, whatever
    /// is written meanwhile.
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
    } = 10 | 12,
    /// Returns `Pairs`: the strings with `from <= key < to` in ascending order, with their values.
    ScanRange {
        from: Bytes,
        /// The end of the range, excluded; `None`: to the last key.
        to: Option<Bytes>,
        /// The most pairs, clamped to 1 to [`crate::operation::SCAN_COUNT_MAX`].
        limit: u32,
    } = 11,
    /// A read of the bits of a string.
    Bitmap { key: Bytes, read: BitmapRead } = 22,
    /// A read of the hash or the set at a key.
    Members {
        key: Bytes,
        #[wire(HashOrSet)]
        kind: Kind,
        read: MembersRead,
    } = 13,
    /// A read of the sorted set at a key.
    SortedSet { key: Bytes, read: SortedSetRead } = 21,
    /// A read of the queue at a key.
    Queue { key: Bytes, read: QueueRead } = 15,
    /// Returns `Int`: in how many milliseconds `what` may be available, 0 for now; `Nil`: not
    /// before something is added. A node may wait for `ms` milliseconds before it replies.
    Await { key: Bytes, what: WaitFor, ms: u32 } = 16,
    /// A read of the list at a key.
    List { key: Bytes, read: ListRead } = 14,
    /// A read of the stream at a key.
    Stream { key: Bytes, read: StreamRead } = 17,
    /// A read of the topic at a key.
    Topic { key: Bytes, read: TopicRead } = 19,
    /// A read of what databases hold.
    Database(DatabaseRead) = 25,
    /// A read for the coordinator of a transaction.
    Transaction(TransactionRead) = 20,
    /// A request of a blocked client to the leader.
    Waiter(Box<WaiterRequest>) = 29,
    /// Returns [`Changes`](crate::event::Changes). The state machine knows only the index; the
    /// leader adds the keys.
    Changes(ChangesRequest) = 40,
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
        if matches!(self, Read::Members { kind, .. } if !kind.has_members()) {
            return Err(Refusal::WrongType);
        }
        self.keys().iter().try_for_each(check_key)?;

        match self {
            Read::Database(read) => read.check(),
            Read::Queue { read: QueueRead::Inspect(inspection), .. } => inspection.check(),
            Read::Members { read, .. } => read.check(),
            Read::SortedSet { read, .. } => read.check(),
            Read::Stream { read, .. } => read.check(),
            Read::Topic { read, .. } => read.check(),
            Read::ScanByHash { pattern: Some(pattern), .. } => check_pattern(pattern),
            Read::ScanRange { from, to, .. } => to.iter().chain([from]).try_for_each(check_key),
            _ => Ok(()),
        }
    }
}
