//! The read operations that a partition serves.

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

/// The unit of a time to live or an expiry time in a reply. Seconds are rounded to the nearest
/// whole second.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TtlUnit {
    /// Seconds.
    Seconds = 0,
    /// Milliseconds.
    Milliseconds = 1,
}

/// A read operation on a partition. Reading a string's value fails if the key holds another data
/// type. If a variant has a `read` field, that field defines the reply.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Read {
    /// Returns `Bytes`: the value, or `Nil`.
    Get { key: Bytes } = 1,
    /// Returns an `Array` of the value and its time to live in milliseconds (an `Int`, or `Nil` if
    /// the key has no expiry). Returns `Nil` if the key is absent.
    GetWithTtl { key: Bytes } = 2,
    /// Returns an `Array` with the value of each key, or `Nil` for a key that is absent or does not
    /// hold a string.
    GetMany { keys: Vec<Bytes> } = 3,
    /// Returns `Int`: the number of keys that exist. A repeated key is counted each time.
    Exists { keys: Vec<Bytes> } = 4,
    /// Returns `Int`: the length of the value, or 0 if the key is absent.
    Length { key: Bytes } = 5,
    /// Returns `Bytes`: the substring from `start` to `end` inclusive, which may be empty. Negative
    /// offsets count from the end, as in GETRANGE.
    GetRange { key: Bytes, start: i64, end: i64 } = 6,
    /// Returns `Int`: the remaining time to live or, if `absolute` is set, the expiry time since
    /// the Unix epoch. Returns -2 if the key is absent and -1 if it has no expiry.
    Ttl { key: Bytes, unit: TtlUnit, absolute: bool } = 7,
    /// Returns `Type`: the key's data type.
    Type { key: Bytes } = 8,
    /// Returns `Int`: the key's version, which is a hash of its record. Below feature level 3, the
    /// version of an absent key is 0. At level 3 and above, it changes each time the key is
    /// removed. The removal of another key can change it too.
    Version { key: Bytes } = 18,
    /// Returns `Int`: `version` if the key has not changed since it had that version, and its
    /// current version otherwise. Only nodes that support feature level 6 can decode this read.
    VersionSince { key: Bytes, version: u64 } = 42,
    /// Returns `Int`: the number of keys in database 0.
    Count = 9,
    /// Returns `Keys`: the matching keys in database 0, starting at the hash `position`. Keys are
    /// ordered by hash, so a key that exists throughout the scan is returned exactly once,
    /// regardless of concurrent writes.
    ScanByHash {
        /// The position at which the page starts, or 0 for the first page.
        position: u64,
        /// The number of keys to examine for this page, clamped between 1 and
        /// [`crate::operation::SCAN_COUNT_MAX`].
        count: u32,
        /// A Redis-style glob pattern that the keys must match.
        pattern: Option<Bytes>,
        /// The data type that the keys must have.
        kind: Option<Kind>,
    } = 10 | 12,
    /// Returns `Pairs`: the strings with `from <= key < to` in ascending order, with their values.
    ScanRange {
        from: Bytes,
        /// The exclusive end of the range, or `None` to scan through the last key.
        to: Option<Bytes>,
        /// The maximum number of pairs, clamped between 1 and [`crate::operation::SCAN_COUNT_MAX`].
        limit: u32,
    } = 11,
    /// Reads the bits of a string.
    Bitmap { key: Bytes, read: BitmapRead } = 22,
    /// Reads the hash or set at a key.
    Members {
        key: Bytes,
        #[wire(HashOrSet)]
        kind: Kind,
        read: MembersRead,
    } = 13,
    /// Reads the sorted set at a key.
    SortedSet { key: Bytes, read: SortedSetRead } = 21,
    /// Returns `Bytes`: the text of the JSON document at a key, or `Nil`.
    Json { key: Bytes } = 41,
    /// Reads the queue at a key.
    Queue { key: Bytes, read: QueueRead } = 15,
    /// Returns `Int`: the number of milliseconds until `what` may be available, or 0 if it is
    /// available already. Returns `Nil` if it cannot become available until something is added. A
    /// node may wait up to `ms` milliseconds before replying.
    Await { key: Bytes, what: WaitFor, ms: u32 } = 16,
    /// Reads the list at a key.
    List { key: Bytes, read: ListRead } = 14,
    /// Reads the stream at a key.
    Stream { key: Bytes, read: StreamRead } = 17,
    /// Reads the topic at a key.
    Topic { key: Bytes, read: TopicRead } = 19,
    /// Reads information about the contents of databases.
    Database(DatabaseRead) = 25,
    /// A read issued by a transaction's coordinator.
    Transaction(TransactionRead) = 20,
    /// A blocked client's request to the leader.
    Waiter(Box<WaiterRequest>) = 29,
    /// Returns [`Changes`](crate::event::Changes). The state machine only knows the index, so the
    /// leader fills in the keys.
    Changes(ChangesRequest) = 40,
}

impl Read {
    /// Encodes a list of reads.
    pub fn encode_all(reads: &[Read]) -> Bytes {
        codec::encode_all(reads)
    }

    /// Decodes the output of [`Read::encode_all`].
    ///
    /// # Errors
    /// Returns [`Malformed`] if the input is not a valid encoding or uses a newer version.
    pub fn decode_all(bytes: Bytes) -> Result<Vec<Read>, Malformed> {
        codec::decode_all(bytes)
    }

    /// Returns whether this read only accesses the keys that it names.
    pub fn accesses_only_named_keys(&self) -> bool {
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

    /// Checks the limits that do not depend on the partition's state.
    ///
    /// # Errors
    /// Returns the error that the partition would reject this read with.
    pub fn check(&self) -> Result<(), Refusal> {
        if matches!(self, Read::Members { kind, .. } if !kind.has_members()) {
            return Err(Refusal::WrongType);
        }
        self.keys().iter().try_for_each(check_key)?;

        match self {
            Read::Database(read) => read.check(),
            Read::Queue { read: QueueRead::Inspect(inspection), .. } => inspection.check(),
            Read::Queue { read: QueueRead::Find { job_id }, .. } => check_key(job_id),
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
