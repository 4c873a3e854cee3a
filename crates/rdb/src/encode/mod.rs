//! Writes files and payloads, in plain encodings and with the oldest version that has their types:
//! Redis 5 reads most, streams and functions need 7.0, and fields that expire need 7.4.

mod file;
mod flavor;
pub(crate) mod output;
mod stream;
mod value;

pub use file::FileWriter;
pub use flavor::{Flavor, Loss};
pub use value::ValueEncoder;
