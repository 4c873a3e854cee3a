//! Finds the pending operations that must take effect just before a completed operation in order to
//! explain its response.
//!
//! Trying every subset of the pending operations in every order before each completed operation
//! would be exact, but far too slow. Instead, consider one canonical linearization of the rest of
//! the history: the one that uses the fewest pending operations, places each as late as possible,
//! and breaks ties by putting lower indexes first. In that linearization, the pending operations
//! form blocks. Each block comes right before a completed operation, its *target*, and has these
//! properties:
//! - Every pending operation changes something. Otherwise, it could be left out.
//! - Whatever a pending operation writes to a key is read by the next operation on that key in the
//!   block or its target. If all of its keys were overwritten, it could be left out, and if none
//!   were touched, it could come after the target. However, a batch may also be partly overwritten
//!   and have its remaining keys read much later ([`Requirement::step_back`]).
//! - If two adjacent operations touch different keys, or are both additions to the same key, the
//!   one with the lower index comes first. If two operations are equal, the first is used before
//!   the second.
//! - If the target would produce the same state with or without a block, it has no block
//!   ([`BlockRule::Crossing`]).
//!
//! It is therefore enough to build blocks backwards from their targets: the values that the target
//! read determine which operation can have come last, and so on. The model then applies the block
//! from the start.
//!
//! This also holds for values with a TTL. A pending addition whose sum expires before it is read
//! could be left out as well, so two additions still commute unless a sum could overflow. If two
//! operations are equal, the first can replace the second, since it was invoked earlier and can
//! read everything that the second can. The second can in turn replace the first at the later
//! position: when it was invoked, none of the remaining operations had completed, so no value
//! written from then on is known to have been written before its invocation, and any value written
//! earlier was also visible at the earlier position. Writes with a TTL depend on their timing and
//! are never considered equal.

use std::collections::VecDeque;

use super::budget::{Budget, Exhausted};
use super::model::{Model, State};
use super::object::{Object, View};
use super::op::{Effect, ModelOp};
use super::requirement::Requirement;

/// A step of the search: a block of pending operations followed by one completed operation.
pub(super) struct Transition {
    pub block: Vec<usize>,
    pub completed: usize,
    pub state: State,
}

/// The condition that a block must meet to be useful before a target.
#[derive(Clone, Copy, PartialEq, Eq)]
enum BlockRule {
    /// Any block may be useful, because the target is impossible in the current state or would
    /// produce a different state after a block.
    Any,
    /// The block must contain an operation that touches both the target's keys and other keys. The
    /// target is already possible in the current state, and it either overwrites all of its keys or
    /// has read their current values. Any other block would therefore not change the state after
    /// the target.
    Crossing,
}

/// The suffix of a block that is being built backwards.
struct PartialBlock {
    /// The completed operation that follows the block.
    target: usize,
    rule: BlockRule,
    /// The indexes of the block's pending operations, in order.
    block: Vec<usize>,
    /// The values that the keys must hold before the block.
    requirements: Vec<Requirement>,
}

/// A queue of blocks that can still be extended, shortest first.
#[derive(Default)]
pub(super) struct PartialBlocks(VecDeque<PartialBlock>);

/// The search for blocks within one configuration.
pub(super) struct Blocks<'s> {
    pub object: &'s Object<'s>,
    pub model: &'s Model,
    pub state: &'s State,
    pub view: &'s View,
}

impl Blocks<'_> {
    /// Returns the empty blocks that longer blocks are built from.
    pub fn empty_blocks(&self) -> PartialBlocks {
        if self.view.available.is_empty() {
            return PartialBlocks::default();
        }
        PartialBlocks(
            self.view.candidates.iter().filter_map(|target| self.empty_block(*target)).collect(),
        )
    }

    /// Returns the next transitions that start with a block of pending operations, or an empty list
    /// if none remain. Short blocks come first, and longer ones are built only after the short ones
    /// have been tried, because there can be a huge number of blocks and a valid linearization
    /// needs only a few.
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

    /// Returns the empty block before the completed operation `target`, if a block can be useful
    /// there.
    fn empty_block(&self, target: usize) -> Option<PartialBlock> {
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
            // An addition preserves the TTL of the existing value.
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

    /// Returns the block with the pending operation `number` prepended, or `None` if that block can
    /// be pruned.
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
        !first.keys.intersects(second.keys) || (add && self.object.sums_fit)
    }

    /// Returns whether the remaining pending operations can satisfy the block's requirements.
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

        // Apply the block, discarding the outcomes in which an operation changes nothing.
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

    /// Returns whether the block uses an operation while an equal one with a lower index is still
    /// unused.
    fn skips_equal_operation(&self, block: &[usize]) -> bool {
        let effect = |number: &usize| &self.object.pending[*number].effect;
        block.iter().any(|number| {
            let lower = self.view.available.iter().take_while(|lower| *lower < number);
            let mut unused = lower.filter(|lower| !block.contains(lower));
            unused.any(|lower| are_equal(effect(lower), effect(number)))
        })
    }
}

/// Returns whether the two operations are interchangeable.
fn are_equal(first: &Effect, second: &Effect) -> bool {
    first == second && !matches!(first, Effect::WritesWithTtl { .. })
}

/// Returns whether a pending operation touches both the target's keys and other keys.
fn crosses(pending: &ModelOp, target: &ModelOp) -> bool {
    pending.keys.intersects(target.keys) && !pending.keys.is_subset(target.keys)
}
