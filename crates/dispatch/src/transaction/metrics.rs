//! Metrics for requests that run as transactions.

use flin_groups::routing::requests::RequestError;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;

/// The transaction counters, which are kept on the node that runs the requests. Clones share the
/// same counters.
#[derive(Clone, Debug, Default)]
pub struct TransactionMetrics {
    pub(crate) runs: Counter,
    pub(crate) spanning: Counter,
    pub(crate) committed: Counter,
    aborted: Counter,
    unknown: Counter,
}

impl TransactionMetrics {
    /// Adds the counters to `registry`.
    pub fn register(&self, registry: &mut Registry) {
        for (name, help, counter) in [
            ("transaction_runs", "Transaction attempts, including retries", &self.runs),
            ("transactions_committed", "Transactions that committed", &self.committed),
            (
                "transactions_aborted",
                "Transactions that failed without taking effect",
                &self.aborted,
            ),
            ("transactions_unknown", "Transactions with an unknown outcome", &self.unknown),
            (
                "spanning_transactions",
                "Transactions whose keys span several Raft groups",
                &self.spanning,
            ),
        ] {
            registry.register(name, help, counter.clone());
        }
    }

    /// Returns the number of transactions that have finished so far, and the number that spanned
    /// Raft groups.
    pub fn totals(&self) -> (u64, u64) {
        (self.committed.get() + self.aborted.get() + self.unknown.get(), self.spanning.get())
    }

    /// Counts a transaction that failed with `error`. A redirected transaction is not counted,
    /// because it has not finished.
    pub(crate) fn count_failure(&self, error: &RequestError) {
        match error {
            RequestError::NotLeader { .. } => {}
            RequestError::Unknown(_) => _ = self.unknown.inc(),
            _ => _ = self.aborted.inc(),
        }
    }
}
