//! The anomalies that violate strict serializability. The names G0 to G2 come from Adya's thesis
//! (1999).

use std::fmt;

use super::transaction::Transaction;

/// An anomaly with its evidence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Anomaly {
    /// The kind of anomaly.
    pub kind: AnomalyKind,
    /// The transactions that demonstrate the anomaly.
    pub transactions: Vec<Transaction>,
}

/// The kinds of anomalies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AnomalyKind {
    /// Two operations append the same value to a key, so the history cannot be checked.
    ValueNotUnique,
    /// A read does not end with exactly the values that its own transaction appended earlier.
    InternalInconsistency,
    /// Two reads of a key returned lists such that neither is a prefix of the other.
    IncompatibleOrder,
    /// A read contains a value that was never appended.
    GarbageRead,
    /// A read contains a value from a failed transaction (G1a).
    AbortedRead,
    /// A read contains only some of a transaction's appends to a key (G1b), or contains them
    /// non-contiguously or out of order.
    IntermediateRead,
    /// A read contains the same value twice.
    DuplicatedAppend,
    /// An acknowledged append appears in no read, although a read started after the
    /// acknowledgement.
    LostAppend,
    /// A transaction saw one of another transaction's appends but missed a second one.
    FracturedRead,
    /// A dependency cycle (G0, G1c, G2). Each transaction precedes the next one because of the
    /// corresponding dependency, and the last transaction precedes the first.
    Cycle(Vec<Dependency>),
}

/// The reason that one transaction precedes another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Dependency {
    /// The second transaction appended after the first.
    WriteWrite,
    /// The second transaction read the first one's append.
    WriteRead,
    /// The first transaction did not see the second one's append.
    ReadWrite,
    /// The first transaction was acknowledged before the second one started.
    RealTime,
}

impl Anomaly {
    pub(super) fn new(history: &[Transaction], kind: AnomalyKind, positions: &[usize]) -> Self {
        let transactions = positions.iter().map(|position| history[*position].clone()).collect();
        Anomaly { kind, transactions }
    }

    pub(super) fn from_cycle(history: &[Transaction], cycle: Vec<(usize, Dependency)>) -> Self {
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
