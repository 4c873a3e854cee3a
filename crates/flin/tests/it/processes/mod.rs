//! Tests that kill a process.

mod killed;
