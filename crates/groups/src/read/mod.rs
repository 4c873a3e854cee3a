//! Reads that need no network round trip: on a leader that holds its [`lease`], and on a
//! [`follower`] that is fresh enough.

pub(crate) mod batches;
pub(crate) mod disk;
pub(crate) mod follower;
pub(crate) mod freshness;
pub(crate) mod lease;
pub(crate) mod local;
pub(crate) mod operations;
pub(crate) mod partitions;
pub(crate) mod position;
