//! Runs the requests that an executor cannot handle. Requests that span Raft groups or exceed their
//! time slice run as [`optimistic`] transactions.

pub(crate) mod backoff;
mod metrics;
pub(crate) mod optimistic;
pub(crate) mod submission;

pub use metrics::TransactionMetrics;
pub use optimistic::Transactions;
