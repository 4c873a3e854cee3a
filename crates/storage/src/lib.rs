//! What all layers of a node share: ids, and the traits of the two places where a node stores data.
//!
//! A [`log::Log`] holds the Raft entries of all groups, and an [`engine::Engine`] holds the state
//! that results from them. `flin-engine` implements both. [`membership`] is the configuration of a
//! group, which both of them store, and [`feature_level`] says which formats a node may write. A
//! [`disk::Disk`] holds the files of the log.

pub mod blocking;
pub mod disk;
pub mod engine;
pub mod feature_level;
pub mod guarded_bytes;
pub mod ids;
pub mod log;
pub mod membership;
pub mod merge;
pub mod mutex;
pub mod overlay;
