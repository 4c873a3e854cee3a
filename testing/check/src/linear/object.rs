//! Collects the operations on one object and determines which of them may be linearized next.

use std::collections::{BTreeMap, BTreeSet};

use super::bit_set::BitSet;
use super::op::{Effect, ModelOp};
use super::operation::{Action, Key, Operation, Value};
use super::relevance::remove_irrelevant;

/// The operations on one object, ordered by invocation.
pub(super) struct Object<'a> {
    pub id: u32,
    pub keys: Vec<Key>,
    /// The operations that got a response. Each must appear in a linearization.
    pub completed: Vec<ModelOp<'a>>,
    /// The operations with an unknown outcome. Any of them may be left out of a linearization.
    pub pending: Vec<ModelOp<'a>>,
    /// For each key, the sorted invocation times of the operations that can observe whether its
    /// value has expired.
    pub reads_us: Vec<Vec<u64>>,
    /// Whether overflow is impossible for all sums, in which case additions commute.
    pub sums_fit: bool,
}

/// The operations that may come next in a configuration.
pub(super) struct View {
    /// The first completed operation that has not been linearized yet.
    pub first: usize,
    /// The completed operations that may come next, ordered by completion time.
    pub candidates: Vec<usize>,
    /// The pending operations that may come next, in invocation order.
    pub available: Vec<usize>,
    /// The earliest completion time among the completed operations that have not been linearized
    /// yet.
    pub next_completed_us: u64,
    /// The second earliest of those completion times, or a lower bound on it.
    pub others_completed_us: u64,
}

impl<'a> Object<'a> {
    /// Builds the object from its `operations`, each paired with its position in the history. All
    /// operations must be valid.
    pub fn new(id: u32, operations: &[(usize, &'a Operation)]) -> Self {
        let used: BTreeSet<Key> =
            operations.iter().flat_map(|(_, operation)| keys_of(&operation.action)).collect();
        let keys: Vec<Key> = used.into_iter().collect();
        let numbers: BTreeMap<Key, usize> = keys.iter().copied().zip(0..).collect();

        let ops = operations
            .iter()
            .filter_map(|(position, operation)| ModelOp::new(operation, *position, &numbers));
        let (mut completed, mut pending): (Vec<_>, Vec<_>) =
            ops.partition(|op| op.source.to_us.is_some());
        completed.sort_by_key(ModelOp::order);
        pending.sort_by_key(ModelOp::order);
        remove_irrelevant(&completed, &mut pending);

        let sums_fit = sums_fit(completed.iter().chain(&pending));
        let reads_us = (0..keys.len()).map(|key| reads_us(key, completed.iter().chain(&pending)));
        let reads_us = reads_us.collect();
        Self { id, keys, completed, pending, reads_us, sums_fit }
    }

    /// Determines which operations may come next after the completed operations in `linearized` and
    /// the pending operations in `used`. All operations below `first` must already be linearized.
    ///
    /// An operation may come next if it was invoked before any remaining operation completed, and
    /// if all completed operations that its client invoked earlier have been linearized.
    pub fn view(&self, linearized: &BitSet, used: &BitSet, first: usize) -> View {
        let is_left = |number: &usize| !linearized.contains(*number);
        let first = (first..self.completed.len()).find(is_left).unwrap_or(self.completed.len());

        let mut next_completed_us = u64::MAX;
        let mut others_completed_us = u64::MAX;
        let mut candidates = Vec::new();
        // Each client's first operation that has not been linearized yet.
        let mut first_of_clients: Vec<&ModelOp> = Vec::new();
        for number in (first..self.completed.len()).filter(is_left) {
            let op = &self.completed[number];
            if op.invoked_us() > next_completed_us {
                // This operation and all later ones cannot complete before this invocation time.
                others_completed_us = others_completed_us.min(op.invoked_us());
                break;
            }
            let end = op.completed_us();
            others_completed_us = others_completed_us.min(end.max(next_completed_us));
            next_completed_us = next_completed_us.min(end);
            if !first_of_clients.iter().any(|head| head.source.client == op.source.client) {
                first_of_clients.push(op);
                candidates.push(number);
            }
        }
        candidates.sort_by_key(|number| (self.completed[*number].completed_us(), *number));

        let available = (0..self.pending.len())
            .take_while(|number| self.pending[*number].invoked_us() <= next_completed_us)
            .filter(|number| !used.contains(*number))
            .filter(|number| {
                let op = &self.pending[*number];
                let is_earlier = |head: &&ModelOp| {
                    head.source.client == op.source.client && head.order() < op.order()
                };
                !first_of_clients.iter().any(is_earlier)
            })
            .collect();
        View { first, candidates, available, next_completed_us, others_completed_us }
    }
}

impl ModelOp<'_> {
    /// Returns the key that sorts operations into invocation order.
    fn order(&self) -> (u64, usize) {
        (self.invoked_us(), self.position)
    }
}

impl View {
    /// Returns the earliest completion time among the remaining operations, ignoring one candidate
    /// that completed at `to_us`.
    pub fn next_completed_without(&self, to_us: u64) -> u64 {
        if to_us == self.next_completed_us {
            self.others_completed_us
        } else {
            self.next_completed_us
        }
    }
}

fn keys_of(action: &Action) -> Vec<Key> {
    match action {
        Action::Get(keys) | Action::Delete { keys } => keys.clone(),
        Action::Put { pairs } => pairs.iter().map(|(key, _)| *key).collect(),
        Action::PutWithTtl { key, .. }
        | Action::Add { key, .. }
        | Action::CompareAndSet { key, .. }
        | Action::Swap { key, .. } => vec![*key],
    }
}

fn reads_us<'a>(key: usize, ops: impl Iterator<Item = &'a ModelOp<'a>>) -> Vec<u64> {
    let observed = ops.filter(|op| !op.effect.is_blind() && op.keys.contains(key));
    let mut times_us: Vec<u64> = observed.map(ModelOp::invoked_us).collect();
    times_us.sort_unstable();
    times_us
}

/// Returns whether the sum of the absolute values of all numbers in `ops` fits in an `i64`.
fn sums_fit<'a>(ops: impl Iterator<Item = &'a ModelOp<'a>>) -> bool {
    let magnitude = |value: Option<Value>| u128::from(value.unwrap_or(0).unsigned_abs());
    let mut sum = 0_u128;
    for op in ops {
        sum += match &op.effect {
            Effect::WritesWithTtl { value, .. } => magnitude(Some(*value)),
            Effect::Reads(pairs) | Effect::Writes(pairs) => {
                pairs.iter().map(|(_, value)| magnitude(*value)).sum()
            }
            Effect::Replaces { old, new, .. } => magnitude(*old) + magnitude(*new),
            Effect::Adds { by, sum, .. } => magnitude(Some(*by)) + magnitude(*sum),
            Effect::Removes { .. } | Effect::Impossible => 0,
        };
    }
    sum <= i64::MAX as u128
}
