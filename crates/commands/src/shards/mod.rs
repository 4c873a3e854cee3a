//! Queues and topics, whose shards are keys of several partitions (ADR 65).
//!
//! Their steps are written once, for any [`Store`]: the client's node sends each as a request, and
//! a transaction does them on its rows.

pub(crate) mod in_transaction;
pub mod queues;
mod store;
mod topic_actions;
pub mod topics;

pub use store::Store;
