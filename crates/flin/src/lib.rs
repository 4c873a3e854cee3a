//! An embedded database: keys with a time to live, counters, queues, streams and ordered scans in a
//! directory of your program, durable by default, without a server.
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
//! It has the same state machine and log as a partition of a Flin cluster. A write
//! that has returned survives a power failure; threads that write at the same time share one
//! `fdatasync`. All calls block, and none needs an asynchronous runtime; in asynchronous code use
//! the runtime's function for blocking calls.
//!
//! One process at a time can open a directory. The library maps files into memory, and handles
//! `SIGBUS` so that an error of the disk is an [`Error`]. It passes all other such signals on.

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
