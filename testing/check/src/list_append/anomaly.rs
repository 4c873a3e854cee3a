//! What no strictly serializable history contains. G0 to G2 are the names in Adya's thesis (1999).

use std::fmt;

use super::transaction::Transaction;

/// An anomaly with its evidence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Anomaly {
    /// What is wrong.
    pub kind: AnomalyKind,
    /// The transactions that show it.
    pub transactions: Vec<Transaction>,
}

/// The kinds of anomalies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AnomalyKind {
    /// The history cannot be checked: two operations append the same value to a key.
    ValueNotUnique,
    /// A read does not end with exactly the earlier appends of its own transaction.
    InternalInconsistency,
    /// Of two reads of a key neither is a prefix of the other.
    IncompatibleOrder,
    /// A read has a value that nobody appended.
    GarbageRead,
    /// A read has a value of a transaction that failed (G1a).
    AbortedRead,
    /// A read has only some of a transaction's appends to a key (G1b), or has them apart or out of
    /// order.
    IntermediateRead,
    /// A read has a value twice.
    DuplicatedAppend,
    /// No read has an acknowledged value, although one began afterwards.
    LostAppend,
    /// A transaction saw one append of another one and missed a second.
    FracturedRead,
    /// Each transaction precedes the next one for this reason, and the last one the first (G0, G1c,
    /// G2).
    Cycle(Vec<Dependency>),
}

/// Why one transaction precedes another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Dependency {
    /// The other appended after it.
    WriteWrite,
    /// The other read its append.
    WriteRead,
    /// It did not see the other's append.
    ReadWrite,
    /// It was acknowledged before the other began.
    RealTime,
}

impl Anomaly {
    pub(super) fn new(history: &[Transaction], kind: AnomalyKind, positions: &[usize]) -> Self {
        let transactions = positions.iter().map(|position| history[*position].clone()).collect();
        Anomaly { kind, transactions }
    }

    pub(super) fn of_cycle(history: &[Transaction], cycle: Vec<(usize, Dependency)>) -> Self {
        use Dependency::{ReadWrite, WriteRead};
        let (positions, dependencies): (Vec<_>, Vec<_>) = cycle.into_iter().unzip();
        let kind = match dependencies[..] {
            [WriteRead, ReadWrite] | [ReadWrite, WriteRead] => AnomalyKind::FracturedRead,
            _ => AnomalyKind::Cycle(dependencies),
        };
        Anomaly::new(history, kind, &positions)
    }
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "transactions are not strictly serializable: {:?}", self.kind)?;
        self.transactions.iter().try_for_each(|transaction| write!(f, "\n  {transaction:?}"))
    }
}
