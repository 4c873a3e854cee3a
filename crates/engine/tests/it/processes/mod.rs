//! Tests that record a process with `strace`.

#[cfg(feature = "rocksdb")]
mod rocks_crash;
