//! Tracks the configuration changes in a log, and which of them are durably known to be committed.
//!
//! The next change may be proposed only once the previous one is durably known to be committed. See
//! [`crate::replica`].

use std::collections::BTreeSet;

use flin_storage::ids::LogIndex;

/// The configuration changes in one log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ConfChangeTracker {
    /// The index up to which all changes are durably known to be committed.
    persisted: LogIndex,
    /// The indexes of all later changes.
    unpersisted: BTreeSet<LogIndex>,
}

impl ConfChangeTracker {
    /// Creates a tracker for a log whose changes up to `persisted` are durably known to be
    /// committed.
    pub fn new(persisted: LogIndex) -> Self {
        ConfChangeTracker { persisted, unpersisted: BTreeSet::new() }
    }

    /// Adds the change at `index`, which is the last entry in the log.
    pub fn add(&mut self, index: LogIndex) {
        self.unpersisted.insert(index);
    }

    /// Removes the changes at or after `index`, because other entries are replacing them.
    pub fn truncate(&mut self, index: LogIndex) {
        self.unpersisted.split_off(&index);
    }

    /// Records that `commit` is the log's durable commit index.
    pub fn set_persisted_commit(&mut self, commit: LogIndex) {
        let later = self.unpersisted.split_off(&commit.next());
        if let Some(last) = std::mem::replace(&mut self.unpersisted, later).last() {
            self.persisted = *last;
        }
    }

    /// Returns whether `commit` covers a change that is not yet durably known to be committed.
    pub fn has_unpersisted_commit(&self, commit: LogIndex) -> bool {
        self.unpersisted.first().is_some_and(|index| *index <= commit)
    }

    /// Returns an index at or after the last change, provided that all changes are durably known to
    /// be committed.
    pub fn last_if_all_persisted(&self) -> Option<LogIndex> {
        self.unpersisted.is_empty().then_some(self.persisted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn committed_change_is_unpersisted_until_the_log_has_its_commit_index() {
        let mut conf_changes = ConfChangeTracker::new(LogIndex(5));
        assert_eq!(conf_changes.last_if_all_persisted(), Some(LogIndex(5)));
        conf_changes.add(LogIndex(8));
        conf_changes.add(LogIndex(11));
        assert!(
            !conf_changes.has_unpersisted_commit(LogIndex(7))
                && conf_changes.has_unpersisted_commit(LogIndex(8))
        );
        assert_eq!(conf_changes.last_if_all_persisted(), None);
        conf_changes.set_persisted_commit(LogIndex(10));
        assert!(
            !conf_changes.has_unpersisted_commit(LogIndex(10))
                && conf_changes.has_unpersisted_commit(LogIndex(11))
        );
        conf_changes.set_persisted_commit(LogIndex(12));
        assert_eq!(conf_changes.last_if_all_persisted(), Some(LogIndex(11)));
    }

    #[test]
    fn replaced_change_is_removed() {
        let mut conf_changes = ConfChangeTracker::new(LogIndex(5));
        conf_changes.add(LogIndex(8));
        conf_changes.truncate(LogIndex(8));
        assert_eq!(conf_changes.last_if_all_persisted(), Some(LogIndex(5)));
    }
}
