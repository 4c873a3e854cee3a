//! The search for a linearization of the operations on one object.
//!
//! This is a depth-first search over the completed operations (Wing and Gong) with a cache of
//! failed configurations (Lowe, "Testing for linearizability", 2017). Several optimizations keep it
//! fast:
//! - A read-only operation is linearized as soon as it is possible, and no alternatives are tried.
//!   In any linearization that continues from here, the read can be moved to this position without
//!   affecting the operations in between. The exception is a read that finds a value expired, which
//!   changes the state and is treated like any other alternative.
//! - Pending operations are tried last, and only in [blocks](super::block) that are needed.
//! - A long search looks ahead: a configuration fails if some candidate read a value that is not
//!   currently stored and that cannot be written before the candidate.
//! - States are normalized, so that equivalent configurations compare equal. Values that no
//!   remaining operation can read are expired, and `min_completed_us` is reset once every remaining
//!   operation is known to complete later.

use super::bit_set::BitSet;
use super::block::{Blocks, PartialBlocks, Transition};
use super::budget::{Budget, Exhausted};
use super::cache::{Configuration, FailedConfigurations};
use super::model::{Entry, Model, State};
use super::object::{Object, View};
use super::op::{Effect, ModelOp};
use super::requirement::Requirement;

/// The number of steps after which a search starts to look ahead. Looking ahead has a cost, and
/// most searches finish long before this point.
const LOOK_AHEAD_AFTER: u64 = 20_000;

/// The result of a search.
pub(super) enum SearchOutcome {
    /// A linearization exists.
    Linearizable,
    /// No linearization exists.
    NotLinearizable(PartialLinearization),
    /// The search ran out of steps before reaching a result.
    Undecided(PartialLinearization),
}

/// The longest partial linearization that was found.
#[derive(Default)]
pub(super) struct PartialLinearization {
    pub order: Vec<OpRef>,
    /// The state after the operations in `order`.
    pub entries: Vec<Entry>,
    /// The completed operations whose timestamps allow them to come next.
    pub candidates: Vec<usize>,
}

/// A reference to a completed or pending operation, by index.
#[derive(Clone, Copy)]
pub(super) enum OpRef {
    Completed(usize),
    Pending(usize),
}

/// A configuration on the search stack.
struct Frame {
    state: State,
    view: View,
    /// The operations that led to this configuration. The initial configuration has none.
    block: Vec<usize>,
    completed: Option<usize>,
    /// The transitions that have not been tried yet, with the next one last.
    transitions: Vec<Transition>,
    /// The blocks of pending operations that can still be extended, or `None` until the first
    /// blocks are built.
    partial_blocks: Option<PartialBlocks>,
    /// Whether there are no more blocks of pending operations to try, because none are needed or
    /// all have been tried.
    is_closed: bool,
}

/// Searches for a linearization of `object` in at most `steps_max` steps.
pub(super) fn search(object: &Object, model: &Model, steps_max: u64) -> SearchOutcome {
    let mut search = Search {
        object,
        model,
        budget: Budget(steps_max),
        looks_ahead_below: steps_max.saturating_sub(LOOK_AHEAD_AFTER),
        linearized: BitSet::with_capacity(object.completed.len()),
        used: BitSet::with_capacity(object.pending.len()),
        frames: Vec::new(),
        failed: FailedConfigurations::default(),
        longest: None,
    };

    match search.run() {
        Ok(true) => SearchOutcome::Linearizable,
        Ok(false) => SearchOutcome::NotLinearizable(search.longest.unwrap_or_default().1),
        Err(Exhausted) => {
            search.remember_longest();
            SearchOutcome::Undecided(search.longest.unwrap_or_default().1)
        }
    }
}

struct Search<'s> {
    object: &'s Object<'s>,
    model: &'s Model,
    budget: Budget,
    /// The threshold for looking ahead. The search looks ahead once its remaining budget falls
    /// below this value.
    looks_ahead_below: u64,
    linearized: BitSet,
    used: BitSet,
    frames: Vec<Frame>,
    failed: FailedConfigurations,
    /// The longest partial linearization so far, along with its stack depth.
    longest: Option<(usize, PartialLinearization)>,
}

impl Search<'_> {
    fn run(&mut self) -> Result<bool, Exhausted> {
        let start = State::empty(self.object.keys.len());
        if self.advance(start, Vec::new(), None)? {
            return Ok(true);
        }

        while let Some(frame) = self.frames.last() {
            let starts_blocks =
                frame.transitions.is_empty() && !frame.is_closed && frame.partial_blocks.is_none();
            let is_unsatisfiable =
                starts_blocks && self.is_unsatisfiable(&frame.state, &frame.view);
            let Some(frame) = self.frames.last_mut() else { break };
            frame.is_closed |= is_unsatisfiable;

            if let Some(Transition { block, completed, state }) = frame.transitions.pop() {
                if self.advance(state, block, Some(completed))? {
                    return Ok(true);
                }
            } else if frame.is_closed {
                self.backtrack();
            } else {
                let object = self.object;
                let model = self.model;
                let blocks = Blocks { object, model, state: &frame.state, view: &frame.view };
                let partial_blocks =
                    frame.partial_blocks.get_or_insert_with(|| blocks.empty_blocks());
                let mut transitions = blocks.find(partial_blocks, &mut self.budget)?;
                frame.is_closed = transitions.is_empty();
                transitions.reverse();
                frame.transitions = transitions;
            }
        }
        Ok(false)
    }

    /// Linearizes `block` followed by `completed`. Returns true if all completed operations have
    /// then been linearized.
    fn advance(
        &mut self,
        mut state: State,
        block: Vec<usize>,
        completed: Option<usize>,
    ) -> Result<bool, Exhausted> {
        block.iter().for_each(|number| self.used.insert(*number));
        completed.iter().for_each(|number| self.linearized.insert(*number));
        let first = self.frames.last().map_or(0, |frame| frame.view.first);
        let view = self.object.view(&self.linearized, &self.used, first);
        if view.first == self.object.completed.len() {
            return Ok(true);
        }

        // Prune the configuration if the model's time bound rules out a remaining operation.
        if state.min_completed_us > view.next_completed_us {
            self.undo(&block, completed);
            return Ok(false);
        }

        self.normalize(&mut state, &view);
        let has_failed = self.failed.contains(&self.configuration(&state, &view), &self.used);
        let looks_ahead = self.budget.0 < self.looks_ahead_below;
        if has_failed || (looks_ahead && self.is_unsatisfiable(&state, &view)) {
            self.undo(&block, completed);
            return Ok(false);
        }

        let (transitions, is_closed) = self.transitions(&state, &view)?;
        self.frames.push(Frame {
            state,
            view,
            block,
            completed,
            transitions,
            partial_blocks: None,
            is_closed,
        });
        Ok(false)
    }

    /// Returns the transitions that use no pending operations, with the most promising one last,
    /// and whether these are the only transitions worth trying.
    fn transitions(
        &mut self,
        state: &State,
        view: &View,
    ) -> Result<(Vec<Transition>, bool), Exhausted> {
        let mut transitions = Vec::new();
        for &completed in &view.candidates {
            self.budget.spend()?;
            let op = &self.object.completed[completed];
            for next in self.model.step(state, op) {
                let is_only = is_plain_read(op, state, &next);
                let next = Transition { block: Vec::new(), completed, state: next };
                if is_only {
                    return Ok((vec![next], true));
                }
                transitions.push(next);
            }
        }
        transitions.reverse();
        Ok((transitions, false))
    }

    /// Returns whether some candidate can never be linearized because no remaining operation can
    /// write the value that it read. The check only considers individual values.
    fn is_unsatisfiable(&self, state: &State, view: &View) -> bool {
        view.candidates.iter().any(|target| {
            let op = &self.object.completed[*target];
            let may_precede = |other: &&ModelOp| other.invoked_us() <= op.completed_us();
            let completed =
                (view.first..self.object.completed.len()).filter(|other| other != target);
            let completed = completed.filter(|other| !self.linearized.contains(*other));
            let completed =
                completed.map(|other| &self.object.completed[other]).take_while(may_precede);
            let pending =
                (0..self.object.pending.len()).filter(|other| !self.used.contains(*other));
            let pending = pending.map(|other| &self.object.pending[other]).take_while(may_precede);
            let left: Vec<&ModelOp> = completed.chain(pending).collect();

            let requirements = Requirement::of(op, self.object.keys.len());
            let mut requirements = requirements.iter().zip(&state.entries).enumerate();
            !requirements.all(|(key, (requirement, entry))| {
                requirement.can_be_met(key, *entry, left.iter().map(|other| &other.effect))
            })
        })
    }

    /// Normalizes a state by discarding information that can no longer affect the result, including
    /// time differences that no operation can observe.
    fn normalize(&self, state: &mut State, view: &View) {
        // The caller has checked that no remaining operation completes before this bound.
        state.min_completed_us = 0;
        if !state.has_expiring_values() {
            return;
        }

        let pending = self.object.pending.iter().enumerate();
        let mut reads = pending
            .filter(|(number, op)| !self.used.contains(*number) && !op.effect.is_blind())
            .map(|(_, op)| op.invoked_us());
        let next_read_us =
            self.object.completed[view.first].invoked_us().min(reads.next().unwrap_or(u64::MAX));

        for (entry, reads_us) in state.entries.iter_mut().zip(&self.object.reads_us) {
            let Entry::Expiring(_, expiry) = entry else { continue };
            let visible_until = self.model.visible_until(*expiry);
            if visible_until < next_read_us {
                *entry = Entry::Absent;
                continue;
            }

            // Move the bound as late as possible without making the value visible to another read,
            // so that equivalent states compare equal.
            let next = reads_us.partition_point(|read_us| *read_us <= visible_until);
            let unobserved_us =
                reads_us.get(next).map_or(u64::MAX, |read_us| read_us - 1 - visible_until);
            expiry.latest_put_us = expiry.latest_put_us.saturating_add(unobserved_us);
        }
    }

    fn configuration(&self, state: &State, view: &View) -> Configuration {
        (self.linearized.window(view.first), state.clone())
    }

    /// Abandons the current configuration and records it as failed.
    fn backtrack(&mut self) {
        self.remember_longest();
        let Some(frame) = self.frames.pop() else { return };
        let configuration = self.configuration(&frame.state, &frame.view);
        self.failed.insert(configuration, &self.used);
        self.undo(&frame.block, frame.completed);
    }

    fn undo(&mut self, block: &[usize], completed: Option<usize>) {
        block.iter().for_each(|number| self.used.remove(*number));
        completed.iter().for_each(|number| self.linearized.remove(*number));
    }

    fn remember_longest(&mut self) {
        let depth = self.frames.len();
        let Some(frame) = self.frames.last() else { return };
        if self.longest.as_ref().is_some_and(|(longest, _)| *longest >= depth) {
            return;
        }

        let order = self.frames.iter().flat_map(|frame| {
            let block = frame.block.iter().copied().map(OpRef::Pending);
            block.chain(frame.completed.map(OpRef::Completed))
        });
        let entries = frame.state.entries.clone();
        let candidates = frame.view.candidates.clone();
        self.longest =
            Some((depth, PartialLinearization { order: order.collect(), entries, candidates }));
    }
}

/// Returns whether an operation is read-only and found no value expired.
fn is_plain_read(op: &ModelOp, before: &State, after: &State) -> bool {
    matches!(op.effect, Effect::Reads(_)) && after.has_same_keys_present(before)
}
