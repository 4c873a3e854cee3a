//! Finds the pending operations that must take effect just before a completed one for it to be
//! possible.
//!
//! Trying every subset of the pending operations in every order before each completed one would be
//! exact and far too slow. Instead, of all linearizations of the rest of a history, consider the
//! one with the fewest pending operations, each as late as possible, and then with the lowest
//! numbers first. There the pending operations form blocks, each right before a completed
//! operation, its *target*, and
//! - every pending operation changes something, or it could be left out;
//! - what a pending operation writes to a key is read by the next operation of block and target on
//!   that key. If all of its keys were overwritten, it could be left out; if none were touched, it
//!   could come after the target. A batch may also be overwritten in part and have the rest read
//!   much later ([`Requirement::step_back`]);
//! - of two neighbours on different keys, or two additions to one key, the one with the lower
//!   number comes first; of two equal operations the first is used before the second;
//! - a target that leaves the same state without the block has no block ([`BlockRule::Crossing`]).
//!
//! So it is enough to build blocks backwards from their targets: what the target has read
//! determines which operation can have been the last, and so on. The model then applies the block
//! from its beginning.
//!
//! This also holds for values with a TTL. A pending addition whose sum expires before it is read
//! could be left out as well, so two additions still commute unless a sum could overflow. Of two
//! equal operations the first can replace the second, since it was invoked earlier and reads
//! everything that the other reads. The second can then replace the first at the later position:
//! when it was invoked, no operation that is still to come had completed, so any value written from
//! then on was not known to be written before; and what had been written already was visible at the
//! earlier position, too. Writes with a TTL depend on their time and are never equal.

use std::collections::VecDeque;

use super::budget::{Budget, Exhausted};
use super::model::{Model, State};
use super::object::{Object, View};
use super::op::{Effect, ModelOp};
use super::requirement::Requirement;

/// One completed operation that comes next, after a block of pending ones.
pub(super) struct Transition {
    pub block: Vec<usize>,
    pub completed: usize,
    pub state: State,
}

/// What a block needs to be useful before a target.
#[derive(Clone, Copy, PartialEq, Eq)]
enum BlockRule {
    /// Nothing: the target is impossible in the current state, or leaves another state after a
    /// block.
    Any,
    /// An operation that also touches keys outside of the target. The target is possible in the
    /// current state, and without such an operation it leaves the same state: it overwrites all of
    /// its keys, or has read the values that they hold.
    Crossing,
}

/// The end of a block.
struct PartialBlock {
    /// The completed operation that follows it.
    target: usize,
    rule: BlockRule,
    /// Numbers of pending operations, in order.
    block: Vec<usize>,
    /// What the keys must hold before it.
    requirements: Vec<Requirement>,
}

/// Blocks that may be extended, short ones first.
#[derive(Default)]
pub(super) struct PartialBlocks(VecDeque<PartialBlock>);

/// Looks for blocks in one configuration.
pub(super) struct Blocks<'s> {
    pub object: &'s Object<'s>,
    pub model: &'s Model,
    pub state: &'s State,
    pub view: &'s View,
}

impl Blocks<'_> {
    /// The empty blocks from which others grow.
    pub fn begin_all(&self) -> PartialBlocks {
        if self.view.available.is_empty() {
            return PartialBlocks::default();
        }
        PartialBlocks(
            self.view.candidates.iter().filter_map(|target| self.begin(*target)).collect(),
        )
    }

    /// The next transitions that begin with a block of pending operations; none if there are no
    /// more. Short blocks come first, and longer ones are not built before those have been tried:
    /// there can be very many, and a linearization that exists needs few.
    pub fn find(
        &self,
        partial_blocks: &mut PartialBlocks,
        budget: &mut Budget,
    ) -> Result<Vec<Transition>, Exhausted> {
        let mut transitions = Vec::new();
        while transitions.is_empty()
            && let Some(partial) = partial_blocks.0.pop_front()
        {
            for &number in &self.view.available {
                if let Some(longer) = self.extend(&partial, number) {
                    budget.spend()?;
                    self.finish(&longer, budget, &mut transitions)?;
                    partial_blocks.0.push_back(longer);
                }
            }
        }
        Ok(transitions)
    }

    /// The empty block before a completed operation, if a block can be useful there.
    fn begin(&self, target: usize) -> Option<PartialBlock> {
        let op = &self.object.completed[target];
        let requirements = Requirement::of(op, self.object.keys.len());
        let partial =
            PartialBlock { target, rule: self.rule(op)?, block: Vec::new(), requirements };
        self.is_reachable(&partial).then_some(partial)
    }

    fn rule(&self, target: &ModelOp) -> Option<BlockRule> {
        let mut available = self.view.available.iter().map(|number| &self.object.pending[*number]);
        let others_completed_us = self.view.next_completed_without(target.completed_us());
        let can_continue = |state: &State| state.min_completed_us <= others_completed_us;
        if !self.model.step(self.state, target).iter().any(can_continue) {
            return Some(BlockRule::Any);
        }
        let leaves_same_state = match &target.effect {
            Effect::Writes(_) | Effect::WritesWithTtl { .. } | Effect::Replaces { .. } => true,
            Effect::Removes { .. } => true,
            // An addition keeps the TTL of the value that it finds.
            Effect::Adds { key, .. } => {
                let has_ttl = |pending: &ModelOp| {
                    matches!(pending.effect, Effect::WritesWithTtl { .. })
                        && pending.keys.contains(*key)
                };
                let is_permanent = !self.state.entries[*key].may_expire();
                is_permanent && !available.clone().any(has_ttl)
            }
            Effect::Reads(_) | Effect::Impossible => false,
        };
        if !leaves_same_state {
            return Some(BlockRule::Any);
        }
        available.any(|pending| crosses(pending, target)).then_some(BlockRule::Crossing)
    }

    /// The block with another operation in front.
    fn extend(&self, partial: &PartialBlock, number: usize) -> Option<PartialBlock> {
        let op = &self.object.pending[number];
        let out_of_order = |later: &usize| {
            *later < number && are_equal(&self.object.pending[*later].effect, &op.effect)
        };
        if partial.block.contains(&number) || partial.block.iter().any(out_of_order) {
            return None;
        }
        if partial.block.first().is_some_and(|next| *next < number && self.commute(number, *next)) {
            return None;
        }
        let mut requirements = partial.requirements.clone();
        if !Requirement::step_back(&mut requirements, &op.effect) {
            return None;
        }
        let block = std::iter::once(number).chain(partial.block.iter().copied()).collect();
        let longer = PartialBlock { block, requirements, ..*partial };
        self.is_reachable(&longer).then_some(longer)
    }

    fn commute(&self, first: usize, second: usize) -> bool {
        let first = &self.object.pending[first];
        let second = &self.object.pending[second];
        let effects = (&first.effect, &second.effect);
        let add = matches!(effects, (Effect::Adds { .. }, Effect::Adds { .. }));
        !first.keys.meets(second.keys) || (add && self.object.sums_fit)
    }

    /// Whether the remaining pending operations can fulfil the requirements of the block.
    fn is_reachable(&self, partial: &PartialBlock) -> bool {
        let mut requirements = partial.requirements.iter().zip(&self.state.entries).enumerate();
        requirements.all(|(key, (requirement, entry))| {
            let left = self.view.available.iter().filter(|number| !partial.block.contains(number));
            requirement.can_be_met(
                key,
                *entry,
                left.map(|number| &self.object.pending[*number].effect),
            )
        })
    }

    /// Adds the transitions that consist of exactly this block and its target.
    fn finish(
        &self,
        partial: &PartialBlock,
        budget: &mut Budget,
        transitions: &mut Vec<Transition>,
    ) -> Result<(), Exhausted> {
        let target = &self.object.completed[partial.target];
        let pending = |number: &usize| &self.object.pending[*number];
        let fits = partial
            .requirements
            .iter()
            .zip(&self.state.entries)
            .all(|(requirement, held)| requirement.fits(*held));
        let is_useless = partial.rule == BlockRule::Crossing
            && !partial.block.iter().map(pending).any(|pending| crosses(pending, target));
        if !fits || is_useless || self.skips_equal_operation(&partial.block) {
            return Ok(());
        }
        let mut states = vec![self.state.clone()];
        for op in partial.block.iter().map(pending) {
            budget.spend()?;
            let step = |state: &State| {
                let mut next = self.model.step(state, op);
                next.retain(|next| next.entries != state.entries);
                next
            };
            states = states.iter().flat_map(step).collect();
        }
        budget.spend()?;
        for state in states.iter().flat_map(|state| self.model.step(state, target)) {
            transitions.push(Transition {
                block: partial.block.clone(),
                completed: partial.target,
                state,
            });
        }
        Ok(())
    }

    /// Whether the block uses an operation although an equal one with a lower number is unused.
    fn skips_equal_operation(&self, block: &[usize]) -> bool {
        let effect = |number: &usize| &self.object.pending[*number].effect;
        block.iter().any(|number| {
            let lower = self.view.available.iter().take_while(|lower| *lower < number);
            let mut unused = lower.filter(|lower| !block.contains(lower));
            unused.any(|lower| are_equal(effect(lower), effect(number)))
        })
    }
}

/// Whether one operation can replace the other.
fn are_equal(first: &Effect, second: &Effect) -> bool {
    first == second && !matches!(first, Effect::WritesWithTtl { .. })
}

/// Whether a pending operation touches both keys of the target and others.
fn crosses(pending: &ModelOp, target: &ModelOp) -> bool {
    pending.keys.meets(target.keys) && !pending.keys.is_within(target.keys)
}
