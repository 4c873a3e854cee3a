//! What the log keeps in memory of each group.

use std::collections::VecDeque;

use bytes::Bytes;
use flin_storage::ids::{LogIndex, Term};
use flin_storage::log::{Entry, EntryKind};

use super::locations::{EntryLocation, EntryLocations};
use super::metadata::GroupMetadata;

/// A group's log.
#[derive(Debug)]
pub(super) struct GroupLog {
    pub metadata: GroupMetadata,
    /// Where the entries `metadata.base + 1` to `metadata.last` are stored.
    pub locations: EntryLocations,
    /// The data of the newest entries, in order.
    pub cached: VecDeque<(EntryKind, Bytes)>,
}

impl GroupLog {
    /// A log with the entries at `locations`, none of which is cached.
    pub fn new(metadata: GroupMetadata, locations: EntryLocations) -> Self {
        GroupLog { metadata, locations, cached: VecDeque::new() }
    }

    /// The term of an entry or of the base; `None` if `index` is neither.
    pub fn term(&self, index: LogIndex) -> Option<Term> {
        if index == self.metadata.base {
            return Some(self.metadata.base_term);
        }
        self.location(index).map(|location| location.term)
    }

    pub fn location(&self, index: LogIndex) -> Option<&EntryLocation> {
        self.locations.get(index)
    }

    /// The entry at `index`, if its data is cached.
    pub fn cached_entry(&self, index: LogIndex) -> Option<Entry> {
        let location = self.location(index)?;
        let from_end = usize::try_from(self.metadata.last.0 - index.0).ok()?;
        let at = self.cached.len().checked_sub(from_end + 1)?;
        let (kind, data) = &self.cached[at];
        Some(Entry { index, term: location.term, kind: *kind, data: data.clone() })
    }

    /// The index of the oldest cached entry.
    pub fn first_cached(&self) -> Option<LogIndex> {
        let count = self.cached.len() as u64;
        (count > 0).then(|| LogIndex(self.metadata.last.0 + 1 - count))
    }

    /// Checks that terms never decrease from one entry to the next, and end with the last term of
    /// the metadata.
    pub fn check_terms(&self) -> Result<(), String> {
        let GroupMetadata { base, base_term, last_term, .. } = self.metadata;
        let mut previous = base_term;
        for (location, index) in self.locations.iter().zip(base.0 + 1..) {
            if location.term < previous {
                return Err(format!(
                    "falls from term {previous} to {} at entry {index}",
                    location.term
                ));
            }
            previous = location.term;
        }
        if previous != last_term {
            return Err(format!("ends in term {previous}, and should in {last_term}"));
        }
        Ok(())
    }
}
