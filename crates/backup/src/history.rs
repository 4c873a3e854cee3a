//! Detects logs that mix two histories of the same cluster.
//!
//! A cluster whose disks were rolled back or cloned keeps its id, and reuses log indexes for
//! different entries. Replaying entries from both histories would produce data that never existed.

use std::collections::{BTreeMap, VecDeque};

use flin_data::standby::ArchivedEntry;

use crate::error::Error;
use crate::format::payload::{Position, Run};

/// The number of recent entries per partition that are kept for comparison with a writer that lags
/// behind.
const RECENT_ENTRIES_MAX: usize = 16_384;

/// Checks that the runs of a log are consistent with each other, and with the positions that the
/// reader already knows.
pub(crate) struct HistoryCheck<'a> {
    known: &'a [Position],
    recent: BTreeMap<u32, RecentFingerprints>,
}

/// The fingerprints of a partition's most recent entries.
#[derive(Default)]
struct RecentFingerprints {
    /// The log index of the first fingerprint.
    first: u64,
    fingerprints: VecDeque<u32>,
}

impl RecentFingerprints {
    /// Records an entry. Returns false if a different entry is already recorded at this index.
    fn insert(&mut self, index: u64, fingerprint: u32) -> bool {
        let Some(offset) = index.checked_sub(self.first) else { return true };
        if let Some(known) = self.fingerprints.get(offset as usize) {
            return *known == fingerprint;
        }

        if offset > self.fingerprints.len() as u64 {
            self.first = index;
            self.fingerprints.clear();
        } else if self.fingerprints.len() == RECENT_ENTRIES_MAX {
            self.first += 1;
            self.fingerprints.pop_front();
        }
        self.fingerprints.push_back(fingerprint);
        true
    }
}

/// The point at which a log diverges from its earlier history.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Fork {
    /// The log conflicts with a position that the reader already knows.
    FromReader,
    /// The log contains two different entries at the same index.
    WithinLog { partition: u32, index: u64 },
}

impl Fork {
    /// Converts the fork into an error for the backup in `directory`.
    pub fn into_error(self, directory: &str) -> Error {
        match self {
            Fork::FromReader => rolled_back(),
            Fork::WithinLog { partition, index } => Error::damaged(
                format!("{directory}/log"),
                format!(
                    "two copies of the cluster have archived different entries {index} of \
                     partition {partition}; restore an earlier time, and make a full backup"
                ),
            ),
        }
    }
}

/// Returns the error for a standby whose source has a different history.
pub(crate) fn rolled_back() -> Error {
    Error::Discontinued(
        "the source was rolled back, and its log does not continue what the standby has".into(),
    )
}

impl<'a> HistoryCheck<'a> {
    pub fn new(known: &'a [Position]) -> Self {
        Self { known, recent: BTreeMap::new() }
    }

    /// Checks the next run of the log.
    pub fn check(&mut self, run: &Run) -> Result<(), Fork> {
        let known = self.known.get(run.partition as usize);
        let recent = self.recent.entry(run.partition).or_default();

        for (count, command) in (1..).zip(&run.commands) {
            let index = run.after.saturating_add(count);
            let fingerprint = ArchivedEntry::fingerprint(command);
            let position = Position { index, term: 0, time_ms: 0, fingerprint };

            if known.is_some_and(|known| known.excludes(&position)) {
                return Err(Fork::FromReader);
            }
            if !recent.insert(index, fingerprint) {
                return Err(Fork::WithinLog { partition: run.partition, index });
            }
        }
        Ok(())
    }
}
