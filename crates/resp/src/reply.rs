//! The reply decoder, which is used by clients and tests.

use std::borrow::Cow;

use bytes::{Buf, Bytes, BytesMut};

use crate::limits::Limits;
use crate::request::number;
use crate::value::Value;

/// The maximum nesting depth of a reply. A JSON document or a script's result can have 128 levels,
/// and the replies of its command and of `EXEC` add a few more.
const DEPTH_MAX: usize = 136;
/// An array is checked for completeness before it is decoded if the input has at least this many
/// bytes.
const PRECHECK_BYTES_MIN: usize = 64 << 10;

/// An error for input that is not a valid RESP2 or RESP3 reply, or that exceeds the limits.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplyError {
    /// The type byte is not defined by the protocol.
    #[error("'{}' begins no reply", .0.escape_ascii())]
    UnknownType(u8),
    /// A number, length or boolean is malformed.
    #[error("malformed {0}")]
    Malformed(&'static str),
    /// The reply is larger or more deeply nested than the limits allow.
    #[error("reply too big: it exceeds {0}")]
    TooBig(&'static str),
}

/// Unwraps a [`Parsed`], or returns early if more input is needed.
macro_rules! whole {
    ($parsed:expr) => {
        match $parsed? {
            Some(value) => value,
            None => return Ok(None),
        }
    };
}

/// Decodes replies. An incomplete reply is parsed again from the start when more input arrives.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReplyDecoder {
    limits: Limits,
}

impl ReplyDecoder {
    /// Creates a decoder that enforces `limits`.
    pub fn new(limits: Limits) -> Self {
        ReplyDecoder { limits }
    }

    /// Removes the next complete reply from the front of `input` and returns it. Returns `None` if
    /// more input is needed.
    ///
    /// # Errors
    /// Returns a [`ReplyError`] if the input is not a valid reply. The connection is unusable after
    /// that.
    pub fn decode(&self, input: &mut BytesMut) -> Result<Option<Value>, ReplyError> {
        let mut cursor = Cursor { rest: input, limits: self.limits, items: 0, skips_bulks: false };
        // A long array arrives over many reads, so avoid copying its strings until it is complete.
        if input.len() >= PRECHECK_BYTES_MIN && input[0] == b'*' {
            whole!(Cursor { skips_bulks: true, ..cursor }.value(0));
        }

        let Some(value) = cursor.value(0)? else { return Ok(None) };
        let taken = input.len() - cursor.rest.len();
        input.advance(taken);
        Ok(Some(value))
    }
}

/// The result of parsing a value, where `Ok(None)` means that the input is incomplete.
type Parsed<T> = Result<Option<T>, ReplyError>;

struct Cursor<'a> {
    rest: &'a [u8],
    limits: Limits,
    /// The number of elements seen so far in the entire reply.
    items: usize,
    /// Whether bulk strings are returned empty.
    skips_bulks: bool,
}

impl<'a> Cursor<'a> {
    fn value(&mut self, depth: usize) -> Parsed<Value> {
        if depth > DEPTH_MAX {
            return Err(ReplyError::TooBig("the depth of 136"));
        }
        self.items += 1;
        if self.items > self.limits.arguments_max {
            return Err(ReplyError::TooBig("max_arguments"));
        }

        let Some(kind) = self.rest.first().copied() else { return Ok(None) };
        if !b"+-:$*_#,%~>=".contains(&kind) {
            return Err(ReplyError::UnknownType(kind));
        }

        let line = whole!(self.line());
        let head = &line[1..];
        Ok(Some(match kind {
            b'+' => Value::Simple(text(head)),
            b'-' => Value::Error(text(head)),
            b':' => Value::Integer(number(head).ok_or(ReplyError::Malformed("integer"))?),
            b'$' => match length(head)? {
                None => Value::Null,
                Some(len) => {
                    let body = whole!(self.bulk(len));
                    Value::Bulk(Bytes::copy_from_slice(if self.skips_bulks { &[] } else { body }))
                }
            },
            b'=' => {
                let len = length(head)?.ok_or(ReplyError::Malformed("verbatim text"))?;
                let body = whole!(self.bulk(len));
                if body.get(3) != Some(&b':') {
                    return Err(ReplyError::Malformed("verbatim text"));
                }
                Value::Verbatim(Bytes::copy_from_slice(&body[4..]))
            }
            b'*' => match length(head)? {
                None => Value::NullArray,
                Some(len) => Value::Array(whole!(self.items(len, depth))),
            },
            b'~' => Value::Set(whole!(self.items(non_null_length(head)?, depth))),
            b'>' => Value::Push(whole!(self.items(non_null_length(head)?, depth))),
            b'%' => Value::Map(whole!(self.pairs(non_null_length(head)?, depth))),
            b'_' if head.is_empty() => Value::Null,
            b'#' if head == b"t" => Value::Boolean(true),
            b'#' if head == b"f" => Value::Boolean(false),
            b',' => Value::Double(
                text(head).parse().map_err(|_no_number| ReplyError::Malformed("double"))?,
            ),
            b'_' => return Err(ReplyError::Malformed("null")),
            _ => return Err(ReplyError::Malformed("boolean")),
        }))
    }

    fn items(&mut self, len: usize, depth: usize) -> Parsed<Vec<Value>> {
        let mut items = Vec::new();
        for _ in 0..len {
            items.push(whole!(self.value(depth + 1)));
        }
        Ok(Some(items))
    }

    fn pairs(&mut self, len: usize, depth: usize) -> Parsed<Vec<(Value, Value)>> {
        let mut pairs = Vec::new();
        for _ in 0..len {
            let name = whole!(self.value(depth + 1));
            pairs.push((name, whole!(self.value(depth + 1))));
        }
        Ok(Some(pairs))
    }

    fn line(&mut self) -> Parsed<&'a [u8]> {
        let window = &self.rest[..self.rest.len().min(self.limits.inline_bytes_max)];
        let Some(end) = memchr::memchr(b'\n', window) else {
            if self.rest.len() >= self.limits.inline_bytes_max {
                return Err(ReplyError::TooBig("max_inline_bytes"));
            }
            return Ok(None);
        };

        let line = self.rest[..end]
            .strip_suffix(b"\r")
            .filter(|line| !line.is_empty())
            .ok_or(ReplyError::Malformed("line end"))?;
        self.rest = &self.rest[end + 1..];
        Ok(Some(line))
    }

    fn bulk(&mut self, len: usize) -> Parsed<&'a [u8]> {
        if len > self.limits.bulk_bytes_max {
            return Err(ReplyError::TooBig("max_bulk_bytes"));
        }
        if self.rest.len() < len + 2 {
            return Ok(None);
        }
        let (body, tail) = self.rest.split_at(len);
        self.rest = tail.strip_prefix(b"\r\n").ok_or(ReplyError::Malformed("line end"))?;
        Ok(Some(body))
    }
}

fn text(bytes: &[u8]) -> Cow<'static, str> {
    Cow::Owned(String::from_utf8_lossy(bytes).into_owned())
}

/// Parses a length. Returns `None` for -1, which is how RESP2 encodes null.
fn length(digits: &[u8]) -> Result<Option<usize>, ReplyError> {
    match number(digits).ok_or(ReplyError::Malformed("length"))? {
        -1 => Ok(None),
        len => Ok(Some(usize::try_from(len).map_err(|_negative| ReplyError::Malformed("length"))?)),
    }
}

fn non_null_length(digits: &[u8]) -> Result<usize, ReplyError> {
    length(digits)?.ok_or(ReplyError::Malformed("length"))
}
