//! The steps of a transaction in one partition, with their binary form.

use bytes::Bytes;

use crate::codec::{Decoder, Malformed, put_byte_strings, put_bytes, put_varint};
use crate::database::Database;
use crate::reply::Reply;
use crate::transaction::change::KeyChange;
use crate::transaction::fetch::Fetch;
use crate::transaction::table::{put_partitions, take_partitions};
use flin_storage::ids::{LogIndex, PartitionId};

/// A step of the commit protocol. Each returns a [`Vote`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransactionWrite {
    /// Keeps others from changing keys that the transaction is going to read: all of them or none.
    Lock {
        /// The keys.
        keys: Vec<Bytes>,
    },
    /// Releases the locks of a transaction unless it has prepared, which it may still do.
    Unlock,
    /// Stages a page of a [large value](super::PagedCopy), and shows that the transaction still needs its locks. It may be repeated.
    /// Returns [`Status::Locked`], or [`Status::Aborted`] if the locks or earlier pages are lost.
    Stage(Page),
    /// Validates and locks. The only participant of a transaction commits at once. It is sent only once with one id.
    Prepare(Box<Prepare>),
    /// Locks whole databases in order to empty them. It is sent only once with one id.
    PrepareFlush(Box<PrepareFlush>),
    /// Returns whether the transaction has prepared. If it has not, it never will.
    Inquire {
        /// An index before its `Prepare`.
        after: LogIndex,
    },
    /// Makes or drops the changes, and releases the locks. For a flush it has to be repeated while it returns [`Status::Prepared`]
    /// or [`Status::Busy`].
    Finish {
        /// Whether all participants have prepared.
        commit: bool,
    },
    /// Drops the outcome of a transaction that all participants have finished.
    Forget {
        /// Whether its coordinator says so, which therefore knows the outcome.
        by_coordinator: bool,
    },
}

/// Elements of a collection, in their order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// How many come before them.
    pub(crate) offset: u64,
    /// Each with its value.
    pub(crate) elements: Vec<(Bytes, Bytes)>,
}

/// Stands in a [`Prepare`] for the mark 0 of a watched key.
pub(super) const NEVER_REMOVED: u64 = 1;

/// One partition's share of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prepare {
    /// All partitions of the transaction.
    pub participants: Vec<PartitionId>,
    /// The least applied index at which it read this partition.
    pub read_index: LogIndex,
    /// Each key that it read or changes, with the [mark](crate::operation::Read::Mark) that it found. An absent key has 0,
    /// and only has to be absent, unless it is watched or the transaction has given ids.
    pub marks: Vec<(Bytes, u64)>,
    /// What it changes.
    pub changes: Vec<KeyChange>,
    /// Whether one of its writes [needs space](crate::operation::Write::grows).
    pub(crate) grows: bool,
    /// How many unique ids it has given.
    pub(crate) ids_given: u32,
}

/// A flush, which is the same in all partitions.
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
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
}

/// What coordinators read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransactionRead {
    /// Returns [`Rows`](super::Rows).
    Rows {
        /// The key.
        key: Bytes,
        /// Which of its rows.
        fetch: Fetch,
    },
    /// Returns `Ok` once no transaction locks any of the keys.
    Unlocked {
        /// The keys; none stands for all.
        keys: Vec<Bytes>,
    },
    /// Returns `Int`: how many transactions over several partitions have changed this one.
    Commits,
    /// Returns `Int`: the index of the last applied entry.
    Applied,
}

impl Prepare {
    /// About how many bytes it takes in a command.
    pub fn size_bytes(&self) -> usize {
        3 * self.participants.len()
            + self.marks.iter().map(|(key, _)| key.len() + 12).sum::<usize>()
            + self.changes.iter().map(KeyChange::size_bytes).sum::<usize>()
    }

    fn put(&self, out: &mut Vec<u8>) {
        put_partitions(out, &self.participants);
        put_varint(out, self.read_index.0);
        put_varint(out, self.marks.len() as u64);
        for (key, mark) in &self.marks {
            put_bytes(out, key);
            put_varint(out, *mark);
        }
        KeyChange::put_all(out, &self.changes);
        out.push(u8::from(self.grows));
        put_varint(out, self.ids_given.into());
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        Ok(Prepare {
            participants: take_partitions(input)?,
            read_index: LogIndex(input.varint()?),
            marks: input.items(|input| Ok((input.bytes()?, input.varint()?)))?,
            changes: KeyChange::take_all(input)?,
            grows: input.flag()?,
            ids_given: input.small()?,
        })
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

    /// Only what precedes the commit can be refused for lack of space: what is committed has to finish.
    pub(crate) fn grows(&self) -> bool {
        match self {
            TransactionWrite::Prepare(share) => share.grows,
            TransactionWrite::Stage(page) => !page.elements.is_empty(),
            _ => false,
        }
    }

    pub(crate) fn size_hint(&self) -> usize {
        24 + match self {
            TransactionWrite::Lock { keys } => keys.iter().map(|key| key.len() + 4).sum(),
            TransactionWrite::Prepare(prepare) => prepare.size_bytes(),
            TransactionWrite::PrepareFlush(flush) => 3 * flush.participants.len(),
            TransactionWrite::Stage(page) => {
                page.elements.iter().map(|(element, value)| element.len() + value.len() + 8).sum()
            }
            _ => 0,
        }
    }

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        match self {
            TransactionWrite::Lock { keys } => {
                out.push(1);
                put_byte_strings(out, keys);
            }
            TransactionWrite::Prepare(prepare) => {
                out.push(2);
                prepare.put(out);
            }
            TransactionWrite::PrepareFlush(flush) => {
                out.push(7);
                put_partitions(out, &flush.participants);
                put_varint(out, flush.read_index.0);
                Database::put_optional(out, flush.database);
            }
            TransactionWrite::Inquire { after } => {
                out.push(3);
                put_varint(out, after.0);
            }
            TransactionWrite::Unlock => out.push(6),
            TransactionWrite::Stage(Page { offset, elements }) => {
                out.push(8);
                put_varint(out, *offset);
                put_varint(out, elements.len() as u64);
                for (element, value) in elements {
                    put_bytes(out, element);
                    put_bytes(out, value);
                }
            }
            TransactionWrite::Finish { commit } => out.extend([4, u8::from(*commit)]),
            TransactionWrite::Forget { by_coordinator } => {
                out.extend([5, u8::from(*by_coordinator)])
            }
        }
    }

    pub(crate) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("step of a transaction");
        Ok(match input.byte()? {
            1 => TransactionWrite::Lock { keys: input.byte_strings()? },
            2 => TransactionWrite::Prepare(Prepare::take(input)?.into()),
            3 => TransactionWrite::Inquire { after: LogIndex(input.varint()?) },
            4 => TransactionWrite::Finish { commit: input.flag()? },
            5 => TransactionWrite::Forget { by_coordinator: input.flag()? },
            6 => TransactionWrite::Unlock,
            7 => TransactionWrite::PrepareFlush(Box::new(PrepareFlush {
                participants: take_partitions(input)?,
                read_index: LogIndex(input.varint()?),
                database: Database::take_optional(input)?,
            })),
            8 => TransactionWrite::Stage(Page {
                offset: input.varint()?,
                elements: input.items(|input| Ok((input.bytes()?, input.bytes()?)))?,
            }),
            _ => return Err(error),
        })
    }
}

impl Vote {
    pub(super) fn into_reply(self) -> Reply {
        Reply::Array(vec![Reply::Int(self.status as i64), Reply::of_count(self.index.0)])
    }

    /// The vote in a reply; `None` if it has another form.
    pub fn from_reply(reply: Reply) -> Option<Vote> {
        use Status::{Aborted, Busy, Committed, Forgotten, Locked, Prepared, Restoring};
        let [Reply::Int(number), Reply::Int(index)] = reply.into_parts().ok()? else { return None };
        let mut all =
            [Locked, Busy, Prepared, Committed, Aborted, Forgotten, Restoring].into_iter();
        let status = all.find(|status| *status as i64 == number)?;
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

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        match self {
            TransactionRead::Rows { key, fetch } => {
                out.push(1);
                put_bytes(out, key);
                fetch.put(out);
            }
            TransactionRead::Unlocked { keys } => {
                out.push(2);
                put_byte_strings(out, keys);
            }
            TransactionRead::Commits => out.push(3),
            TransactionRead::Applied => out.push(4),
        }
    }

    pub(crate) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("read of a transaction");
        Ok(match input.byte()? {
            1 => TransactionRead::Rows { key: input.bytes()?, fetch: Fetch::take(input)? },
            2 => TransactionRead::Unlocked { keys: input.byte_strings()? },
            3 => TransactionRead::Commits,
            4 => TransactionRead::Applied,
            _ => return Err(error),
        })
    }
}
