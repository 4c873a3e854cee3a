//! The failure report for an object that is not linearizable or whose check was undecided.

use super::object::Object;
use super::operation::{Key, Operation, Value};
use super::search::{OpRef, PartialLinearization};

/// The reason that an object failed the check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FailureKind {
    /// No linearization explains the responses.
    NotLinearizable,
    /// The search ran out of steps before it found or ruled out a linearization.
    Undecided,
}

/// An object that failed the check, along with the longest partial linearization that was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The object.
    pub object: u32,
    /// The reason that the object failed the check.
    pub kind: FailureKind,
    /// The linearizable prefix, in order. Operations with an unknown outcome are included only if
    /// they were needed.
    pub prefix: Vec<Operation>,
    /// The value of each key after the prefix, unless it has expired.
    pub state: Vec<(Key, Option<Value>)>,
    /// The operations that could have come next, one of which had to. If the object is not
    /// linearizable, each of them contradicts the state or leads to a contradiction soon after.
    pub candidates: Vec<Operation>,
}

impl Failure {
    pub(super) fn new(kind: FailureKind, object: &Object, partial: &PartialLinearization) -> Self {
        let operation = |op: &OpRef| match op {
            OpRef::Completed(number) => object.completed[*number].source.clone(),
            OpRef::Pending(number) => object.pending[*number].source.clone(),
        };
        let values = partial.entries.iter().map(|entry| entry.value());
        Self {
            object: object.id,
            kind,
            prefix: partial.order.iter().map(operation).collect(),
            state: object.keys.iter().copied().zip(values).collect(),
            candidates: partial
                .candidates
                .iter()
                .copied()
                .map(OpRef::Completed)
                .map(|c| operation(&c))
                .collect(),
        }
    }
}
