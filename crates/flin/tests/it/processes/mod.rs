//! Tests that kill a process, or mount a disk.

mod killed;
mod small_disk;
