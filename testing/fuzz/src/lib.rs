//! Shared parts of the fuzz targets: decoding of choices from the input, a limit on allocations,
//! and models of a log and of raft messages.
//!
//! A target checks more than the absence of panics: what is decoded survives another round trip,
//! the chunks in which bytes arrive make no difference, no length field of a peer causes a large
//! allocation, and nothing is read that was never written.

pub mod file;
pub mod input;
pub mod log;
pub mod memory;
pub mod raft;
pub mod stream;
