//! Runs servers as child processes, for tests, benchmarks and `xtask`.
//!
//! A caller picks ports with [`free_ports`], builds a command line (with [`node`], if the server is
//! Flin), and starts it as a [`Process`]. The process writes to a [`log`] file, and is killed when
//! it is dropped. Every wait has a timeout, and its error ends with the last lines of the log.
//!
//! `xtask` is compiled before anything else, so this crate depends on no async runtime and on no
//! other Flin crate. Its waits therefore block the thread. An async test whose other tasks must
//! keep running polls [`Process::try_wait`] instead.

mod cgroup;
pub mod http;
pub mod log;
pub mod node;
mod ports;
mod process;
mod tree;
mod wait;

pub use cgroup::Cgroup;
pub use ports::{free_ports, free_ports_from};
pub use process::Process;
pub use rustix::process::{Pid, Signal};
pub use tree::{kill_descendants, kill_tree};
pub use wait::poll;
