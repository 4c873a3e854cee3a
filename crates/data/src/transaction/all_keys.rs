//! The lock on all keys, which makes a transaction that lists keys and also writes atomic
//! (docs/internals/transactions.md).
//!
//! A listing depends on every key that does not exist, so no version can validate it. The
//! transaction instead locks the reserved key [`ALL_KEYS`] in each partition before it runs. That
//! lock stops all writes to the keys of clients. Transactions that have already prepared may still
//! finish, and the listing waits for them like any other read.
//!
//! A lock can expire, so each `Prepare` names the reserved key too. In place of a version, it has a
//! log index that precedes the transaction's reads. The invariant is that **the transaction only
//! prepares if it has held the lock without interruption since that index.**
//!
//! The lock needs feature level 6.

use std::sync::LazyLock;

use bytes::Bytes;
use flin_storage::ids::{LogIndex, PartitionId};

use crate::database::Database;
use crate::transaction::operation::{Growth, Prepare};
use crate::transaction::optimistic::Commit;

/// The key whose lock stands for all keys of clients. It is never stored.
pub static ALL_KEYS: LazyLock<Bytes> =
    LazyLock::new(|| Database::SYSTEM.key(&Bytes::from_static(b"all-keys")));

/// Returns whether the lock on all keys covers `key`.
pub(super) fn is_covered(key: &[u8]) -> bool {
    Database::of(key) != Database::SYSTEM
}

impl Commit {
    /// Makes the commit depend on the lock on all keys. `indexes` lists every partition, with its
    /// applied index at a time after it was locked and before the transaction ran.
    pub fn require_all_keys_locked(&mut self, indexes: &[(PartitionId, LogIndex)]) {
        let participants: Vec<_> = indexes.iter().map(|(partition, _)| *partition).collect();
        for (partition, index) in indexes {
            let share = self.prepares.entry(*partition).or_insert_with(|| Prepare {
                participants: Vec::new(),
                read_index: *index,
                marks: Vec::new(),
                changes: Vec::new(),
                growth: Growth::None,
                ids_given: 0,
            });
            share.participants.clone_from(&participants);
            share.marks.push((ALL_KEYS.clone(), index.0));
        }
    }
}

impl Prepare {
    /// Returns the index since which the transaction must have held the lock on all keys, or `None`
    /// if it does not need that lock.
    pub(super) fn all_keys_locked_since(&self) -> Option<LogIndex> {
        let (_, index) = self.marks.iter().find(|(key, _)| *key == *ALL_KEYS)?;
        Some(LogIndex(*index))
    }

    /// Returns the marks of the keys that the transaction has read or modifies.
    pub(super) fn versions(&self) -> impl Iterator<Item = &(Bytes, u64)> {
        self.marks.iter().filter(|(key, _)| *key != *ALL_KEYS)
    }
}
