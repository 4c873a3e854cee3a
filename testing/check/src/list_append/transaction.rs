//! Recorded transactions.

use std::collections::BTreeSet;

use crate::history::Outcome;

/// A transaction as its client saw it. A plain read or write is a transaction of one operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// When it was invoked.
    pub from_us: u64,
    /// When it was acknowledged; ignored with another outcome.
    pub to_us: u64,
    /// What its client knows.
    pub outcome: Outcome,
    /// Its operations, in order.
    pub operations: Vec<Operation>,
}

/// An operation on the list at a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Appends a value that no other operation appends to this key.
    Append(u32, u64),
    /// Returns all values; ignored unless the transaction was acknowledged.
    Read(u32, Vec<u64>),
}

impl Transaction {
    pub(super) fn keys(&self) -> BTreeSet<u32> {
        self.operations.iter().map(Operation::key).collect()
    }
}

impl Operation {
    /// Its key.
    pub fn key(&self) -> u32 {
        let (Operation::Append(key, _) | Operation::Read(key, _)) = self;
        *key
    }
}
