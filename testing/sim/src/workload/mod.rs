//! The workloads that run while faults are injected. Each workload records what its clients observe
//! and checks that history at the end.

pub(crate) mod blocking_pops;
pub mod client;
pub mod commit_faults;
mod connection;
pub(crate) mod coordinators;
pub(crate) mod documents;
pub mod field_expiry;
pub(crate) mod flushes;
pub mod jobs;
pub mod keys;
pub(crate) mod pipelines;
pub mod queue;
mod read_batch;
mod redis;
pub(crate) mod renames;
pub mod sorted_set;
pub mod stream;
pub mod topic;
pub(crate) mod transactions;
