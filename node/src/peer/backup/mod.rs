//! The node's side of `flin backup` (see `backup.proto` and docs/internals/backup-design.md). The
//! node only responds to calls, so neither writes nor log compaction ever wait for a backup.
//!
//! [`service`] receives the tool's calls, and [`relay`] forwards them to a node that has a
//! [`replica`] of the partition. That node keeps its open snapshots in [`cursors`].

mod cursors;
mod layout;
mod log_search;
mod progress;
mod relay;
mod replica;
mod sections;
mod service;

pub(crate) use progress::report_standby_progress;
pub(crate) use replica::LocalReplicas;
pub(crate) use service::BackupService;
