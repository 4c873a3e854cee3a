//! Lua 5.1 as Redis 7.2 offers it to scripts and functions.
//!
//! A [`Pool`] compiles source text to a [`Script`] or a [`Library`], and runs these on the calling thread. Their commands go to a
//! [`Host`]. A script reaches nothing else, cannot change what the next script sees, and can be [stopped](Stopped) at any time.

mod convert;
mod errors;
mod host;
mod interpreter;
mod limits;
mod pool;
mod program;
mod shebang;
mod stdlib;

pub use host::{Aborted, Host, StopCheck};
pub use limits::{MEMORY_BYTES_MAX, Stopped};
pub use pool::Pool;
pub use program::{Digest, Function, Library, Script};
pub use shebang::Flags;
