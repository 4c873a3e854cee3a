//! Crash tests for programs that use real files: what may a power failure leave on the disk?
//!
//! [`CrashTest::record`] runs a test as a process of its own under `strace`, which reports every
//! change that it makes in a directory. [`CrashTest::check`] replays these changes, knows which of
//! them were synced, and creates directories with what a power failure after any of them may leave.
//! The test then opens each and says what it finds. The method is that of Pillai et al., *All File
//! Systems Are Not Created Equal* (OSDI 2014).

mod crash_test;
mod disk;
mod recording;

pub use crash_test::{CrashPoints, CrashTest, recorded_dir, scratch_dir, step_begun, step_durable};
pub use disk::{DirContents, Disk, Persisted};
pub use recording::{Change, record};
