//! Defines the types that all layers of a node share: ids, and the traits for the node's two data
//! stores.
//!
//! A [`log::Log`] stores the Raft entries of all groups, and an [`engine::Engine`] stores the state
//! that results from applying them. `flin-engine` implements both. [`membership`] defines a group's
//! configuration, which is kept in both stores, and [`feature_level`] determines which formats a
//! node may write. A [`disk::Disk`] stores the log's files.
//!
//! [`mutant`] lists the deliberate bugs that mutation tests can activate in the layers above.

pub mod blocking;
pub mod disk;
pub mod engine;
pub mod feature_level;
pub mod guarded_bytes;
pub mod ids;
pub mod log;
pub mod membership;
pub mod merge;
pub mod mutant;
pub mod mutex;
pub mod overlay;
