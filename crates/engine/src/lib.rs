//! A node's storage: the log that all of its Raft groups share, the engine that stores their state,
//! and the data directory that contains both.
//!
//! - [`log::SharedLog`] implements [`flin_storage::log::Log`] on top of segment files.
//! - `rocks::RocksEngine` implements [`flin_storage::engine::Engine`]. It requires the `rocksdb`
//!   feature.
//! - [`row_cache::RowCache`] sits in front of an engine and keeps recent writes and hot records in
//!   memory.
//! - [`data_dir::DataDir`] ensures that the directory belongs to this node and that no other
//!   process is using it.
//! - [`space`] decides when a disk is low on space.
//!
//! The log is generic over its disk. Production uses [`disk::RealDisk`], while tests and
//! simulations that need power failures and disk errors use the fake disk from `flin-fakes`.

pub mod data_dir;
pub mod disk;
pub mod log;
pub mod mapping;
#[cfg(feature = "rocksdb")]
pub mod priority;
#[cfg(feature = "rocksdb")]
pub mod rocks;
pub mod row_cache;
pub mod space;
