//! Tracks the writes that a leader has proposed and whose outcome it does not know yet.
//!
//! An entry is identified by its index *and* its term. The entry that commits at an index decides
//! every proposal at or below that index. If the term matches, the proposal is that very entry.
//! Otherwise, the proposal was replaced and will never take effect. The committed entry also
//! decides proposals from earlier terms at higher indexes, because the terms in a log never
//! decrease.

use std::collections::BTreeMap;

use flin_storage::ids::{LogIndex, Term};
use flin_storage::mutant::{Bug, is_active};

/// The reasons why a proposal's outcome can remain unknown.
pub(crate) const UNKNOWN_AFTER_REMOVAL: &str =
    "this node's replica was removed before it knew the outcome";
pub(crate) const UNKNOWN_AFTER_SNAPSHOT: &str =
    "the leader changed, and a snapshot hides whether this write took effect";

/// The waiters for each proposed entry. An entry has one waiter for each batch of writes that it
/// contains.
#[derive(Debug)]
pub(crate) struct Pending<W> {
    waiting: BTreeMap<(LogIndex, Term), Vec<W>>,
}

impl<W> Default for Pending<W> {
    fn default() -> Self {
        Pending { waiting: BTreeMap::new() }
    }
}

/// The proposals whose outcome is decided by a committed entry.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Decided<W> {
    /// The waiters for the committed entry itself.
    pub(crate) committed: Vec<W>,
    /// The waiters for entries that will never be committed. Their writes are guaranteed not to
    /// have taken effect.
    pub(crate) replaced: Vec<W>,
}

impl<W> Pending<W> {
    /// Registers the waiters for the entry proposed at `index` in `term`.
    pub(crate) fn insert(&mut self, index: LogIndex, term: Term, waiters: Vec<W>) {
        self.waiting.entry((index, term)).or_default().extend(waiters);
    }

    /// Removes and returns the proposals that are decided by the entry of `term` committed at
    /// `index`.
    pub(crate) fn decide(&mut self, index: LogIndex, term: Term) -> Decided<W> {
        let mut decided = Decided { committed: Vec::new(), replaced: Vec::new() };
        while let Some(entry) = self.waiting.first_entry() {
            if entry.key().0 > index && entry.key().1 >= term {
                break;
            }
            let (key, waiters) = entry.remove_entry();
            if key == (index, term) || (is_active(Bug::IgnoreTermOfProposals) && key.0 == index) {
                decided.committed = waiters;
            } else {
                decided.replaced.extend(waiters);
            }
        }
        decided
    }

    /// Removes and returns every proposal at or below `index`. A snapshot covers these proposals
    /// but does not reveal their outcome.
    pub(crate) fn skip(&mut self, index: LogIndex) -> Vec<W> {
        let later = self.waiting.split_off(&(index.next(), Term(0)));
        std::mem::replace(&mut self.waiting, later).into_values().flatten().collect()
    }

    /// Removes and returns the waiters for entries of `term` after `index`, which were never
    /// proposed after all.
    pub(crate) fn withdraw(&mut self, index: LogIndex, term: Term) -> Vec<W> {
        let mut later = self.waiting.split_off(&(index.next(), Term(0)));
        let mut withdrawn = Vec::new();
        later.retain(|(_, entry_term), waiters| {
            if *entry_term == term {
                withdrawn.append(waiters);
            }
            *entry_term != term
        });
        self.waiting.append(&mut later);
        withdrawn
    }

    /// Returns whether there are no waiters.
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pending(entries: &[(u64, u64, char)]) -> Pending<char> {
        let mut pending = Pending::default();
        for (index, term, waiter) in entries {
            pending.insert(LogIndex(*index), Term(*term), vec![*waiter]);
        }
        pending
    }

    #[test]
    fn entry_with_the_same_term_matches_the_proposal() {
        let mut pending = pending(&[(10, 3, 'a'), (11, 3, 'b')]);
        let decided = pending.decide(LogIndex(10), Term(3));
        assert_eq!(decided, Decided { committed: vec!['a'], replaced: vec![] });
        assert!(!pending.is_empty());
    }

    #[test]
    fn entry_with_a_different_term_replaces_the_proposal() {
        let mut pending = pending(&[(10, 3, 'a'), (10, 5, 'c'), (11, 3, 'b')]);
        let decided = pending.decide(LogIndex(10), Term(5));
        assert_eq!(decided, Decided { committed: vec!['c'], replaced: vec!['a', 'b'] });
        assert!(pending.is_empty(), "no entry of term 3 can follow one of term 5");
    }

    #[test]
    fn proposals_covered_by_a_snapshot_have_an_unknown_outcome() {
        let mut pending = pending(&[(10, 3, 'a'), (12, 3, 'b'), (13, 3, 'c')]);
        assert_eq!(pending.skip(LogIndex(12)), vec!['a', 'b']);
        assert_eq!(pending.decide(LogIndex(13), Term(3)).committed, vec!['c']);
    }
}
