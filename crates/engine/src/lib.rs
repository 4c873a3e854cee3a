//! Storage of a node: the log that all its groups share, the engine with the state of all groups,
//! and the data directory that holds both.
//!
//! - [`log::SharedLog`] implements [`flin_storage::log::Log`] over segment files.
//! - `rocks::RocksEngine`, with the feature `rocksdb`, implements [`flin_storage::engine::Engine`].
//! - [`table::Table`] keeps recent writes and hot records in memory, in front of an engine.
//! - [`data_dir::DataDir`] makes sure that the directory belongs to this node and that no other
//!   process uses it.
//! - [`space`] decides when a disk is short of space.
//!
//! The disk under the log is a parameter: [`disk::RealDisk`] in production, and that of
//! `flin-fakes` in tests and simulations that need power failures and disk errors.

pub mod data_dir;
pub mod disk;
pub mod log;
pub mod mapping;
#[cfg(feature = "rocksdb")]
pub mod priority;
#[cfg(feature = "rocksdb")]
pub mod rocks;
pub mod space;
pub mod table;
