//! Reads that run on their connection's thread: on a leader that has a [`confirmation`] or a
//! [`lease`], and on a [`follower`] that is fresh enough.

pub(crate) mod batches;
pub(crate) mod confirmation;
pub(crate) mod disk;
pub(crate) mod follower;
pub(crate) mod freshness;
mod key_counts;
pub(crate) mod lease;
pub(crate) mod local;
pub(crate) mod operations;
pub(crate) mod partitions;
pub(crate) mod position;
pub(crate) mod shared_query;
pub(crate) mod standing;
