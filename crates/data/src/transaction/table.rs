//! The transactions that a partition takes part in, and their locks. The table is persisted in the partition's record.

use std::collections::BTreeMap;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use crate::codec::{Decoder, Malformed, put_bytes, put_varint};
use crate::database::Database;
use flin_storage::ids::{LogIndex, PartitionId, Timestamp};

/// One attempt to commit a transaction. The older transaction has the lesser id, and precedence for locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TransactionId {
    /// When the first attempt began.
    pub started: Timestamp,
    /// A number that no other attempt has.
    pub nonce: u64,
}

/// The transactions of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransactionTable {
    /// Transactions that read the partition before this index cannot prepare. 0 until its first transaction.
    pub(crate) fence: LogIndex,
    /// Where an outcome was last dropped that its coordinator may not know.
    pub(crate) expired: LogIndex,
    /// How many transactions over several partitions have changed this one.
    pub(crate) commits: u64,
    /// The transactions that hold locks, or whose outcome somebody may still ask for.
    pub entries: BTreeMap<TransactionId, Participation>,
}

/// What a partition knows of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Participation {
    /// How far it is.
    pub phase: Phase,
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
    /// What it empties, if it is a prepared flush. Reads and writes of those keys wait.
    pub(crate) flush: Option<Flush>,
    /// The entry of its last [`Stage`](super::TransactionWrite::Stage). Only with one it may have a staging key.
    pub last_page: Option<LogIndex>,
}

/// The work of a flush in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Flush {
    /// `None`: all databases of clients.
    pub database: Option<Database>,
    /// The keys before this database and hash are removed.
    pub next: (Database, u64),
}

/// Stands in place of the phase of a prepared flush. It belongs to feature level 3.
const FLUSH_TAG: u8 = 3;
/// Precedes the phase of a transaction that has staged a page, with the index of that. It belongs to the same level.
const STAGING_TAG: u8 = 4;

/// How far a transaction is in one partition. The numbers are persisted.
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

    fn put(self, out: &mut Vec<u8>) {
        Database::put_optional(out, self.database);
        out.push(self.next.0.number());
        put_varint(out, self.next.1);
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let database = Database::take_optional(input)?;
        Ok(Flush { database, next: (Database::take(input)?, input.varint()?) })
    }
}

impl TransactionId {
    pub(crate) fn put(self, out: &mut Vec<u8>) {
        put_varint(out, self.started.0);
        put_varint(out, self.nonce);
    }

    pub(crate) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        Ok(TransactionId { started: Timestamp(input.varint()?), nonce: input.varint()? })
    }
}

impl Participation {
    /// A transaction without locks and changes.
    pub(crate) fn new(phase: Phase, participants: Vec<PartitionId>, since: LogIndex) -> Self {
        let (locked, changed) = Default::default();
        let (intent_rows, flush, last_page) = (0, None, None);
        Participation { phase, participants, since, locked, changed, intent_rows, flush, last_page }
    }

    /// Whether it is a prepared flush.
    pub fn is_flush(&self) -> bool {
        self.flush.is_some()
    }

    /// Whether it is a prepared flush of the database of `key`.
    pub(crate) fn flushes(&self, key: &[u8]) -> bool {
        self.flush.is_some_and(|flush| flush.covers(key))
    }

    fn put(&self, out: &mut Vec<u8>) {
        if let Some(index) = self.last_page {
            out.push(STAGING_TAG);
            put_varint(out, index.0);
        }
        out.push(if self.is_flush() { FLUSH_TAG } else { self.phase as u8 });
        self.flush.iter().for_each(|flush| flush.put(out));
        put_partitions(out, &self.participants);
        put_varint(out, self.since.0);
        put_bytes(out, &self.locked.0);
        put_bytes(out, &self.changed.0);
        put_varint(out, self.intent_rows.into());
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("phase of a transaction");
        let phases = [Phase::Running, Phase::Prepared, Phase::Committed];
        let (last_page, tag) = match input.byte()? {
            STAGING_TAG => (Some(LogIndex(input.varint()?)), input.byte()?),
            tag => (None, tag),
        };
        let (phase, flush) = match tag {
            FLUSH_TAG => (Phase::Prepared, Some(Flush::take(input)?)),
            number => (*phases.get(usize::from(number)).ok_or(error)?, None),
        };
        Ok(Participation {
            phase,
            flush,
            last_page,
            participants: take_partitions(input)?,
            since: LogIndex(input.varint()?),
            locked: KeySet(input.bytes()?),
            changed: KeySet(input.bytes()?),
            intent_rows: input.small()?,
        })
    }
}

impl TransactionTable {
    /// Whether the partition has ever had a transaction. All its replicas know feature level 2 then.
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

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        for number in [self.fence.0, self.expired.0, self.commits, self.entries.len() as u64] {
            put_varint(out, number);
        }
        for (id, entry) in &self.entries {
            id.put(out);
            entry.put(out);
        }
    }

    pub(crate) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let entry = |input: &mut _| Ok((TransactionId::take(input)?, Participation::take(input)?));
        Ok(TransactionTable {
            fence: LogIndex(input.varint()?),
            expired: LogIndex(input.varint()?),
            commits: input.varint()?,
            entries: input.items(entry)?.into_iter().collect(),
        })
    }
}

pub(super) fn put_partitions(out: &mut Vec<u8>, partitions: &[PartitionId]) {
    put_varint(out, partitions.len() as u64);
    partitions.iter().for_each(|partition| put_varint(out, partition.0.into()));
}

pub(super) fn take_partitions(input: &mut Decoder) -> Result<Vec<PartitionId>, Malformed> {
    input.items(|input| {
        let error = input.expected("partition");
        u16::try_from(input.varint()?).map(PartitionId).map_err(|_| error)
    })
}
