//! Helpers shared by the fuzz targets: decoding choices from the input, limiting allocations,
//! generating queue writes, and models of the log and of Raft messages.
//!
//! The targets check more than the absence of panics. Decoded values must survive another round
//! trip, results must not depend on how the input is split into chunks, a length field sent by a
//! peer must not cause a large allocation, and nothing may be read that was never written.

pub mod file;
pub mod input;
pub mod log;
pub mod memory;
pub mod queue;
pub mod raft;
pub mod stream;
