//! A disk and an engine in memory, for tests and simulations. Both can crash and fail on demand.
//!
//! This crate implements the traits of `flin-storage` and does not import `flin-engine`, so that
//! the unit tests of that crate can use it without a second copy of their own types.

mod disk;
mod engine;

pub use disk::{Crash, MemoryDisk, MemoryFile};
pub use engine::MemoryEngine;
