//! An exact linearizability checker.
//!
//! [`register`](crate::register) checks millions of operations by applying rules to individual
//! reads. This module instead considers all operations on an object together (batches, counters,
//! compare-and-set, deletes and values with a TTL) and searches for a linearization, which is a
//! total order in which:
//! - every completed operation appears, and each pending operation (one with an unknown outcome)
//!   may or may not appear,
//! - an operation that completed before another was invoked comes first (if one completes at the
//!   very time that the other is invoked, they count as overlapping),
//! - each client's operations appear in invocation order, even if the client pipelined them,
//! - every response matches the response that the `model` produces at that position.
//!
//! Objects are checked independently, because a history is linearizable if and only if its
//! subhistory for each object is (Herlihy and Wing). Keys are local to their object, so the same
//! key number in two objects denotes two different keys.
//!
//! # Order within a client
//!
//! Flin guarantees that a read sees every earlier write on the same connection, even if the client
//! pipelines its requests. A completed operation therefore precedes everything that its client
//! later invoked on the same object. Operations that were invoked at the same time are ordered by
//! their position in the history. For a client that waits for each response, this already follows
//! from the timestamps, so there is no separate check of session guarantees. A pending operation
//! does not constrain later ones: the client may have learnt that the outcome is unknown and moved
//! on while the operation was still in flight.
//!
//! # No false positives
//!
//! A history that a correct cluster can produce is never reported as
//! [`FailureKind::NotLinearizable`], regardless of the limits. Where clocks matter, the `model`
//! accepts everything that clocks within the error bound could explain. The search prunes only
//! branches that provably cannot change the result. The proofs are next to the pruning code in
//! `search`, `block` and `relevance`, and tests compare the results with a brute-force search and
//! with Porcupine. If the search would take too long, the result is [`FailureKind::Undecided`].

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
use search::{SearchOutcome, search};

/// The assumptions and the budget of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum difference between any of the cluster's clocks and the true time, in either
    /// direction. If a clock is coarser than a microsecond, add its resolution.
    pub clock_error_us: u64,
    /// The maximum number of search steps per object. A step tries one operation in one state, and
    /// costs about a microsecond and at most a few hundred bytes.
    pub steps_max: u64,
}

/// Returns the objects in `history` that have no linearization, in ascending order. An empty result
/// means that the history is linearizable. The order of `history` only matters for operations that
/// the same client invoked on the same object at the same time.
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
            SearchOutcome::Linearizable => None,
            SearchOutcome::NotLinearizable(partial) => {
                Some(Failure::new(FailureKind::NotLinearizable, &object, &partial))
            }
            SearchOutcome::Undecided(partial) => {
                Some(Failure::new(FailureKind::Undecided, &object, &partial))
            }
        }
    });
    Ok(failures.collect())
}
