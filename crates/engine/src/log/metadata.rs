//! The metadata of a group's log, and the rules for which edits are valid.
//!
//! [`apply`] is a pure function. It validates each edit before the edit is written to disk, and
//! again during replay. This guarantees that a log that opens without an error could have been
//! produced by valid writes.

use flin_storage::ids::{GroupId, LogIndex, ReplicaId, Term};
use flin_storage::log::{GroupRecord, HardState, LogEdit};

/// The highest index that an entry can have, which ensures that `last.next()` never overflows.
/// Replicas stop long before they reach it.
const INDEX_MAX: LogIndex = LogIndex(u64::MAX - 1);

/// Everything about a group's log except its entries. Each segment begins with the metadata of all
/// groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct GroupMetadata {
    pub record: GroupRecord,
    /// The index just before the first entry. Everything up to and including this index has been
    /// compacted.
    pub base: LogIndex,
    pub base_term: Term,
    /// The index of the last entry, or the base if there are no entries.
    pub last: LogIndex,
    pub last_term: Term,
    pub hard_state: HardState,
}

impl GroupMetadata {
    /// Returns the metadata unchanged if it is valid for the log of `group`.
    ///
    /// # Errors
    /// Fails if the indexes are out of order or out of range.
    pub fn validated(self, group: GroupId) -> Result<GroupMetadata, String> {
        let GroupMetadata { base, last, .. } = self;
        if base <= last && last <= INDEX_MAX {
            return Ok(self);
        }
        Err(format!("the log of group {group} spans {base}..={last}"))
    }

    fn term(&self, index: LogIndex, term_of: impl Fn(LogIndex) -> Option<Term>) -> Option<Term> {
        match index {
            index if index == self.last => Some(self.last_term),
            index if index == self.base => Some(self.base_term),
            index => term_of(index),
        }
    }
}

/// A [`LogEdit`] without the data of its entries.
///
/// A compaction that comes from a log record includes its term. For a compaction that comes from a
/// [`LogEdit`], the term is `None` and has to be looked up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Create { replica: ReplicaId, index: LogIndex, term: Term },
    Append { first: LogIndex, first_term: Term, last: LogIndex, last_term: Term },
    HardState(HardState),
    Compact { index: LogIndex, term: Option<Term> },
    Reset { index: LogIndex, term: Term },
    Remove(ReplicaId),
}

impl Change {
    /// Returns the group that `edit` applies to and the change that it makes.
    ///
    /// # Errors
    /// Fails if an append is empty, has a gap in its indexes, or has decreasing terms.
    pub fn from_edit(edit: &LogEdit) -> Result<(GroupId, Change), String> {
        Ok(match *edit {
            LogEdit::Create { group, replica, index, term } => {
                (group, Change::Create { replica, index, term })
            }
            LogEdit::HardState { group, state } => (group, Change::HardState(state)),
            LogEdit::Compact { group, index } => (group, Change::Compact { index, term: None }),
            LogEdit::Reset { group, index, term } => (group, Change::Reset { index, term }),
            LogEdit::Remove { group, replica } => (group, Change::Remove(replica)),
            LogEdit::Append { group, ref entries } => {
                let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
                    return Err(format!("empty append to group {group}"));
                };
                for pair in entries.windows(2) {
                    if pair[1].index != pair[0].index.next() || pair[1].term < pair[0].term {
                        let previous = &pair[0];
                        let entry = &pair[1];
                        return Err(format!(
                            "append to group {group}: entry {} of term {} follows {} of term {}",
                            entry.index, entry.term, previous.index, previous.term
                        ));
                    }
                }

                let first_term = first.term;
                let last_term = last.term;
                let first = first.index;
                let last = last.index;
                (group, Change::Append { first, first_term, last, last_term })
            }
        })
    }
}

/// Returns the metadata of `group` after applying `change`. `metadata` is `None` for a group that
/// was never hosted here. `term_of` returns the term of a log entry, if it is known.
///
/// # Errors
/// Returns the reason why the change is invalid for this log.
pub(super) fn apply(
    group: GroupId,
    metadata: Option<GroupMetadata>,
    change: Change,
    term_of: impl Fn(LogIndex) -> Option<Term>,
) -> Result<GroupMetadata, String> {
    if let Change::Create { replica, index, term } = change {
        return create(group, metadata, replica, index, term)?.validated(group);
    }
    let Some(metadata @ GroupMetadata { record: GroupRecord::Hosted(replica), .. }) = metadata
    else {
        return Err(format!("group {group} is not hosted here"));
    };

    let GroupMetadata { base, last: end, .. } = metadata;
    let changed = match change {
        Change::Create { .. } => unreachable!("handled above"),
        Change::Append { first, first_term, last, last_term } => {
            if first <= base || first > end.next() {
                return Err(format!(
                    "append to group {group} at index {first}, but its log spans {base}..={end}"
                ));
            }

            let previous_term = metadata.term(LogIndex(first.0 - 1), term_of);
            if let Some(term) = previous_term.filter(|term| *term > first_term) {
                return Err(format!(
                    "append to group {group}: entry {first} of term {first_term} follows term \
                     {term}"
                ));
            }
            Ok(GroupMetadata { last, last_term, ..metadata })
        }
        Change::HardState(state) => {
            let HardState { term, vote, .. } = metadata.hard_state;
            let changes_vote = vote != ReplicaId(0) && vote != state.vote;
            if state.term < term || (state.term == term && changes_vote) {
                return Err(format!(
                    "hard state of group {group}: a vote for {} in term {} after one for {vote} in \
                     term {term}",
                    state.vote, state.term
                ));
            }
            Ok(GroupMetadata { hard_state: state, ..metadata })
        }
        Change::Compact { index, .. } if index <= base => Ok(metadata),
        Change::Compact { index, term } => match term.or_else(|| metadata.term(index, term_of)) {
            Some(base_term) if index <= end => {
                Ok(GroupMetadata { base: index, base_term, ..metadata })
            }
            _ => Err(format!(
                "compaction of group {group} to index {index}, but its log spans {base}..={end}"
            )),
        },
        Change::Reset { index, .. } if index < base => {
            Err(format!("reset of group {group} to index {index}, below its base {base}"))
        }
        Change::Reset { index, term } => Ok(without_entries(metadata, index, term)),
        Change::Remove(removed) if removed == replica => {
            let record = GroupRecord::Removed(replica);
            let tombstone = GroupMetadata { record, hard_state: HardState::default(), ..metadata };
            Ok(without_entries(tombstone, LogIndex(0), Term(0)))
        }
        Change::Remove(removed) => Err(format!(
            "removal of replica {removed} of group {group}, which is hosted as replica {replica}"
        )),
    };
    changed?.validated(group)
}

fn create(
    group: GroupId,
    metadata: Option<GroupMetadata>,
    replica: ReplicaId,
    index: LogIndex,
    term: Term,
) -> Result<GroupMetadata, String> {
    match metadata.map(|metadata| metadata.record) {
        Some(GroupRecord::Hosted(present)) => {
            Err(format!("group {group} is already hosted, as replica {present}"))
        }
        // Replica ids are assigned in ascending order, so a lower id must come from a delayed
        // message.
        Some(GroupRecord::Removed(gone)) if replica <= gone => Err(format!(
            "replica {replica} of group {group} is not newer than {gone}, which was removed from \
             this node"
        )),
        _ if replica == ReplicaId(0) => {
            Err(format!("replica 0 of group {group}: replica ids start at 1"))
        }
        _ => Ok(GroupMetadata {
            record: GroupRecord::Hosted(replica),
            base: index,
            base_term: term,
            last: index,
            last_term: term,
            // Initialize the state as if a snapshot at `index` had been received, because Raft's
            // commit index is never below the base.
            hard_state: HardState { term, vote: ReplicaId(0), commit: index },
        }),
    }
}

fn without_entries(metadata: GroupMetadata, index: LogIndex, term: Term) -> GroupMetadata {
    GroupMetadata { base: index, base_term: term, last: index, last_term: term, ..metadata }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: GroupId = GroupId(1);

    fn hosted() -> GroupMetadata {
        let create = Change::Create { replica: ReplicaId(4), index: LogIndex(5), term: Term(5) };
        apply(GROUP, None, create, |_| None).expect("a new group can be created")
    }

    fn appended(first: u64, last: u64) -> Change {
        Change::Append {
            first: LogIndex(first),
            first_term: Term(5),
            last: LogIndex(last),
            last_term: Term(6),
        }
    }

    fn compacted(index: u64) -> Change {
        Change::Compact { index: LogIndex(index), term: None }
    }

    fn is_rejected(metadata: GroupMetadata, change: Change) -> bool {
        apply(GROUP, Some(metadata), change, |_| Some(Term(5))).is_err()
    }

    #[test]
    fn append_neither_leaves_a_gap_nor_reaches_below_the_base() {
        let metadata = apply(GROUP, Some(hosted()), appended(6, 8), |_| Some(Term(5)));
        let metadata = metadata.expect("contiguous");
        assert_eq!((metadata.last, metadata.last_term), (LogIndex(8), Term(6)));
        assert!(is_rejected(metadata, appended(10, 11)));
        assert!(is_rejected(metadata, appended(5, 6)));
        assert!(!is_rejected(metadata, appended(6, 6)));
        let next = GroupMetadata { last_term: Term(5), ..metadata };
        assert!(!is_rejected(next, appended(9, 9)));
    }

    #[test]
    fn entry_of_an_older_term_cannot_follow() {
        let newer = GroupMetadata { base_term: Term(9), last_term: Term(9), ..hosted() };
        assert!(is_rejected(newer, appended(6, 8)));
        let long = apply(GROUP, Some(hosted()), appended(6, 8), |_| None).expect("contiguous");
        assert!(apply(GROUP, Some(long), appended(7, 8), |_| Some(Term(9))).is_err());
    }

    #[test]
    fn log_rejects_the_maximum_index() {
        let reset = |index| Change::Reset { index: LogIndex(index), term: Term(5) };
        assert!(is_rejected(hosted(), reset(u64::MAX)));
        let full = apply(GROUP, Some(hosted()), reset(u64::MAX - 1), |_| None);
        assert!(is_rejected(full.expect("there is a next one"), appended(u64::MAX, u64::MAX)));
    }

    #[test]
    fn vote_is_not_changed_within_its_term() {
        let voted = HardState { term: Term(7), vote: ReplicaId(1), commit: LogIndex(5) };
        let metadata = apply(GROUP, Some(hosted()), Change::HardState(voted), |_| None);
        let metadata = metadata.expect("a first vote");
        let other = HardState { vote: ReplicaId(2), ..voted };
        assert!(is_rejected(metadata, Change::HardState(other)));
        assert!(is_rejected(metadata, Change::HardState(HardState { term: Term(6), ..voted })));
        assert!(!is_rejected(metadata, Change::HardState(HardState { term: Term(8), ..other })));
        assert!(!is_rejected(
            metadata,
            Change::HardState(HardState { commit: LogIndex(6), ..voted })
        ));
    }

    #[test]
    fn removed_replica_is_never_hosted_again() {
        let tombstone = apply(GROUP, Some(hosted()), Change::Remove(ReplicaId(4)), |_| None);
        let tombstone = tombstone.expect("it is hosted");
        let again =
            |id| Change::Create { replica: ReplicaId(id), index: LogIndex(0), term: Term(0) };
        assert!(is_rejected(tombstone, again(4)));
        assert!(is_rejected(tombstone, again(3)));
        assert!(is_rejected(tombstone, appended(1, 1)));
        assert!(!is_rejected(tombstone, again(5)));
        assert!(is_rejected(hosted(), again(9)), "already hosted");
    }

    #[test]
    fn compaction_stays_inside_the_log() {
        let metadata = apply(GROUP, Some(hosted()), appended(6, 8), |_| None).expect("contiguous");
        assert!(is_rejected(metadata, compacted(9)));
        let all = apply(GROUP, Some(metadata), compacted(8), |_| None);
        let all = all.expect("the last index is in the log");
        assert_eq!((all.base, all.base_term, all.last), (LogIndex(8), Term(6), LogIndex(8)));
        let again = apply(GROUP, Some(all), compacted(6), |_| None);
        assert_eq!(again, Ok(all), "compacted entries stay compacted");
    }
}
