//! The table of transactions that a partition participates in, along with their locks. The table is
//! persisted in the partition's record.

use std::collections::BTreeMap;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use crate::codec::{Decoder, Encoder, Malformed, Wire, wire};
use crate::database::Database;
use crate::transaction::all_keys::{self, ALL_KEYS};
use flin_storage::ids::{LogIndex, PartitionId, Timestamp};

/// The id of one attempt to commit a transaction. An older transaction has a smaller id and takes
/// precedence for locks.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TransactionId {
    /// The time at which the first attempt began.
    pub started: Timestamp,
    /// A number that is unique to this attempt.
    pub nonce: u64,
}

/// The transactions that a partition participates in.
#[wire]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransactionTable {
    /// The fence: transactions that read the partition before this index cannot prepare. It is 0
    /// until the partition's first transaction.
    pub(crate) fence: LogIndex,
    /// The log index at which the partition last discarded an outcome that the coordinator may not
    /// have learned.
    pub(crate) expired: LogIndex,
    /// The number of multi-partition transactions that have modified this partition.
    pub(crate) commits: u64,
    /// The transactions that hold locks, or whose outcome another node may still query.
    pub entries: BTreeMap<TransactionId, Participation>,
}

/// A partition's state for one transaction.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Participation {
    /// The transaction's phase.
    #[wire(TaggedPhase)]
    pub phase: Phase,
    /// The databases being flushed, if this is a prepared flush. Reads and writes of their keys
    /// must wait.
    #[wire(joined)]
    pub(crate) flush: Option<Flush>,
    /// The log index of the transaction's last [`Stage`](super::TransactionWrite::Stage). The
    /// transaction can only have a staging key if this is set.
    #[wire(joined)]
    pub last_page: Option<LogIndex>,
    /// All participating partitions. The list is empty until the transaction has prepared.
    pub participants: Vec<PartitionId>,
    /// The index of the log entry that acquired the transaction's locks.
    pub(crate) since: LogIndex,
    /// The keys that other requests may not modify.
    pub(crate) locked: KeySet,
    /// The subset of the locked keys that other requests may not read either.
    pub(crate) changed: KeySet,
    /// The number of rows that store the transaction's changes.
    pub(crate) intent_rows: u32,
}

/// The target and progress of a flush in one partition.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Flush {
    /// The database to flush, or `None` for all client databases.
    pub database: Option<Database>,
    /// The database and hash at which the flush continues. All earlier keys have been removed.
    pub next: (Database, u64),
}

/// The phase of a transaction in one partition. The discriminants are persisted.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// The transaction has locked keys in order to read them.
    Running = 0,
    /// The transaction is waiting for its outcome.
    Prepared = 1,
    /// The transaction's changes have been applied, and it holds no locks.
    Committed = 2,
}

/// A set of keys, stored as sorted hashes. A hash collision only causes an unnecessary wait.
#[wire]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeySet(Bytes);

impl KeySet {
    pub fn new<'a>(keys: impl IntoIterator<Item = &'a Bytes>) -> Self {
        let mut hashes: Vec<_> = keys.into_iter().map(|key| xxh3_64(key).to_be_bytes()).collect();
        hashes.sort_unstable();
        KeySet(hashes.into_flattened().into())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        !self.is_empty() && self.hashes().binary_search(&xxh3_64(key).to_be_bytes()).is_ok()
    }

    pub fn intersects(&self, other: &KeySet) -> bool {
        self.hashes().iter().any(|hash| other.hashes().binary_search(hash).is_ok())
    }

    fn hashes(&self) -> &[[u8; 8]] {
        self.0.as_chunks().0
    }
}

impl Flush {
    /// Creates a flush that has not removed anything yet.
    pub fn new(database: Option<Database>) -> Self {
        Flush { database, next: (Database::DEFAULT, 0) }
    }

    fn covers(self, key: &[u8]) -> bool {
        let of_key = Database::of(key);
        self.database.map_or(of_key != Database::SYSTEM, |database| database == of_key)
    }
}

impl Participation {
    /// Creates an entry for a transaction that has no locks or changes.
    pub(crate) fn new(phase: Phase, participants: Vec<PartitionId>, since: LogIndex) -> Self {
        let (locked, changed) = Default::default();
        let intent_rows = 0;
        let flush = None;
        let last_page = None;
        Participation { phase, participants, since, locked, changed, intent_rows, flush, last_page }
    }

    /// Returns the entry that remains after the transaction has committed.
    pub(crate) fn committed(self) -> Self {
        Participation::new(Phase::Committed, self.participants, self.since)
    }

    /// Returns whether this is a prepared flush.
    pub fn is_flush(&self) -> bool {
        self.flush.is_some()
    }

    /// Returns whether this is a prepared flush of the database that contains `key`.
    pub(crate) fn flushes(&self, key: &[u8]) -> bool {
        self.flush.is_some_and(|flush| flush.covers(key))
    }

    /// Returns whether the transaction has locked [all keys](ALL_KEYS).
    pub fn locks_all_keys(&self) -> bool {
        self.locked.contains(&ALL_KEYS)
    }

    /// Returns whether the transaction has locked `key` without naming it.
    pub(crate) fn locks_database_of(&self, key: &[u8]) -> bool {
        self.flushes(key) || (self.locks_all_keys() && all_keys::is_covered(key))
    }
}

impl TransactionTable {
    /// Returns whether the partition has ever participated in a transaction. If it has, all of its
    /// replicas support feature level 2.
    pub(crate) fn is_used(&self) -> bool {
        self.fence > LogIndex(0)
    }

    /// See [`Participation::last_page`].
    pub(crate) fn last_page(&self, id: TransactionId) -> Option<LogIndex> {
        self.entries.get(&id)?.last_page
    }

    /// Returns whether any key is locked against modification.
    pub fn has_locks(&self) -> bool {
        self.entries.values().any(|entry| !entry.locked.is_empty() || entry.is_flush())
    }

    /// Returns the prepared transaction that changes `key` if it commits.
    pub fn writer_of(&self, key: &[u8]) -> Option<TransactionId> {
        let mut prepared = self.entries.iter().filter(|(_, entry)| entry.phase == Phase::Prepared);
        let (id, _) =
            prepared.find(|(_, entry)| entry.changed.contains(key) || entry.flushes(key))?;
        Some(*id)
    }

    /// Returns whether `key` is locked against modification.
    pub fn is_locked(&self, key: &[u8]) -> bool {
        self.entries
            .values()
            .any(|entry| entry.locked.contains(key) || entry.locks_database_of(key))
    }
}

/// The tag that replaces the phase of a prepared flush. It requires feature level 3.
const FLUSH_TAG: u8 = 3;
/// The tag that precedes the phase of a transaction that has staged a page. It is followed by the
/// log index of the last page, and also requires feature level 3.
const STAGING_TAG: u8 = 4;

/// The encoding of a phase together with the two fields that feature level 3 added to it.
struct TaggedPhase;

impl TaggedPhase {
    fn put(phase: &Phase, flush: &Option<Flush>, page: &Option<LogIndex>, out: &mut impl Encoder) {
        if let Some(index) = page {
            (STAGING_TAG, *index).put(out);
        }
        match flush {
            Some(flush) => (FLUSH_TAG, *flush).put(out),
            None => phase.put(out),
        }
    }

    fn take(input: &mut Decoder) -> Result<(Phase, Option<Flush>, Option<LogIndex>), Malformed> {
        let page = if input.skip(STAGING_TAG) { Some(input.take()?) } else { None };
        if input.skip(FLUSH_TAG) {
            return Ok((Phase::Prepared, Some(input.take()?), page));
        }
        Ok((input.take()?, None, page))
    }
}
