//! The `flin` command line tool. It administers Flin clusters through the gRPC port of any node,
//! reads and modifies keys, queues and topics, and measures throughput and latency ([`bench`]).
//!
//! Results are printed as a table, or as JSON or YAML (`-o json`, `-o yaml`) with stable field
//! names. Results go to standard output, and everything else goes to standard error. [`failure`]
//! defines the exit codes.

// Tests may unwrap, because the panic reports the failing line, which is all that a test needs.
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
mod selection;
mod shell;
mod slow_log;
mod top;
mod topic;
mod units;
mod usage;
mod user;
mod watch;

use std::process::ExitCode;

use tikv_jemallocator::Jemalloc;

/// The global allocator. The C library's allocator would return a backup's large buffers to the
/// operating system whenever they are freed, and then have to fault them in again
/// (docs/internals/execution.md).
#[global_allocator]
static ALLOCATOR: Jemalloc = Jemalloc;

fn main() -> ExitCode {
    let Err(failure) = arguments::run() else { return ExitCode::SUCCESS };
    failure.report();
    failure.exit_code().into()
}
