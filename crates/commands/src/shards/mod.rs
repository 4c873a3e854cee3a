//! Operations on queues and topics, whose shards are keys in different partitions
//! (docs/internals/transactions.md).
//!
//! The steps of each operation are written once, generically over a [`Store`]. The client's node
//! sends each step as a separate request, whereas a transaction runs the steps on its own rows.

pub(crate) mod in_transaction;
pub mod publishing;
pub mod queues;
mod store;
mod topic_actions;
pub mod topics;

pub use store::Store;
