//! Checks that transactions are strictly serializable, using the same method as Elle (Kingsbury and
//! Alvaro, VLDB 2020).
//!
//! Every key holds a list, and transactions append unique values and read whole lists. The longest
//! read of a key therefore reveals the order of its versions, which in turn reveals the
//! dependencies between transactions. A history is strictly serializable if every read returns a
//! committed version, and if the dependencies combined with the real-time order contain no cycle.
//!
//! A transaction with an unknown outcome counts as committed once a read returns one of its values.

mod anomaly;
mod graph;
mod transaction;
mod versions;

use std::collections::{BTreeMap, BTreeSet};

pub use anomaly::{Anomaly, AnomalyKind, Dependency};
use graph::Graph;
pub use transaction::{Operation, Transaction};
use versions::Versions;

use crate::history::Outcome;

/// Checks a history. Its transactions may be in any order.
///
/// # Errors
/// The first anomaly that is found.
pub fn check(history: &[Transaction]) -> Result<(), Anomaly> {
    let mut keys: BTreeMap<u32, Versions<'_>> = BTreeMap::new();
    let mut committed = BTreeSet::new();
    for (position, transaction) in history.iter().enumerate() {
        for key in transaction.keys() {
            keys.entry(key).or_insert_with(|| Versions::new(history, key)).add(position)?;
        }
        if transaction.outcome == Outcome::Acknowledged {
            committed.insert(position);
        }
    }

    let orders: Vec<_> = keys.values().map(Versions::order).collect::<Result<_, _>>()?;
    committed.extend(orders.iter().flatten());

    let mut graph = Graph::from_real_time_order(history);
    for (versions, order) in keys.values().zip(&orders) {
        versions.add_dependencies(order, &committed, &mut graph)?;
    }
    graph.cycle().map_or(Ok(()), |cycle| Err(Anomaly::from_cycle(history, cycle)))
}
