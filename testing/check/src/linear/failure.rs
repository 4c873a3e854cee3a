//! The report about an object that is not linearizable, or could not be decided.

use super::object::Object;
use super::operation::{Key, Operation, Value};
use super::search::{OpRef, PartialLinearization};

/// Why an object did not pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FailureKind {
    /// No linearization explains the responses.
    NotLinearizable,
    /// The search ran out of steps before it found or ruled out a linearization.
    Undecided,
}

/// An object that did not pass, with the longest partial linearization that was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The object.
    pub object: u32,
    /// Why it did not pass.
    pub kind: FailureKind,
    /// The linearizable prefix, in order. It contains only those operations of unknown outcome that
    /// were needed.
    pub prefix: Vec<Operation>,
    /// What each key holds after the prefix, unless it has expired.
    pub state: Vec<(Key, Option<Value>)>,
    /// The operations of which one had to come next. If the object is not linearizable, each of
    /// them contradicts the state or leads to a contradiction soon after.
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
