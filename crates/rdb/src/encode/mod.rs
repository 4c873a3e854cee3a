//! Writes files and payloads, using plain encodings and the oldest RDB version that supports their
//! data types. Redis 5 can read most data, but streams and functions require 7.0, and expiring
//! fields require 7.4.

mod file;
mod flavor;
pub(crate) mod output;
mod stream;
mod value;

pub use file::FileWriter;
pub use flavor::{Flavor, Loss};
pub use value::ValueEncoder;
