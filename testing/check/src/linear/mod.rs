//! An exact linearizability checker.
//!
//! [`register`](crate::register) checks millions of operations by rules about single reads. This
//! module considers all operations on an object together (batches, counters, compare-and-set,
//! deletes and values with a TTL) and searches for a linearization: one order in which
//! - every completed operation has a position, and each pending one (of unknown outcome) has one or
//!   none,
//! - an operation that completed before another was invoked comes first (completing at the time of
//!   the other's invocation counts as overlapping),
//! - operations of one client are in the order of their invocation, even if it pipelined them,
//! - every response is the one that the `model` gives at that position.
//!
//! Objects are checked one by one: a history is linearizable exactly if its part for each object is
//! (Herlihy and Wing). A key belongs to its object; equal numbers in two objects are two keys.
//!
//! # Order within a client
//!
//! Flin promises that a read sees every earlier write of the same connection, also if the client
//! pipelines. So a completed operation comes before everything that its client invoked later on the
//! same object; for operations invoked at the same time, their order in the history counts. For a
//! client that waits for responses this follows from the times, so there is no separate check of
//! session guarantees. A pending operation does not constrain later ones: its client may have
//! learnt that the outcome is unknown before it invoked the next, and the effect may still be on
//! its way.
//!
//! # No false positives
//!
//! A history that a correct cluster can produce is never reported as
//! [`FailureKind::NotLinearizable`], whatever the limits. Where clocks matter, the `model` accepts
//! everything that clocks within their error could explain. The search prunes only what provably
//! makes no difference. The proofs stand beside the pruning, in `search`, `block` and `relevance`;
//! tests compare the results with those of a brute-force search and of Porcupine. Where the search
//! would take too long the result is [`FailureKind::Undecided`].

mod bit_set;
mod block;
mod budget;
mod cache;
mod display;
mod failure;
mod key_set;
mod model;
mod object;
mod op;
mod operation;
mod relevance;
mod requirement;
mod search;

use std::collections::BTreeMap;

pub use failure::{Failure, FailureKind};
pub use operation::{Action, InvalidOperation, Key, Operation, Response, Value};

use model::Model;
use object::Object;
use search::{Outcome, search};

/// The assumptions and the budget of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// How far each clock of the cluster may be from the true time, in either direction. Add the
    /// resolution of a clock that is coarser than microseconds.
    pub clock_error_us: u64,
    /// How many steps the search may take for each object; a step tries one operation in one state.
    /// It costs about a microsecond and at most a few hundred bytes.
    pub steps_max: u64,
}

/// Returns the objects of `history` that have no linearization, ascending; an empty result means
/// that the history is linearizable. The order of the operations in `history` only matters for
/// those that one client invoked on one object at the same time.
///
/// # Errors
/// [`InvalidOperation`] for the first operation that cannot be checked.
pub fn check(history: &[Operation], limits: &Limits) -> Result<Vec<Failure>, InvalidOperation> {
    let mut objects = BTreeMap::<u32, Vec<(usize, &Operation)>>::new();
    for (at, operation) in history.iter().enumerate() {
        operation.validate(at)?;
        objects.entry(operation.object).or_default().push((at, operation));
    }
    let model = Model::new(limits.clock_error_us);
    let failures = objects.into_iter().filter_map(|(id, operations)| {
        let object = Object::new(id, &operations);
        match search(&object, &model, limits.steps_max) {
            Outcome::Linearizable => None,
            Outcome::NotLinearizable(partial) => {
                Some(Failure::new(FailureKind::NotLinearizable, &object, &partial))
            }
            Outcome::Undecided(partial) => {
                Some(Failure::new(FailureKind::Undecided, &object, &partial))
            }
        }
    });
    Ok(failures.collect())
}
