//! The program `flin`: administers Flin clusters through the gRPC port of any node, reads and
//! changes keys, queues and topics, and measures throughput and latency ([`bench`]).
//!
//! Output is a table, or JSON or YAML (`-o json`, `-o yaml`) whose names are stable. It goes to the
//! standard output, everything else to the standard error. [`failure`] has the exit codes.

// A test that unwraps fails with the line it stands on, which is all that a test needs.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod arguments;
mod backup;
mod bench;
mod cluster;
mod command;
mod confirmation;
mod connection;
mod data;
mod failure;
mod group;
mod input;
mod kv;
mod manual;
mod migration;
mod output;
mod port;
mod progress;
mod queue;
mod redis_url;
mod shell;
mod top;
mod topic;
mod units;
mod user;
mod watch;

use std::process::ExitCode;

use tikv_jemallocator::Jemalloc;

/// The C library's allocator returns the large buffers of a backup to the system each time, and has
/// to fault them in again (ADR 16).
#[global_allocator]
static ALLOCATOR: Jemalloc = Jemalloc;

fn main() -> ExitCode {
    let Err(failure) = arguments::run() else { return ExitCode::SUCCESS };
    failure.report();
    failure.exit_code().into()
}
