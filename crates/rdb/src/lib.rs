//! Reads and writes the RDB format of Redis (up to 8.8) and Valkey (up to 9.1), both in files and
//! in the payloads of `DUMP` and `RESTORE`.
//!
//! A value is represented as a sequence of [`Element`]s, so that a large value never has to be held
//! in memory in its entirety.
//!
//! | form | to elements | from elements |
//! |---|---|---|
//! | file | [`read_file`] | [`FileWriter`] |
//! | payload | [`read_payload`] | [`ValueEncoder`] |
//! | commands | [`commands::ValueReader`] | [`commands::ValueWriter`] |
//!
//! A string is a single element. For long strings, use [`SparseString`] and
//! [`read_string_payload`].
//!
//! This crate does not open any files or sockets. Callers pass in readers, writers and callbacks.

pub mod commands;
mod decode;
mod element;
mod encode;
mod error;
mod format;
mod sparse;

pub use decode::{read_file, read_payload, read_string_payload};
pub use element::{
    Consumer, ConsumerGroup, Element, EntryId, Event, Key, PendingEntry, StreamState,
};
pub use encode::{FileWriter, Flavor, Loss, ValueEncoder};
pub use error::Error;
pub use format::{JSON_TYPE, parse_number};
pub use sparse::SparseString;
