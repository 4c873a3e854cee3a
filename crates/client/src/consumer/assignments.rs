//! Tracks the shards assigned to a group member and the member's position in each. This module only
//! holds state. The member's task sends the requests.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};

use bytes::Bytes;

use crate::stream::{EntriesByStream, EntryId, KeyedEntry};

/// A shard that the group has assigned to the member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Grant {
    pub(super) shard: u32,
    pub(super) stream: Bytes,
    pub(super) generation: u64,
    /// The committed position.
    pub(super) position: EntryId,
    /// Whether another member is waiting for this shard.
    pub(super) wanted: bool,
}

/// A position in an assigned shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) shard: u32,
    pub(super) generation: u64,
    pub(super) id: EntryId,
}

/// An entry that the application has dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Finished {
    pub(super) entry: Position,
    pub(super) is_done: bool,
}

#[derive(Debug, Default)]
pub(super) struct Assignments {
    assignments: BTreeMap<u32, Assignment>,
    /// The shard of the most recently delivered entry. The search for the next entry starts after
    /// this shard.
    last: u32,
}

#[derive(Debug)]
struct Assignment {
    stream: Bytes,
    generation: u64,
    /// The id of the last entry that was read.
    read: EntryId,
    /// Entries that have been fetched but not yet delivered.
    waiting: VecDeque<KeyedEntry>,
    /// The delivered entries in order, starting with the first entry that is not done.
    out: VecDeque<(EntryId, State)>,
    /// The id up to which all entries are done.
    done: EntryId,
    committed: EntryId,
    /// Whether the shard is being released, in which case no more of its entries are delivered.
    is_releasing: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Held,
    Done,
    /// The application dropped the entry without marking it as done.
    Dropped,
}

impl Assignments {
    /// Updates the assigned shards, and returns the stream names of the shards that were lost.
    pub(super) fn update(&mut self, grants: Vec<Grant>) -> Vec<Bytes> {
        let mut previous = std::mem::take(&mut self.assignments);
        let mut lost = Vec::new();
        for grant in grants {
            let mut assignment = match previous.remove(&grant.shard) {
                Some(assignment) if assignment.generation == grant.generation => assignment,
                stale => {
                    lost.extend(stale);
                    Assignment::new(&grant)
                }
            };
            if grant.wanted {
                assignment.end();
            }
            self.assignments.insert(grant.shard, assignment);
        }

        lost.extend(previous.into_values());
        lost.into_iter().map(|assignment| assignment.stream).collect()
    }

    /// Returns the positions to fetch from. The list is empty while fetched entries are still
    /// waiting to be delivered.
    pub(super) fn to_read(&self) -> Vec<(Bytes, EntryId)> {
        if self.has_waiting() {
            return Vec::new();
        }
        let open = self.assignments.values().filter(|assignment| !assignment.is_releasing);
        open.map(|assignment| (assignment.stream.clone(), assignment.read)).collect()
    }

    /// Adds the entries that were fetched from the positions last returned by
    /// [`Assignments::to_read`].
    pub(super) fn keep(&mut self, mut found: EntriesByStream) {
        for assignment in self.assignments.values_mut().filter(|shard| !shard.is_releasing) {
            let entries = found.remove(&assignment.stream).unwrap_or_default();
            assignment.read = entries.last().map_or(assignment.read, |last| last.entry.id);
            assignment.waiting.extend(entries);
        }
    }

    pub(super) fn has_waiting(&self) -> bool {
        self.assignments.values().any(|assignment| !assignment.waiting.is_empty())
    }

    /// Returns the next entry to deliver, visiting the shards in round-robin order.
    pub(super) fn next(&mut self) -> Option<(Position, Bytes, KeyedEntry)> {
        let after = (Excluded(self.last), Unbounded);
        let mut turns = self.assignments.range(after).chain(self.assignments.range(..=self.last));
        let (&shard, _) = turns.find(|(_, assignment)| !assignment.waiting.is_empty())?;
        self.last = shard;
        let assignment = self.assignments.get_mut(&shard)?;
        let keyed = assignment.waiting.pop_front()?;
        let id = keyed.entry.id;
        assignment.out.push_back((id, State::Held));
        let position = Position { shard, generation: assignment.generation, id };
        Some((position, assignment.stream.clone(), keyed))
    }

    /// Handles an entry that the application has dropped. If the entry is not done, its shard is
    /// released so that the entry is redelivered.
    pub(super) fn finish(&mut self, Finished { entry, is_done }: Finished) {
        let Some(assignment) = self.assignments.get_mut(&entry.shard) else { return };
        if assignment.generation != entry.generation {
            return;
        }

        if let Some((_, state)) = assignment.out.iter_mut().find(|(id, _)| *id == entry.id) {
            *state = if is_done { State::Done } else { State::Dropped };
        }
        while let Some((id, State::Done)) = assignment.out.front() {
            assignment.done = *id;
            assignment.out.pop_front();
        }

        if !is_done {
            assignment.end();
        }
    }

    /// Stops delivering entries, so that each shard is released as soon as it is idle.
    pub(super) fn end_all(&mut self) {
        self.assignments.values_mut().for_each(Assignment::end);
    }

    /// Returns the positions that need to be committed.
    pub(super) fn to_commit(&self) -> Vec<Position> {
        self.positions(|assignment| assignment.done > assignment.committed)
    }

    /// Handles the result of a commit. Returns the shard's stream name if the shard has moved to
    /// another member.
    pub(super) fn commit(&mut self, position: Position, is_good: bool) -> Option<Bytes> {
        if !is_good {
            return self.assignments.remove(&position.shard).map(|assignment| assignment.stream);
        }
        if let Some(assignment) = self.assignments.get_mut(&position.shard) {
            assignment.committed = position.id;
        }
        None
    }

    /// Returns the shards that are ready to be released. The application must hold none of a
    /// shard's entries, and all completed entries must be committed.
    pub(super) fn to_release(&self) -> Vec<Position> {
        let is_held =
            |assignment: &Assignment| assignment.out.iter().any(|(_, state)| *state == State::Held);
        self.positions(|assignment| {
            assignment.is_releasing
                && assignment.done == assignment.committed
                && !is_held(assignment)
        })
    }

    pub(super) fn release(&mut self, position: Position) {
        self.assignments.remove(&position.shard);
    }

    fn positions(&self, of: impl Fn(&Assignment) -> bool) -> Vec<Position> {
        let chosen = self.assignments.iter().filter(|(_, assignment)| of(assignment));
        let position = |(&shard, assignment): (&u32, &Assignment)| {
            let generation = assignment.generation;
            let id = assignment.done;
            Position { shard, generation, id }
        };
        chosen.map(position).collect()
    }
}

impl Assignment {
    fn new(grant: &Grant) -> Assignment {
        Assignment {
            stream: grant.stream.clone(),
            generation: grant.generation,
            read: grant.position,
            waiting: VecDeque::new(),
            out: VecDeque::new(),
            done: grant.position,
            committed: grant.position,
            is_releasing: false,
        }
    }

    fn end(&mut self) {
        self.is_releasing = true;
        self.waiting.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stream::Entry;

    const START: EntryId = EntryId::START;

    fn id(ms: u64) -> EntryId {
        EntryId { ms, sequence: 0 }
    }

    fn grant(generation: u64, wanted: bool) -> Grant {
        Grant { shard: 7, stream: "s".into(), generation, position: START, wanted }
    }

    /// Returns the assignments of a member with one shard. Three entries have been delivered to the
    /// application, and a fourth is still waiting.
    fn assignments() -> Assignments {
        let mut assignments = Assignments::default();
        assert!(assignments.update(vec![grant(1, false)]).is_empty());
        assert_eq!(assignments.to_read(), [("s".into(), START)]);
        let entry = |ms| KeyedEntry { key: None, entry: Entry { id: id(ms), fields: Vec::new() } };
        let entries = (1..=4).map(entry).collect();
        assignments.keep(EntriesByStream::from([("s".into(), entries)]));
        let next = (0..3).map(|_| assignments.next().unwrap().2.entry.id);
        assert!(next.eq((1..=3).map(id)));
        assignments
    }

    fn finish(assignments: &mut Assignments, ms: u64, is_done: bool) {
        let entry = Position { shard: 7, generation: 1, id: id(ms) };
        assignments.finish(Finished { entry, is_done });
    }

    fn ids(positions: Vec<Position>) -> Vec<EntryId> {
        positions.into_iter().map(|position| position.id).collect()
    }

    #[test]
    fn position_is_committed_only_after_all_earlier_entries_are_finished() {
        let mut assignments = assignments();
        finish(&mut assignments, 2, true);
        assert!(assignments.to_commit().is_empty());
        finish(&mut assignments, 1, true);
        assert_eq!(ids(assignments.to_commit()), [id(2)]);
    }

    #[test]
    fn revoked_shard_is_released_once_the_application_has_finished_with_it() {
        let mut assignments = assignments();
        assignments.update(vec![grant(1, true)]);
        assert!(assignments.next().is_none() && assignments.to_read().is_empty());
        finish(&mut assignments, 1, true);
        finish(&mut assignments, 2, false);
        assert!(assignments.to_release().is_empty(), "the application still holds the third entry");
        finish(&mut assignments, 3, true);
        assert!(assignments.to_release().is_empty(), "the first entry is not committed yet");
        for position in assignments.to_commit() {
            assert_eq!(assignments.commit(position, true), None);
        }
        assert_eq!(ids(assignments.to_release()), [id(1)]);
    }

    #[test]
    fn new_generation_resets_a_shard_and_the_old_assignment_is_lost() {
        let mut assignments = assignments();
        assert_eq!(assignments.update(vec![grant(2, false)]), ["s"]);
        finish(&mut assignments, 1, true);
        assert!(assignments.to_commit().is_empty(), "that entry belonged to the old assignment");
        assert_eq!(assignments.to_read(), [("s".into(), START)]);
        assert_eq!(assignments.update(Vec::new()), ["s"]);
    }
}
