//! Reads and writes values incrementally, using ordinary commands.

mod reader;
pub mod reply;
mod request;
mod writer;

pub use reader::{ValueReader, ValueSource};
pub use request::{Argument, Request};
pub use writer::ValueWriter;
