//! The steps of a transaction in one partition.

use bytes::Bytes;

use crate::codec::{Wire, wire};
use crate::database::Database;
use crate::reply::Reply;
use crate::transaction::change::KeyChange;
use crate::transaction::fetch::Fetch;
use flin_storage::ids::{LogIndex, PartitionId};

/// A step of the commit protocol. Every step returns a [`Vote`].
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransactionWrite {
    /// Prevents other requests from modifying the keys that the transaction is about to read.
    /// Either all of the keys are locked or none are.
    Lock { keys: Vec<Bytes> } = 1,
    /// Releases the transaction's locks unless it has prepared. The transaction may still prepare
    /// afterwards.
    Unlock = 6,
    /// Stages a page of a [large value](super::PagedCopy), and signals that the transaction still
    /// needs its locks. This step is safe to retry. Returns [`Status::Locked`], or
    /// [`Status::Aborted`] if the locks or earlier pages have been lost.
    Stage(Page) = 8,
    /// Validates the transaction and locks its keys. If this partition is the only participant, the
    /// transaction commits immediately. This step is only sent once for each id.
    Prepare(Box<Prepare>) = 2,
    /// Locks entire databases in order to flush them. This step is only sent once for each id.
    PrepareFlush(Box<PrepareFlush>) = 7,
    /// Returns whether the transaction has prepared. If it has not, this step guarantees that it
    /// never will. `after` is a log index that precedes the transaction's `Prepare`.
    Inquire { after: LogIndex } = 3,
    /// Applies the changes if all participants have prepared (`commit`) or discards them otherwise,
    /// and then releases the locks. For a flush, this step must be repeated as long as it returns
    /// [`Status::Prepared`] or [`Status::Busy`].
    Finish { commit: bool } = 4,
    /// Discards the outcome of a transaction that all participants have finished. `by_coordinator`
    /// means that the request comes from the transaction's coordinator, which therefore knows the
    /// outcome.
    Forget { by_coordinator: bool } = 5,
}

/// A page of a collection's elements, in order.
#[wire]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// The number of elements that precede this page.
    pub offset: u64,
    /// The elements, each with its value.
    pub elements: Vec<(Bytes, Bytes)>,
}

/// The version that a [`Prepare`] carries for a watched key whose actual version is 0. In a
/// `Prepare`, 0 only means that the key must still be absent.
pub(super) const NEVER_REMOVED: u64 = 1;

/// One partition's share of a transaction.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prepare {
    /// All partitions that participate in the transaction. A sole participant is listed twice if it
    /// must not commit immediately.
    pub participants: Vec<PartitionId>,
    /// The lowest applied index at which the transaction read this partition.
    pub read_index: LogIndex,
    /// Each key that the transaction read or modifies, with the
    /// [version](crate::operation::Read::Version) that it observed. An absent key has version 0 and
    /// only needs to still be absent, unless it is watched or the transaction has allocated ids.
    /// [`ALL_KEYS`](super::ALL_KEYS) has a log index instead of a version.
    pub marks: Vec<(Bytes, u64)>,
    /// The transaction's changes to this partition.
    pub changes: Vec<KeyChange>,
    /// Whether the transaction's writes add data.
    pub growth: Growth,
    /// The number of unique ids that the transaction has allocated.
    pub(crate) ids_given: u32,
}

/// Whether writes [add data](crate::operation::Write::grows), which determines the limits that
/// apply to them. The discriminants are persisted.
#[wire]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Growth {
    /// No write adds data.
    #[default]
    None = 0,
    /// A write adds data, and is rejected by a full cache or a nearly full disk.
    WithinCacheLimit = 1,
    /// A write adds data or [hands out jobs](crate::operation::Write::hands_out_jobs), and is only
    /// rejected by a nearly full disk. Needs feature level 5.
    BeyondCacheLimit = 2,
}

impl Growth {
    /// Returns the growth of both sets of writes together, to which the stricter limits apply.
    pub(super) fn and(self, other: Growth) -> Growth {
        if self == Growth::WithinCacheLimit || other == Growth::None { self } else { other }
    }
}

/// A request to prepare a flush, which is the same for all partitions.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrepareFlush {
    /// All partitions.
    pub participants: Vec<PartitionId>,
    /// A log index of this partition that precedes any `Inquire` about the flush.
    pub read_index: LogIndex,
    /// The database to flush, or `None` for all client databases.
    pub database: Option<Database>,
}

/// The reply to a [`TransactionWrite`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Vote {
    /// The state of the transaction after the step.
    pub status: Status,
    /// The index of the step's log entry.
    pub index: LogIndex,
}

/// The state of a transaction in a partition. The discriminants are sent between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::FromRepr)]
#[repr(u8)]
pub enum Status {
    /// The transaction holds the locks that it requested.
    Locked = 0,
    /// Other transactions hold the locks, and this transaction may wait for them.
    Busy = 1,
    /// The transaction has prepared.
    Prepared = 2,
    /// The transaction has committed.
    Committed = 3,
    /// The transaction cannot commit.
    Aborted = 4,
    /// The transaction has finished, and the partition no longer knows its outcome.
    Forgotten = 5,
    /// The transaction flushes a single database, and cannot commit because a restore is running.
    Restoring = 6,
    /// The transaction cannot acquire locks, because the partition's [role](crate::standby::Role)
    /// rejects clients.
    Closed = 7,
}

/// A read that a coordinator issues.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransactionRead {
    /// Returns [`Rows`](super::Rows).
    Rows { key: Bytes, fetch: Fetch } = 1,
    /// Returns `Ok` once no transaction holds a lock on any of the keys. An empty list means all
    /// keys.
    Unlocked { keys: Vec<Bytes> } = 2,
    /// Returns `Int`: the number of multi-partition transactions that have modified this partition.
    /// Only nodes of the last release send this read, during a rolling upgrade.
    Commits = 3,
    /// Returns `Int`: the index of the last applied entry.
    Applied = 4,
}

impl Prepare {
    /// Returns the encoded size of this request within a command.
    pub fn size_bytes(&self) -> usize {
        self.encoded_len()
    }
}

impl TransactionWrite {
    /// Returns the transaction's participants if this step prepares it.
    pub fn participants(&self) -> Option<&[PartitionId]> {
        match self {
            TransactionWrite::Prepare(share) => Some(&share.participants),
            TransactionWrite::PrepareFlush(flush) => Some(&flush.participants),
            _ => None,
        }
    }

    /// Returns whether this step is rejected when a disk is nearly full. Only steps before the
    /// commit can be rejected, because a committed transaction must be able to finish.
    pub(crate) fn grows(&self) -> bool {
        match self {
            TransactionWrite::Prepare(share) => share.growth != Growth::None,
            TransactionWrite::Stage(page) => !page.elements.is_empty(),
            _ => false,
        }
    }
}

impl Vote {
    pub(super) fn into_reply(self) -> Reply {
        Reply::Array(vec![Reply::Int(self.status as i64), Reply::from_count(self.index.0)])
    }

    /// Parses the vote from a reply. Returns `None` if the reply is not a vote.
    pub fn from_reply(reply: Reply) -> Option<Vote> {
        let [Reply::Int(number), Reply::Int(index)] = reply.into_parts().ok()? else { return None };
        let status = Status::from_repr(number.try_into().ok()?)?;
        Some(Vote { status, index: LogIndex(index.unsigned_abs()) })
    }
}

impl TransactionRead {
    pub(crate) fn keys(&self) -> &[Bytes] {
        match self {
            TransactionRead::Rows { key, .. } => std::slice::from_ref(key),
            TransactionRead::Unlocked { keys } => keys,
            TransactionRead::Commits | TransactionRead::Applied => &[],
        }
    }
}
