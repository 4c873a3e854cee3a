//! The bookkeeping that accompanies every record change from feature level 3: the record's version
//! and namespace, the partition's size, and its removals.

use bytes::Bytes;

use crate::database::Database;
use crate::keys::DataSize;
use crate::keys::removals::PendingRemovals;
use flin_storage::ids::{FeatureLevel, LogIndex, Timestamp};

/// A version consists of the log entry's index followed by this many bits, which count the writes
/// within the entry.
const WRITE_BITS: u32 = 20;

/// The streams that a command has deleted or replaced, whose blocked readers must be told.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct DeletedStreams {
    /// The keys that held these streams.
    pub keys: Vec<Bytes>,
    /// Whether the command has removed all keys of its partition, without listing them.
    pub all: bool,
}

/// Returns the version that the write at `position` in an entry gives to the records that it
/// changes. `index` is the entry's index, including the offset of a restore.
pub(super) fn version_at(index: LogIndex, position: u32) -> u64 {
    (index.0 << WRITE_BITS).wrapping_add(u64::from(position) + 1)
}

#[derive(Default)]
pub(crate) struct Ledger {
    /// The feature level of the current command.
    pub level: FeatureLevel,
    /// The version of the current write, or `None` below feature level 3.
    pub version: Option<u64>,
    pub size: DataSize,
    /// Whether the changes belong to an optimistic transaction, which does not use namespaces.
    pub is_optimistic: bool,
    /// Whether the [rules of embedded databases](super::Apply::embedded_entry) apply.
    pub is_embedded: bool,
    /// The index of the current log entry, and the number of namespaces that it has created.
    namespaces: (LogIndex, u32),
    /// The partition's time.
    pub(super) now: Timestamp,
    /// The removals of the run.
    pub removals: PendingRemovals,
    /// The number of removals that the run had logged when the current command began.
    earlier_removals: usize,
    /// The streams that the current command has deleted. They are tracked at every level.
    pub deleted_streams: DeletedStreams,
}

impl Ledger {
    pub fn new(size: DataSize) -> Self {
        Ledger { level: FeatureLevel::FIRST, size, ..Ledger::default() }
    }

    /// Begins a command in a partition that contains `keys` keys.
    pub fn begin_command(&mut self, level: FeatureLevel, index: LogIndex, keys: u64) {
        self.version = (level >= FeatureLevel::THIRD).then_some(index.0 << WRITE_BITS);
        self.level = level;
        self.namespaces = (index, 0);
        self.earlier_removals = self.removals.hashes().len();
        self.deleted_streams = DeletedStreams::default();
        if !self.tracks_size() {
            self.size = DataSize::default();
        } else if keys == 0 {
            self.size = DataSize::EMPTY;
            if level >= FeatureLevel::SIXTH {
                self.removals.start_log();
            }
        }
    }

    pub fn begin_write(&mut self) {
        self.version = self.version.map(|version| version.wrapping_add(1));
    }

    /// Returns whether the ledger is maintained, which is the case if the current command's feature
    /// level is 3 or later.
    pub fn is_enabled(&self) -> bool {
        self.version.is_some()
    }

    /// Returns whether the current command keeps the partition's size up to date.
    pub fn tracks_size(&self) -> bool {
        self.is_enabled() && !self.is_embedded
    }

    /// Returns a namespace that the partition has never used. It has the form of a key that neither
    /// clients nor nodes ever write.
    pub fn new_namespace(&mut self) -> Bytes {
        self.namespaces.1 += 1;
        let (index, number) = self.namespaces;
        Database::SYSTEM
            .key(&[&b"\0"[..], &index.0.to_be_bytes()[2..], &number.to_be_bytes()].concat().into())
    }

    /// Returns the version of the current write, or `None` if its removals are not tracked.
    fn removal_version(&self) -> Option<u64> {
        self.version.filter(|_| !self.is_embedded)
    }

    pub fn note_removal(&mut self, key: &[u8], expires: Option<Timestamp>) {
        let Some(version) = self.removal_version() else { return };
        if self.level >= FeatureLevel::SIXTH {
            self.removals.log(key);
        } else {
            self.removals.stamp_bucket(key, version, expires.filter(|at| *at <= self.now));
        }
    }

    /// Records the removal of all keys, which were in `databases`.
    pub fn note_flush(&mut self, databases: &[Database]) {
        self.deleted_streams.all = true;
        let Some(version) = self.removal_version() else { return };

        self.size = DataSize::EMPTY;
        if self.level >= FeatureLevel::SIXTH {
            databases.iter().for_each(|database| self.removals.log_flush(*database));
        } else {
            self.removals.stamp_all_keys(version);
        }
    }

    /// Moves the partition's time back to `now`, which can bring expired keys back to life.
    pub fn reset_time(&mut self, now: Timestamp) {
        self.now = now;
        if self.removal_version().is_some() && self.level >= FeatureLevel::SIXTH {
            self.removals.log_time_reset();
        }
    }

    /// Discards the removals of the run.
    pub fn forget_removals(&mut self) {
        self.removals = PendingRemovals::default();
        self.earlier_removals = 0;
    }

    /// Returns the hashes that the current command has appended to the removal log.
    pub fn logged_removals(&self) -> &[u64] {
        &self.removals.hashes()[self.earlier_removals..]
    }
}
