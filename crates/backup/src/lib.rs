//! Backups of clusters and embedded databases. This crate defines the backup format and the stores
//! that hold backups, and implements point-in-time restores (docs/operate/backups.md,
//! docs/internals/backup-design.md).
//!
//! A backup consists of a snapshot of each partition, and the log of all partitions from before the
//! first snapshot until after the last. An [`Archiver`] keeps extending that log. A restore cuts
//! the log at a point in time, replays it on top of the snapshots, and sends the resulting rows to
//! the target's partitions. Users are not part of any log, so each checkpoint in the log refers to
//! a copy of them. A [`Follower`] keeps a standby cluster up to date from an archive.
//!
//! All operations are blocking methods of [`Repository`]. The `remote` feature adds support for
//! cloud stores and for clusters that are accessed over gRPC.

mod archive;
mod catalog;
mod cluster;
mod create;
mod error;
mod format;
#[cfg(feature = "remote")]
mod grpc;
mod history;
mod log_writer;
mod objects;
mod parallel;
mod progress;
mod repository;
mod restore;
mod retention;
mod standby;
mod store;
mod verify;

pub use archive::Archiver;
pub use catalog::{Catalog, Selection, Until};
pub use cluster::{Layout, Positions, Source, StandbyTarget, Target};
pub use create::{Created, check_name};
pub use error::{Error, Result};
pub use flin_storage::ids::ClusterId;
pub use format::key::Passphrase;
pub use format::manifest::{Maker, Manifest};
pub use format::payload::{Position, User};
#[cfg(feature = "remote")]
pub use grpc::GrpcCluster;
pub use progress::{Counts, Progress};
pub use repository::Repository;
pub use restore::{Extract, HistoryEntry, KeyChange, Restored, RestoredUsers, WantedKeys};
pub use retention::Retention;
pub use standby::{
    Arbiter, Follower, Moment, Round, Switchover, cancel_reservation, check_successor,
    force_resume, name_successor,
};
pub use store::Store;
pub use store::absent::AbsentStore;
#[cfg(feature = "remote")]
pub use store::cloud::{Cloud, CloudStore};
pub use store::directory::DirectoryStore;
