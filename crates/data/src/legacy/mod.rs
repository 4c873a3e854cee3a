//! Code that only old data needs. It must not change, because replaying an old log has to produce
//! the same rows as the version that wrote the log.
//!
//! | module | needed for |
//! |---|---|
//! | [`backfill`] | keys that predate the partition's size (level 3) or the timer index (level 4) |
//! | [`conditional`] | a write that only old logs contain |
//! | [`list`] | lists in formats 1 and 2 |
//! | [`random`] | `SPOP` below level 3 |

mod backfill;
mod conditional;
pub(crate) mod list;
pub(crate) mod random;
