//! What a node does for `flin backup` (`backup.proto`, ADR-0042). It only answers calls: no write
//! and no compaction of the log waits for a backup.
//!
//! [`service`] takes the calls of the program, and [`relay`] brings them to a node with a
//! [`replica`] of the partition, which keeps its open snapshots in [`cursors`].

mod cursors;
mod layout;
mod relay;
mod replica;
mod sections;
mod service;

pub(crate) use replica::LocalReplicas;
pub(crate) use service::BackupService;
