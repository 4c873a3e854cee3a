//! The steps of a transaction in one partition.

use bytes::Bytes;

use crate::codec::{Wire, wire};
use crate::database::Database;
use crate::reply::Reply;
use crate::transaction::change::KeyChange;
use crate::transaction::fetch::Fetch;
use flin_storage::ids::{LogIndex, PartitionId};

/// A step of the commit protocol. Each returns a [`Vote`].
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransactionWrite {
    /// Keeps others from changing keys that the transaction is going to read: all of them or none.
    Lock { keys: Vec<Bytes> } = 1,
    /// Releases the locks of a transaction unless it has prepared, which it may still do.
    Unlock = 6,
    /// Stages a page of a [large value](super::PagedCopy), and shows that the transaction still
    /// needs its locks. It may be repeated. Returns [`Status::Locked`], or [`Status::Aborted`] if
    /// the locks or earlier pages are lost.
    Stage(Page) = 8,
    /// Validates and locks. The only participant of a transaction commits at once. It is sent only
    /// once with one id.
    Prepare(Box<Prepare>) = 2,
    /// Locks whole databases in order to empty them. It is sent only once with one id.
    PrepareFlush(Box<PrepareFlush>) = 7,
    /// Returns whether the transaction has prepared. If it has not, it never will. `after` is an
    /// index before its `Prepare`.
    Inquire { after: LogIndex } = 3,
    /// Makes the changes if all participants have prepared (`commit`), else drops them, and
    /// releases the locks. For a flush it has to be repeated while it returns [`Status::Prepared`]
    /// or [`Status::Busy`].
    Finish { commit: bool } = 4,
    /// Drops the outcome of a transaction that all participants have finished. `by_coordinator`:
    /// its coordinator says so, and therefore knows the outcome.
    Forget { by_coordinator: bool } = 5,
}

/// Elements of a collection, in their order.
#[wire]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// How many come before them.
    pub offset: u64,
    /// Each with its value.
    pub elements: Vec<(Bytes, Bytes)>,
}

/// Stands in a [`Prepare`] for the mark 0 of a watched key.
pub(super) const NEVER_REMOVED: u64 = 1;

/// One partition's share of a transaction.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prepare {
    /// All partitions of the transaction.
    pub participants: Vec<PartitionId>,
    /// The least applied index at which it read this partition.
    pub read_index: LogIndex,
    /// Each key that it read or changes, with the [mark](crate::operation::Read::Mark) that it
    /// found. An absent key has 0, and only has to be absent, unless it is watched or the
    /// transaction has given ids.
    pub marks: Vec<(Bytes, u64)>,
    /// What it changes.
    pub changes: Vec<KeyChange>,
    /// Whether one of its writes [needs space](crate::operation::Write::grows).
    pub(crate) grows: bool,
    /// How many unique ids it has given.
    pub(crate) ids_given: u32,
}

/// A flush, which is the same in all partitions.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrepareFlush {
    /// All partitions.
    pub participants: Vec<PartitionId>,
    /// An index of this partition from before any `Inquire` about the flush.
    pub read_index: LogIndex,
    /// The database to empty; `None` for all those of clients.
    pub database: Option<Database>,
}

/// The reply to a [`TransactionWrite`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Vote {
    /// The state of the transaction afterwards.
    pub status: Status,
    /// The index of the step's log entry.
    pub index: LogIndex,
}

/// The state of a transaction in a partition. The numbers are sent between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::FromRepr)]
#[repr(u8)]
pub enum Status {
    /// It holds the locks that it asked for.
    Locked = 0,
    /// Others hold these locks, and it may wait for them.
    Busy = 1,
    /// It has prepared.
    Prepared = 2,
    /// It has committed.
    Committed = 3,
    /// It cannot commit.
    Aborted = 4,
    /// It has ended, and the partition does not know any more how.
    Forgotten = 5,
    /// It is the flush of one database, and cannot commit because a restore is running.
    Restoring = 6,
    /// It gets no locks, because the [role](crate::standby::Role) of the partition refuses clients.
    Closed = 7,
}

/// What coordinators read.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransactionRead {
    /// Returns [`Rows`](super::Rows).
    Rows { key: Bytes, fetch: Fetch } = 1,
    /// Returns `Ok` once no transaction locks any of the keys; an empty list stands for all keys.
    Unlocked { keys: Vec<Bytes> } = 2,
    /// Returns `Int`: how many transactions over several partitions have changed this one.
    Commits = 3,
    /// Returns `Int`: the index of the last applied entry.
    Applied = 4,
}

impl Prepare {
    /// How many bytes it takes in a command.
    pub fn size_bytes(&self) -> usize {
        self.encoded_len()
    }
}

impl TransactionWrite {
    /// The partitions of the transaction, if this step prepares it.
    pub fn participants(&self) -> Option<&[PartitionId]> {
        match self {
            TransactionWrite::Prepare(share) => Some(&share.participants),
            TransactionWrite::PrepareFlush(flush) => Some(&flush.participants),
            _ => None,
        }
    }

    /// Only what precedes the commit can be refused for lack of space: what is committed has to
    /// finish.
    pub(crate) fn grows(&self) -> bool {
        match self {
            TransactionWrite::Prepare(share) => share.grows,
            TransactionWrite::Stage(page) => !page.elements.is_empty(),
            _ => false,
        }
    }
}

impl Vote {
    pub(super) fn into_reply(self) -> Reply {
        Reply::Array(vec![Reply::Int(self.status as i64), Reply::of_count(self.index.0)])
    }

    /// The vote in a reply; `None` if it has another form.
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
