//! The ways to read a server.

mod export;
pub(crate) mod replication;
pub(crate) mod scan;
pub(crate) mod shards;
