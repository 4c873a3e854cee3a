//! The program `flin-node`; everything it does is in the library.

use std::process::ExitCode;

use tikv_jemallocator::Jemalloc;

/// Gives memory back that was needed for a moment, which the C library's allocator does not (ADR
/// 16).
#[global_allocator]
static ALLOCATOR: Jemalloc = Jemalloc;

fn main() -> ExitCode {
    flin_node::command::main()
}
