//! Accessors for the replies that the `redis` crate has parsed.

use redis::Value;

/// Accessors for a reply's contents. Unlike the crate's conversions, they never coerce a reply of
/// another type.
pub trait Reply {
    /// Returns the bytes of a simple or bulk string.
    fn bytes(&self) -> Option<&[u8]>;

    /// Returns an error's text, as the server sent it.
    fn error(&self) -> Option<String>;

    /// Returns the text of a simple or bulk string.
    fn text(&self) -> Option<&str> {
        self.bytes().and_then(|bytes| std::str::from_utf8(bytes).ok())
    }
}

impl Reply for Value {
    fn bytes(&self) -> Option<&[u8]> {
        match self {
            Self::Okay => Some(b"OK"),
            Self::SimpleString(text) => Some(text.as_bytes()),
            Self::BulkString(bytes) => Some(bytes),
            _ => None,
        }
    }

    fn error(&self) -> Option<String> {
        let Self::ServerError(error) = self else { return None };
        let code = error.code();
        Some(error.details().map_or_else(|| code.to_owned(), |details| format!("{code} {details}")))
    }
}
