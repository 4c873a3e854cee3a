//! Backups and restores. The operator copies no data: it runs `flin backup` in Jobs and in a
//! Deployment, and reports what they print. Nothing here has a finalizer, and deleting a resource
//! never deletes a backup.

mod context;
mod controller;
mod guards;
mod history;
mod job;
mod output;
mod pod;
pub mod restore;
pub mod schedule;
pub mod single;

pub use context::Context;
pub use controller::{run_backups, run_schedules};
