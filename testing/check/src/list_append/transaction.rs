//! Recorded transactions.

use std::collections::BTreeSet;

use crate::history::Outcome;

/// A transaction as its client saw it. A plain read or write is a transaction with a single
/// operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// When the transaction was invoked.
    pub from_us: u64,
    /// When the transaction was acknowledged. This is ignored for any other outcome.
    pub to_us: u64,
    /// The outcome from the client's point of view.
    pub outcome: Outcome,
    /// The transaction's operations, in order.
    pub operations: Vec<Operation>,
}

/// An operation on the list stored at a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Appends a value that no other operation appends to this key.
    Append(u32, u64),
    /// Reads the whole list. The result is ignored unless the transaction was acknowledged.
    Read(u32, Vec<u64>),
}

impl Transaction {
    pub(super) fn keys(&self) -> BTreeSet<u32> {
        self.operations.iter().map(Operation::key).collect()
    }
}

impl Operation {
    /// Returns the key that the operation accesses.
    pub fn key(&self) -> u32 {
        let (Operation::Append(key, _) | Operation::Read(key, _)) = self;
        *key
    }
}
