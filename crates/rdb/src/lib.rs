//! The RDB format of Redis up to 8.8 and Valkey up to 9.1: files, and the payloads of `DUMP` and
//! `RESTORE`.
//!
//! A value is a sequence of [`Element`]s, so that a large one is never in memory as a whole.
//!
//! | form | to elements | from elements |
//! |---|---|---|
//! | file | [`read_file`] | [`FileWriter`] |
//! | payload | [`read_payload`] | [`ValueEncoder`] |
//! | commands | [`commands::ValueReader`] | [`commands::ValueWriter`] |
//!
//! A string is one element. For a long one there is [`SparseString`], and [`read_string_payload`].
//!
//! The crate opens no files or sockets: callers pass readers, writers and functions.

pub mod commands;
mod decode;
mod element;
mod encode;
mod error;
mod format;
mod sparse;

pub use decode::{read_file, read_payload, read_string_payload};
pub use element::{Consumer, Element, EntryId, Event, Group, Key, PendingEntry, StreamState};
pub use encode::{FileWriter, Flavor, Loss, ValueEncoder};
pub use error::Error;
pub use format::parse_number;
pub use sparse::SparseString;
