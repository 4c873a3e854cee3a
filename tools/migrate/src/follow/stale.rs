//! Tracks the keys that may differ between the source and the target, and must be copied again.
//!
//! A copy is read at a later source position than the replay has reached, so the writes in between
//! would take effect twice. A key therefore stays stale until the replay has passed that position
//! without encountering a write to the key:
//!
//! ```text
//! insert -> waiting -> take -> copied -> settle -> (gone)
//!              ^                  |
//!              +----- insert -----+
//! ```

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::error::{Error, Result};

const BYTES_MAX: usize = 256 << 20;
const KEY_OVERHEAD_BYTES: usize = 80;
/// The maximum pause between two copies of a key, in rounds. For a key that is constantly written,
/// the pause doubles after each copy.
const PAUSE_ROUNDS_MAX: u64 = 256;

#[derive(Default)]
pub(super) struct StaleKeys {
    databases: BTreeMap<u64, BTreeMap<Bytes, Attempts>>,
    /// The keys that were taken in the current round.
    taken: Vec<(u64, Bytes)>,
    round: u64,
    bytes: usize,
    has_overflowed: bool,
}

#[derive(Default)]
struct Attempts {
    is_copied: bool,
    due_round: u64,
    pause_rounds: u64,
}

impl StaleKeys {
    pub(super) fn insert(&mut self, database: u64, name: &[u8]) {
        let names = self.databases.entry(database).or_default();
        if let Some(attempts) = names.get_mut(name) {
            attempts.is_copied = false;
        } else if self.bytes > BYTES_MAX {
            self.has_overflowed = true;
        } else {
            // Copy the name, because it is a slice that would keep a large buffer alive.
            names.insert(Bytes::copy_from_slice(name), Attempts::default());
            self.bytes += KEY_OVERHEAD_BYTES + name.len();
        }
    }

    pub(super) fn remove(&mut self, database: u64, name: &[u8]) {
        if self.databases.get_mut(&database).and_then(|names| names.remove(name)).is_some() {
            self.bytes -= KEY_OVERHEAD_BYTES + name.len();
        }
    }

    pub(super) fn contains(&self, database: u64, name: &[u8]) -> bool {
        self.databases.get(&database).is_some_and(|names| names.contains_key(name))
    }

    pub(super) fn count(&self) -> u64 {
        self.databases.values().map(|names| names.len() as u64).sum()
    }

    /// Fails if a stale key could not be recorded because the memory limit was reached.
    pub(super) fn check(&self) -> Result {
        let reason = "the writes of too many keys could not be replayed";
        if self.has_overflowed { Err(Error::Diverged(reason.to_owned())) } else { Ok(()) }
    }

    /// Takes up to `count` keys per database whose pause has elapsed. The caller must either copy
    /// them or insert them again.
    pub(super) fn take_due(&mut self, count: usize) -> Vec<(u64, Vec<Bytes>)> {
        self.take(self.round, count)
    }

    /// Takes all keys, like [`StaleKeys::take_due`] but regardless of their pauses.
    pub(super) fn take_all(&mut self) -> Vec<(u64, Vec<Bytes>)> {
        self.take(u64::MAX, usize::MAX)
    }

    fn take(&mut self, due_round: u64, count: usize) -> Vec<(u64, Vec<Bytes>)> {
        let mut taken = Vec::new();
        for (database, names) in &mut self.databases {
            let due = names.iter_mut().filter(|(_, attempts)| attempts.due_round <= due_round);
            let take = |(name, attempts): (&Bytes, &mut Attempts)| {
                attempts.is_copied = true;
                attempts.pause_rounds = (2 * attempts.pause_rounds).clamp(1, PAUSE_ROUNDS_MAX);
                attempts.due_round = self.round + attempts.pause_rounds;
                self.taken.push((*database, name.clone()));
                name.clone()
            };
            taken.push((*database, due.take(count).map(take).collect::<Vec<_>>()));
        }
        taken.retain(|(_, names)| !names.is_empty());
        taken
    }

    /// Ends a round. The replay must have reached the position that the source was at after the
    /// copies were read.
    pub(super) fn settle(&mut self) {
        for (database, name) in std::mem::take(&mut self.taken) {
            let attempts = self.databases.get(&database).and_then(|names| names.get(&name));
            if attempts.is_some_and(|attempts| attempts.is_copied) {
                self.remove(database, &name);
            }
        }
        self.round += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_counts_only_if_the_key_is_not_written_in_the_same_round() {
        let mut stale = StaleKeys::default();
        stale.insert(0, b"quiet");
        stale.insert(0, b"busy");
        assert_eq!(stale.take_due(9), [(0, vec!["busy".into(), "quiet".into()])]);
        assert!(stale.contains(0, b"quiet"));
        stale.insert(0, b"busy");
        stale.settle();
        assert_eq!(stale.take_all(), [(0, vec!["busy".into()])]);
    }

    #[test]
    fn constantly_written_key_is_recopied_with_backoff() {
        let mut stale = StaleKeys::default();
        stale.insert(0, b"busy");
        let is_copied = |_: &u64| {
            let taken = stale.take_due(9);
            stale.insert(0, b"busy");
            stale.settle();
            !taken.is_empty()
        };
        assert_eq!((0..20).filter(is_copied).collect::<Vec<_>>(), [0, 1, 3, 7, 15]);
    }
}
