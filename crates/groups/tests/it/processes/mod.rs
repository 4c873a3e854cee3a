//! Tests that record a process with `strace`.

mod power;
