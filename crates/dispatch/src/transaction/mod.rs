//! Where requests run that no executor takes: those that span Raft groups or outlast their time
//! slice run as [`optimistic`] transactions.

pub(crate) mod backoff;
mod metrics;
pub(crate) mod optimistic;
pub(crate) mod submission;

pub use metrics::TransactionMetrics;
pub use optimistic::Transactions;
