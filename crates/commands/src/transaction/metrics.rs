//! The metrics of requests that run as transactions.

use flin_groups::routing::requests::RequestError;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;

/// Counters of requests, on the node that runs them. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct TransactionMetrics {
    pub(crate) runs: Counter,
    pub(crate) spanning: Counter,
    committed: Counter,
    aborted: Counter,
    unknown: Counter,
}

impl TransactionMetrics {
    /// Adds them to `registry`.
    pub fn register(&self, registry: &mut Registry) {
        for (name, help, counter) in [
            ("transaction_runs", "Runs of transactions, repeated ones included", &self.runs),
            ("transactions_committed", "Transactions that committed", &self.committed),
            ("transactions_aborted", "Transactions that failed without an effect", &self.aborted),
            ("transactions_unknown", "Transactions with an unknown outcome", &self.unknown),
            (
                "spanning_transactions",
                "Transactions whose keys lie in several Raft groups",
                &self.spanning,
            ),
        ] {
            registry.register(name, help, counter.clone());
        }
    }

    /// How many transactions have ended so far, and how many have spanned raft groups.
    pub fn totals(&self) -> (u64, u64) {
        (self.committed.get() + self.aborted.get() + self.unknown.get(), self.spanning.get())
    }

    /// Counts transactions that have `committed`, and so many `others` that have ended in `error`.
    pub(crate) fn count(&self, committed: usize, others: usize, error: Option<&RequestError>) {
        self.committed.inc_by(committed as u64);
        match error {
            None => {}
            Some(RequestError::Unknown(_)) => _ = self.unknown.inc_by(others as u64),
            Some(_) => _ = self.aborted.inc_by(others as u64),
        }
    }
}
