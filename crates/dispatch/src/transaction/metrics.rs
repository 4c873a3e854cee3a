//! The metrics of requests that run as transactions.

use flin_groups::routing::requests::RequestError;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;

/// Counters of requests, on the node that runs them. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct TransactionMetrics {
    pub(crate) runs: Counter,
    pub(crate) spanning: Counter,
    pub(crate) committed: Counter,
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

    /// Counts a transaction that has ended in `error`. One that is redirected has not ended.
    pub(crate) fn count_failure(&self, error: &RequestError) {
        match error {
            RequestError::NotLeader { .. } => {}
            RequestError::Unknown(_) => _ = self.unknown.inc(),
            _ => _ = self.aborted.inc(),
        }
    }
}
