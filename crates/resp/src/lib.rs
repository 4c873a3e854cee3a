//! Implements the Redis serialization protocol, RESP2 and RESP3. The crate provides an incremental
//! request decoder, a reply encoder and a reply decoder. It only transforms bytes and performs no
//! I/O.
//!
//! Requests are decoded without copying: each argument is a slice of the connection's read buffer.
//! [`Limits`] bounds the memory that a peer can make the decoder use, and errors name the limit
//! that was exceeded.

mod double;
mod inline;
mod limits;
mod reply;
mod request;
mod value;

pub use double::format_double;
pub use limits::{Limit, Limits, PAYLOAD_BYTES_MAX};
pub use reply::{ReplyDecoder, ReplyError};
pub use request::{ProtocolError, RequestDecoder};
pub use value::{Protocol, Value};
