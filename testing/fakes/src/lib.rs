//! An in-memory disk and engine for tests and simulations. Both can crash and fail on demand.
//!
//! This crate implements the `flin-storage` traits and does not depend on `flin-engine`, so that
//! the unit tests of `flin-engine` can use it without ending up with a second copy of their own
//! types.

mod disk;
mod engine;

pub use disk::{Crash, MemoryDisk, MemoryFile};
pub use engine::MemoryEngine;
