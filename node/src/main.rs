//! The `flin-node` binary. All of its logic is in the library.

use std::process::ExitCode;

use tikv_jemallocator::Jemalloc;

/// The global allocator. Unlike the C library's allocator, jemalloc returns memory to the operating
/// system after a spike in usage (see docs/internals/execution.md).
#[global_allocator]
static ALLOCATOR: Jemalloc = Jemalloc;

fn main() -> ExitCode {
    flin_node::command::main()
}
