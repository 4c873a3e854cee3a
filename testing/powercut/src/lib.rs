//! Crash tests for applications that use real files. The tests explore what a power failure can
//! leave on the disk.
//!
//! [`CrashTest::record`] runs a test in a separate process under `strace`, which reports every
//! change that the process makes in a directory. [`CrashTest::check`] replays these changes, tracks
//! which of them were synced, and builds directories with the states that a power failure after any
//! change could leave behind. The test then opens each directory and reports what it finds. The
//! method comes from Pillai et al., *All File Systems Are Not Created Equal* (OSDI 2014).

mod crash_test;
mod disk;
mod recording;

pub use crash_test::{CrashPoints, CrashTest, recorded_dir, scratch_dir, step_begun, step_durable};
pub use disk::{DirContents, Disk, Persisted};
pub use recording::{Change, record};
