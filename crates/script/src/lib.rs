//! Implements the Lua 5.1 environment that Redis 7.2 provides to scripts and functions.
//!
//! Source text is compiled to a [`Script`] or a [`Library`], which then runs on the calling thread
//! and sends its commands to a [`Host`]. A script has no access to anything else, cannot change
//! what the next script sees, and can be [stopped](Stopped) at any time.

mod convert;
mod errors;
mod host;
mod interpreter;
mod limits;
#[expect(unsafe_code, reason = "a safe binding protects each operation, which is too slow")]
mod lua;
mod program;
mod run;
mod shebang;
mod stdlib;

pub use host::{Aborted, Host, MemoryCheck, StopCheck};
pub use limits::{MEMORY_BYTES_MAX, Stopped};
pub use program::{Digest, Function, Library, Script};
pub use run::{compile_library, compile_script, run_function, run_script};
pub use shebang::Flags;
