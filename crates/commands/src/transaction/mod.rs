//! What commands run in, and the transactions that no executor takes.
//!
//! Every command on keys works with an [`Atomic`](atomic::Atomic), wherever its [part](crate::part)
//! runs. Requests that span Raft groups or outlast their time slice run as [`optimistic`]
//! transactions.

pub(crate) mod atomic;
pub(crate) mod backoff;
mod call;
mod exec;
mod metrics;
pub(crate) mod optimistic;
pub(crate) mod submission;

pub use call::Call;
pub use exec::{Exec, Step};
pub use metrics::TransactionMetrics;
pub use optimistic::{Interrupt, Scheduling, Transactions};
