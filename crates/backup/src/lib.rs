//! Backups of clusters and embedded databases: their format, the stores that keep them, and
//! restores to any point in time (docs/operate/backups.md, ADR-0042).
//!
//! A backup is a snapshot of each partition, and the log of all partitions from before the first
//! snapshot until after the last. An [`Archiver`] continues that log. A restore cuts the log at one
//! time, replays it on the snapshots, and sends the resulting rows to the partitions of its target.
//! Users are in no log: each checkpoint of the log names a copy of them. A [`Follower`] keeps a
//! standby cluster up to date with an archive.
//!
//! Everything is a method of [`Repository`], and blocks. The feature `remote` adds S3 and clusters
//! over gRPC.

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
pub use format::key::Passphrase;
pub use format::manifest::Manifest;
pub use format::payload::{Position, User};
#[cfg(feature = "remote")]
pub use grpc::GrpcCluster;
pub use progress::{Counts, Progress};
pub use repository::Repository;
pub use restore::{Restored, RestoredUsers};
pub use retention::Retention;
pub use standby::{Follower, Moment, Round};
pub use store::Store;
pub use store::folder::Folder;
#[cfg(feature = "remote")]
pub use store::s3::S3;
