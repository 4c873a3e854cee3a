//! The order of the versions of one key, and the dependencies that follow from it.

use std::collections::{BTreeMap, BTreeSet};

use super::anomaly::{Anomaly, AnomalyKind, Dependency};
use super::graph::Graph;
use super::transaction::{Operation, Transaction};
use crate::history::Outcome;

/// The appends and reads of one key in a history. Transactions are identified by their position in
/// the history.
pub(super) struct Versions<'a> {
    history: &'a [Transaction],
    key: u32,
    /// The transaction that appended each value.
    writers: BTreeMap<u64, usize>,
    /// The values that each transaction appended, in order.
    appends: BTreeMap<usize, Vec<u64>>,
    /// The lists that transactions read, excluding their own appends.
    reads: Vec<(usize, &'a [u64])>,
}

impl<'a> Versions<'a> {
    pub fn new(history: &'a [Transaction], key: u32) -> Self {
        let (writers, appends, reads) = Default::default();
        Versions { history, key, writers, appends, reads }
    }

    /// Adds the operations of a transaction.
    pub fn add(&mut self, position: usize) -> Result<(), Anomaly> {
        let transaction = &self.history[position];
        let key = self.key;
        for operation in transaction.operations.iter().filter(|operation| operation.key() == key) {
            match operation {
                Operation::Append(_, value) => {
                    if let Some(other) = self.writers.insert(*value, position) {
                        return self.fail(AnomalyKind::ValueNotUnique, &[other, position]);
                    }
                    self.appends.entry(position).or_default().push(*value);
                }
                Operation::Read(_, values) if transaction.outcome == Outcome::Acknowledged => {
                    let own = self.appends.get(&position).map(Vec::as_slice).unwrap_or_default();
                    let Some(external) = values.strip_suffix(own) else {
                        return self.fail(AnomalyKind::InternalInconsistency, &[position]);
                    };
                    self.reads.push((position, external));
                }
                Operation::Read(..) => {}
            }
        }
        Ok(())
    }

    /// Returns the writer of each value in the longest read. Fails unless all reads are committed
    /// versions of the same list.
    pub fn order(&self) -> Result<Vec<usize>, Anomaly> {
        let Some(&(last, longest)) = self.reads.iter().max_by_key(|(_, values)| values.len())
        else {
            return Ok(Vec::new());
        };
        for &(reader, values) in &self.reads {
            self.check_read(reader, values)?;
            if !longest.starts_with(values) {
                self.fail(AnomalyKind::IncompatibleOrder, &[reader, last])?;
            }
        }
        Ok(longest.iter().map(|value| self.writers[value]).collect())
    }

    fn check_read(&self, reader: usize, mut values: &[u64]) -> Result<(), Anomaly> {
        let mut seen = BTreeSet::new();
        while let Some(value) = values.first() {
            let Some(&writer) = self.writers.get(value) else {
                return self.fail(AnomalyKind::GarbageRead, &[reader]);
            };
            let kind = if writer == reader {
                AnomalyKind::InternalInconsistency
            } else if self.history[writer].outcome == Outcome::Failed {
                AnomalyKind::AbortedRead
            } else if !seen.insert(writer) {
                AnomalyKind::DuplicatedAppend
            } else if let Some(rest) = values.strip_prefix(self.appends[&writer].as_slice()) {
                values = rest;
                continue;
            } else {
                AnomalyKind::IntermediateRead
            };
            return self.fail(kind, &[writer, reader]);
        }
        Ok(())
    }

    /// Adds the edges that follow from the [order](Self::order).
    pub fn add_dependencies(
        &self,
        order: &[usize],
        committed: &BTreeSet<usize>,
        graph: &mut Graph,
    ) -> Result<(), Anomaly> {
        for pair in order.windows(2) {
            graph.add(pair[0], pair[1], Dependency::WriteWrite);
        }
        for &(reader, values) in &self.reads {
            if let Some(writer) = order[..values.len()].last() {
                graph.add(*writer, reader, Dependency::WriteRead);
            }
            if let Some(writer) = order.get(values.len()) {
                graph.add(reader, *writer, Dependency::ReadWrite);
            }
        }
        self.appends
            .keys()
            .filter(|writer| committed.contains(writer) && !order.contains(writer))
            .try_for_each(|writer| self.add_unseen(*writer, graph))
    }

    /// Adds the edges for a committed append that no read saw. Such an append comes after all
    /// reads, and therefore after everything that they saw.
    fn add_unseen(&self, writer: usize, graph: &mut Graph) -> Result<(), Anomaly> {
        let Transaction { outcome, to_us, .. } = self.history[writer];
        for &(reader, _) in &self.reads {
            if outcome == Outcome::Acknowledged && to_us < self.history[reader].from_us {
                return self.fail(AnomalyKind::LostAppend, &[writer, reader]);
            }
            graph.add(reader, writer, Dependency::ReadWrite);
        }
        Ok(())
    }

    fn fail(&self, kind: AnomalyKind, positions: &[usize]) -> Result<(), Anomaly> {
        Err(Anomaly::new(self.history, kind, positions))
    }
}
