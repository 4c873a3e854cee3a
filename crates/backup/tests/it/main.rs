//! Backups of partitions in memory. `node/tests/it/processes/backup.rs` has those of real nodes.

#![allow(clippy::unwrap_used)]

mod archive;
mod cluster;
mod damage;
mod digests;
mod feature_levels;
mod forks;
mod processes;
mod restore;
mod retention;
mod standby;
mod store;
mod transactions;
mod users;
