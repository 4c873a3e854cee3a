//! Reads and writes values with ordinary commands, a part at a time.

mod reader;
pub mod reply;
mod request;
mod writer;

pub use reader::{ValueReader, ValueSource};
pub use request::{Argument, Request};
pub use writer::ValueWriter;
