//! Removes pending writes that no operation can have read.
//!
//! If no operation reads any of the values that a pending write writes, the write can be left out
//! of every linearization. No operation touches the key between that write and the next blind write
//! to the key (or the end of the history), because it would have read the value. Without the write,
//! the key holds a different value during that interval, which is not read either. The argument can
//! be applied again after each removal. It does not apply to part of a batch, because an operation
//! that reads the rest of the batch must not see the values that the omitted part would have
//! replaced.
//!
//! Here, an operation "reads" a value if its result depends on that value. This covers plain reads,
//! the old value of a swap or compare-and-set, and the sum of an addition minus its increment. An
//! addition with an unknown sum and a delete that counts keys may have read any value. A value with
//! a TTL can be read either as itself or as absent.

use std::collections::BTreeSet;

use super::key_set::KeySet;
use super::op::{Effect, ModelOp};
use super::operation::Value;

/// Removes from `pending` the writes that no operation can have read.
pub(super) fn remove_irrelevant<'a>(completed: &[ModelOp<'a>], pending: &mut Vec<ModelOp<'a>>) {
    loop {
        let before = pending.len();
        let observed =
            ObservedValues::new(completed.iter().chain(pending.iter()).map(|op| &op.effect));
        pending.retain(|op| observed.may_include(&op.effect));
        if pending.len() == before {
            return;
        }
    }
}

/// The values that operations have read.
#[derive(Default)]
struct ObservedValues {
    values: BTreeSet<(usize, Option<Value>)>,
    any_value: KeySet,
}

impl ObservedValues {
    fn new<'a>(effects: impl Iterator<Item = &'a Effect>) -> Self {
        let mut observed = Self::default();
        for effect in effects {
            match effect {
                Effect::Reads(reads) => observed.values.extend(reads),
                Effect::Replaces { key, old, .. } => drop(observed.values.insert((*key, *old))),
                Effect::Adds { key, sum: None, .. } => observed.any_value.insert(*key),
                Effect::Adds { key, by, sum: Some(sum) } => {
                    observed.values.extend(sum.checked_sub(*by).map(|old| (*key, Some(old))));
                    observed.values.extend((sum == by).then_some((*key, None)));
                }
                Effect::Removes { keys, .. } => {
                    keys.iter().for_each(|key| observed.any_value.insert(*key));
                }
                Effect::Writes(_) | Effect::WritesWithTtl { .. } | Effect::Impossible => {}
            }
        }
        observed
    }

    fn contains(&self, key: usize, value: Option<Value>) -> bool {
        self.any_value.contains(key) || self.values.contains(&(key, value))
    }

    /// Returns whether any operation may have read a value that the pending `effect` writes.
    fn may_include(&self, effect: &Effect) -> bool {
        match effect {
            Effect::Writes(pairs) => pairs.iter().any(|(key, value)| self.contains(*key, *value)),
            Effect::WritesWithTtl { key, value, .. } => {
                self.contains(*key, Some(*value)) || self.contains(*key, None)
            }
            Effect::Replaces { key, new, .. } => self.contains(*key, *new),
            _ => true,
        }
    }
}
