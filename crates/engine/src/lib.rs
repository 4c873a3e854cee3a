//! Storage of a node: the log that all its groups share, the engine with the state of all groups,
//! and the data directory that holds both.
//!
//! - [`log::SharedLog`] implements [`flin_storage::log::Log`] over segment files on a [`disk::Disk`].
//! - [`memory::MemoryEngine`] and, with the feature `rocksdb`, `rocks::RocksEngine` implement
//!   [`flin_storage::engine::Engine`].
//! - [`table::Table`] keeps recent writes and hot records in memory, in front of either.
//! - [`data_dir::DataDir`] makes sure that the directory belongs to this node and that no other
//!   process uses it.
//!
//! The disk under the log is a parameter: [`disk::RealDisk`] in production, [`disk::MemoryDisk`] in
//! tests and simulations that need power failures and disk errors.

#[cfg(feature = "rocksdb")]
pub mod baseline;
pub mod data_dir;
pub mod disk;
pub mod log;
pub mod memory;
#[cfg(feature = "rocksdb")]
pub mod priority;
#[cfg(feature = "rocksdb")]
pub mod rocks;
pub mod table;
