//! The ways to read a server.

pub(crate) mod replication;
pub(crate) mod scan;
pub(crate) mod shards;
