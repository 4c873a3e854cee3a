//! Removes pending writes that no operation can have read.
//!
//! A pending write can be left out of every linearization if no operation reads any value that it
//! writes: until the next blind write of the key (or the end) no operation touches the key, since
//! it would have read the value. Without the write the key holds something else for that time,
//! which is not read either. The argument can be repeated after each removal. It does not hold for
//! a part of a batch: an operation that reads the rest of it must not read what the missing part
//! would have replaced.
//!
//! Here "reads" means that the result depends on the value: a read, the old value of a swap or
//! compare-and-set, the sum of an addition minus the increment. An addition of unknown sum and a
//! delete that counts keys depend on any value. A value with a TTL can be read as itself and as
//! absent.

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

    /// Whether an operation may have read what a pending one writes.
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
