//! Tests backups of in-memory partitions. Backups of real nodes are tested in
//! `node/tests/it/processes/backup.rs`.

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
