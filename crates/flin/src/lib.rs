//! An embedded database with expiring keys, counters, queues, streams and ordered scans. It stores
//! its data in a directory that your application owns, is durable by default, and needs no server.
//!
//! ```
//! use std::time::Duration;
//!
//! # fn main() -> flin::Result<()> {
//! # let directory = tempfile::tempdir().expect("a directory");
//! # let path = directory.path().join("data");
//! let db = flin::Flin::open(path)?;
//! db.set("greeting", "hello")?;
//! db.set_with_ttl("session/4711", "ada", Duration::from_secs(3600))?;
//! db.increment("visits", 1)?;
//! assert_eq!(db.get("greeting")?.as_deref(), Some(&b"hello"[..]));
//! for pair in db.scan_prefix("session/") {
//!     let (session, user) = pair?;
//!     println!("{session:?} is {user:?}");
//! }
//! # Ok(())
//! # }
//! ```
//!
//! The database uses the same state machine and log as a partition in a Flin cluster. Once a write
//! has returned, it survives a power failure. Threads that write concurrently share one
//! `fdatasync`. All calls are blocking, and none of them need an async runtime. In async code, use
//! your runtime's facility for blocking calls.
//!
//! Only one process can open a directory at a time. The library maps files into memory and installs
//! a `SIGBUS` handler, so that a disk error is returned as an [`Error`]. It forwards all other
//! `SIGBUS` signals to the previous handler.

mod backup;
mod batch;
mod clock;
mod collector;
#[cfg(test)]
mod crash_tests;
mod database;
mod error;
mod group_commit;
mod handle;
mod hash_rows;
mod maintenance;
mod open;
mod options;
#[cfg(test)]
mod processes;
mod queue;
mod scan;
mod stream;
mod value_log;
mod write_lock;

pub use backup::Backups;
pub use batch::Batch;
pub use bytes::Bytes;
pub use error::{Cause, Error, Result};
pub use flin_data::operation::{
    COMMAND_BYTES_MAX as BATCH_BYTES_MAX, EntryId, KEY_BYTES_MAX, Refusal, VALUE_BYTES_MAX,
};
pub use handle::{Flin, Swap, Ttl};
pub use options::{Durability, Options};
pub use queue::{Lengths, Message, Push, Queue};
pub use scan::Scan;
pub use stream::{Entries, Entry, Stream};
