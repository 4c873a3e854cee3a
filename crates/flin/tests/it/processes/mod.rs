//! Tests that start or kill a process, or that mount a disk.

mod killed;
mod last_release;
