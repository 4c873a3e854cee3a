//! The transactions that a partition takes part in, and their locks. The table is persisted in the
//! partition's record.

use std::collections::BTreeMap;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use crate::codec::{Decoder, Encoder, Malformed, Wire, wire};
use crate::database::Database;
use flin_storage::ids::{LogIndex, PartitionId, Timestamp};

/// One attempt to commit a transaction. The older transaction has the lesser id, and precedence for
/// locks.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TransactionId {
    /// When the first attempt began.
    pub started: Timestamp,
    /// A number that no other attempt has.
    pub nonce: u64,
}

/// The transactions of a partition.
#[wire]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransactionTable {
    /// Transactions that read the partition before this index cannot prepare. 0 until its first
    /// transaction.
    pub(crate) fence: LogIndex,
    /// Where an outcome was last dropped that its coordinator may not know.
    pub(crate) expired: LogIndex,
    /// How many transactions over several partitions have changed this one.
    pub(crate) commits: u64,
    /// The transactions that hold locks, or whose outcome somebody may still ask for.
    pub entries: BTreeMap<TransactionId, Participation>,
}

/// What a partition knows of a transaction.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Participation {
    /// How far it is.
    #[wire(TaggedPhase)]
    pub phase: Phase,
    /// What it empties, if it is a prepared flush. Reads and writes of those keys wait.
    #[wire(joined)]
    pub(crate) flush: Option<Flush>,
    /// The entry of its last [`Stage`](super::TransactionWrite::Stage). Only with one it may have
    /// a staging key.
    #[wire(joined)]
    pub last_page: Option<LogIndex>,
    /// All its partitions; none before it is prepared.
    pub participants: Vec<PartitionId>,
    /// The entry that took its locks.
    pub(crate) since: LogIndex,
    /// The keys that others may not change.
    pub(crate) locked: KeySet,
    /// Those of them that others may not read.
    pub(crate) changed: KeySet,
    /// The number of rows in which its changes are stored.
    pub(crate) intent_rows: u32,
}

/// The work of a flush in one partition.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Flush {
    /// `None`: all databases of clients.
    pub database: Option<Database>,
    /// The keys before this database and hash are removed.
    pub next: (Database, u64),
}

/// How far a transaction is in one partition. The numbers are persisted.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// It has locked keys before it reads them.
    Running = 0,
    /// It waits for its outcome.
    Prepared = 1,
    /// Its changes are made, and it has no locks.
    Committed = 2,
}

/// Keys as their sorted hashes. A collision only makes somebody wait who need not.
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
    /// A flush that has removed nothing yet.
    pub fn new(database: Option<Database>) -> Self {
        Flush { database, next: (Database::DEFAULT, 0) }
    }

    fn covers(self, key: &[u8]) -> bool {
        let of_key = Database::of(key);
        self.database.map_or(of_key != Database::SYSTEM, |database| database == of_key)
    }
}

impl Participation {
    /// A transaction without locks and changes.
    pub(crate) fn new(phase: Phase, participants: Vec<PartitionId>, since: LogIndex) -> Self {
        let (locked, changed) = Default::default();
        let intent_rows = 0;
        let flush = None;
        let last_page = None;
        Participation { phase, participants, since, locked, changed, intent_rows, flush, last_page }
    }

    /// What remains of it after its commit.
    pub(crate) fn committed(self) -> Self {
        Participation::new(Phase::Committed, self.participants, self.since)
    }

    /// Whether it is a prepared flush.
    pub fn is_flush(&self) -> bool {
        self.flush.is_some()
    }

    /// Whether it is a prepared flush of the database of `key`.
    pub(crate) fn flushes(&self, key: &[u8]) -> bool {
        self.flush.is_some_and(|flush| flush.covers(key))
    }
}

impl TransactionTable {
    /// Whether the partition has ever had a transaction. All its replicas know feature level 2
    /// then.
    pub(crate) fn is_used(&self) -> bool {
        self.fence > LogIndex(0)
    }

    /// See [`Participation::last_page`].
    pub(crate) fn last_page(&self, id: TransactionId) -> Option<LogIndex> {
        self.entries.get(&id)?.last_page
    }

    /// Whether some key may not be changed.
    pub fn has_locks(&self) -> bool {
        self.entries.values().any(|entry| !entry.locked.is_empty() || entry.is_flush())
    }

    /// Whether `key` may not be changed.
    pub fn is_locked(&self, key: &[u8]) -> bool {
        self.entries.values().any(|entry| entry.locked.contains(key) || entry.flushes(key))
    }
}

/// Stands in place of the phase of a prepared flush. It belongs to feature level 3.
const FLUSH_TAG: u8 = 3;
/// Precedes the phase of a transaction that has staged a page, with the index of that. It belongs
/// to the same level.
const STAGING_TAG: u8 = 4;

/// The form of a phase, with the two fields that feature level 3 has added around it.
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
