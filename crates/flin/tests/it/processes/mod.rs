//! Tests that start or kill a process, or mount a disk.

mod killed;
mod last_release;
