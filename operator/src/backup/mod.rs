//! Backups, restores and standbys. The operator does not copy any data itself. It runs
//! `flin backup` in Jobs and Deployments and reports their output. None of these resources has a
//! finalizer, and deleting a resource never deletes a backup.

mod closure;
mod cluster_step;
mod context;
mod controller;
mod deployment;
mod fingerprint;
mod guards;
mod history;
mod job;
mod output;
mod pod;
pub mod restore;
pub mod schedule;
pub mod single;
pub(crate) mod standby;
mod store;

pub(crate) use closure::ClientBlock;
pub(crate) use cluster_step::ClusterStep;
pub use context::Context;
pub use controller::{run_backups, run_schedules};
