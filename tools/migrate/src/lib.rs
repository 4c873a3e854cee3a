//! Copies data between Redis, RDB files and Flin, for `flin import` and `flin export`, and from a
//! backup into a live cluster.
//!
//! ```text
//! an RDB file                  \                     / a server, with ordinary commands (load)
//! a server, as its replica      >  flin_rdb::Event  <
//! a server, with SCAN and DUMP /                     \ an RDB file
//! ```
//!
//! Anything that is omitted is reported to the [`Monitor`], and everything else is compared at the
//! end. All functions are blocking, and must not be called on an async runtime's thread.

mod client;
mod compare;
mod connection;
mod endpoint;
mod error;
mod file;
mod follow;
mod load;
mod monitor;
mod recover;
mod selection;
mod server;
mod source;
mod threads;

pub use endpoint::Endpoint;
pub use error::Error;
pub use file::{FileTarget, export_file, import_file};
pub use flin_rdb::Flavor;
pub use load::Target;
pub use monitor::{Monitor, Notice, Progress, Stage};
pub use recover::{Archive, Outcome, Recovery, read_value};
pub use selection::Selection;
pub use server::copy_server;
pub use source::Method;
