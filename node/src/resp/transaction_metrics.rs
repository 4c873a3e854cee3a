//! The metrics of requests that run as transactions.

use flin_groups::routing::requests::RequestError;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;

/// Counters of requests.
#[derive(Debug, Default)]
pub(crate) struct TransactionMetrics {
    pub(super) runs: Counter,
    committed: Counter,
    aborted: Counter,
    unknown: Counter,
}

impl TransactionMetrics {
    pub(crate) fn register(&self, registry: &mut Registry) {
        for (name, help, counter) in [
            ("transaction_runs", "Runs of transactions, repeated ones included", &self.runs),
            ("transactions_committed", "Transactions that committed", &self.committed),
            ("transactions_aborted", "Transactions that failed without an effect", &self.aborted),
            ("transactions_unknown", "Transactions with an unknown outcome", &self.unknown),
        ] {
            registry.register(name, help, counter.clone());
        }
    }

    /// The counter of transactions that ended like this.
    pub(super) fn of<T>(&self, outcome: &Result<T, RequestError>) -> &Counter {
        match outcome {
            Ok(_) => &self.committed,
            Err(RequestError::Unknown(_)) => &self.unknown,
            Err(_) => &self.aborted,
        }
    }
}
