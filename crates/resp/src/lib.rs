//! The Redis serialization protocol, RESP2 and RESP3: an incremental decoder of requests, an
//! encoder and a decoder of replies. Pure: bytes in, bytes out.
//!
//! Requests are decoded without copying: each argument is a slice of the connection's read buffer.
//! [`Limits`] bounds the memory that a peer can make us use; an error names the limit that was
//! exceeded.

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
