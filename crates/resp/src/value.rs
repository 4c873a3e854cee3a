//! The reply type, which is shared by both protocol versions, and its encoder.

use std::borrow::Cow;

use bytes::{BufMut, Bytes, BytesMut};

use crate::double::format_double;

/// The estimated size of the type, the length and the line breaks of an encoded value.
const HEADER_BYTES: usize = 16;

/// The memory for one element of a reply, without its string. It allows for spare capacity, and
/// exceeds the encoded size of any number.
const ELEMENT_BYTES: usize = 64;

/// The protocol version that a connection uses. A connection uses RESP2 until it sends `HELLO 3`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    /// The version that every client supports.
    #[default]
    Resp2,
    /// The version that adds the null, map, set, boolean, double, verbatim text and push types.
    Resp3,
}

/// A reply. Types that do not exist in RESP2 are encoded the way Redis encodes them: a map as a
/// flat array, a set or push as an array, a boolean as 1 or 0, and a double or verbatim text as a
/// bulk string.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// A short string without line breaks, such as `OK`.
    Simple(Cow<'static, str>),
    /// An error, which consists of an error code, a space and a message.
    Error(Cow<'static, str>),
    /// An integer.
    Integer(i64),
    /// A binary-safe string.
    Bulk(Bytes),
    /// Null, which RESP2 encodes as the null bulk string.
    Null,
    /// Null in place of an array, which RESP2 encodes as the null array.
    NullArray,
    /// An ordered list of replies.
    Array(Vec<Value>),
    /// An ordered list of names and their values.
    Map(Vec<(Value, Value)>),
    /// Pairs that do not form a map. They are encoded as an array of two-element arrays in RESP3,
    /// and as a flat array in RESP2.
    Pairs(Vec<(Value, Value)>),
    /// Names and their values. They are encoded as a map in RESP3, and as an array of two-element
    /// arrays in RESP2.
    Named(Vec<(Value, Value)>),
    /// Values in no particular order.
    Set(Vec<Value>),
    /// An out-of-band message.
    Push(Vec<Value>),
    /// A boolean.
    Boolean(bool),
    /// A floating point number.
    Double(f64),
    /// Verbatim text.
    Verbatim(Bytes),
    /// A reply that has one form in RESP2 and an unrelated form in RESP3, in this order.
    ByProtocol(Box<(Value, Value)>),
}

impl Value {
    /// The reply to a successful command that has no other result.
    pub const OK: Value = Value::Simple(Cow::Borrowed("OK"));

    /// Creates an error reply. `text` must begin with the error code.
    pub fn error(text: impl Into<Cow<'static, str>>) -> Value {
        Value::Error(text.into())
    }

    /// Creates a bulk string.
    pub fn bulk(bytes: impl Into<Bytes>) -> Value {
        Value::Bulk(bytes.into())
    }

    /// Creates a bulk string from static text.
    pub const fn text(text: &'static str) -> Value {
        Value::Bulk(Bytes::from_static(text.as_bytes()))
    }

    /// Creates a map whose names are static strings.
    pub fn map(fields: impl IntoIterator<Item = (&'static str, Value)>) -> Value {
        Value::Map(fields.into_iter().map(|(name, value)| (Value::text(name), value)).collect())
    }

    /// Creates a reply that depends on the client's protocol.
    pub fn by_protocol(resp2: Value, resp3: Value) -> Value {
        Value::ByProtocol(Box::new((resp2, resp3)))
    }

    /// Returns whether this reply is an error.
    pub fn is_error(&self) -> bool {
        matches!(self, Value::Error(_))
    }

    /// Returns whether this reply is a *failure*: an error that a single Redis server would not
    /// have returned. Port 6380 runs no request behind a failure, and closes the connection.
    pub fn is_failure(&self) -> bool {
        let Value::Error(text) = self else { return false };
        text.starts_with("TRYAGAIN ") || text.starts_with("UNKNOWNOUTCOME ")
    }

    /// Estimates the encoded size.
    pub fn approximate_bytes(&self) -> usize {
        HEADER_BYTES + self.content_bytes(HEADER_BYTES)
    }

    /// Estimates the memory that the reply occupies until it is encoded. For short elements, that
    /// is several times their encoded size.
    pub fn memory_bytes(&self) -> usize {
        HEADER_BYTES + self.content_bytes(ELEMENT_BYTES)
    }

    /// Returns the length of all strings in the reply, plus `element_bytes` for each element.
    fn content_bytes(&self, element_bytes: usize) -> usize {
        let element = |value: &Value| element_bytes + value.content_bytes(element_bytes);
        match self {
            Value::Simple(text) | Value::Error(text) => text.len(),
            Value::Bulk(bytes) | Value::Verbatim(bytes) => bytes.len(),
            Value::Array(items) | Value::Set(items) | Value::Push(items) => {
                items.iter().map(element).sum()
            }
            Value::Map(pairs) | Value::Pairs(pairs) | Value::Named(pairs) => {
                pairs.iter().map(|(name, value)| element(name) + element(value)).sum()
            }
            Value::ByProtocol(forms) => element(&forms.0).max(element(&forms.1)),
            Value::Integer(_)
            | Value::Null
            | Value::NullArray
            | Value::Boolean(_)
            | Value::Double(_) => 0,
        }
    }

    /// Appends this reply to `out`. Line breaks in simple strings and errors are replaced with
    /// spaces, so that client input quoted in an error cannot forge a second reply.
    pub fn encode(&self, protocol: Protocol, out: &mut BytesMut) {
        let resp3 = protocol == Protocol::Resp3;
        match self {
            Value::Simple(text) => line(b'+', text, out),
            Value::Error(text) => line(b'-', text, out),
            Value::Integer(number) => integer(b':', *number, out),
            Value::Bulk(bytes) => bulk(b'$', &[bytes], out),
            Value::Null | Value::NullArray if resp3 => out.put_slice(b"_\r\n"),
            Value::NullArray => out.put_slice(b"*-1\r\n"),
            Value::Null => out.put_slice(b"$-1\r\n"),
            Value::Array(items) => array(b'*', items, protocol, out),
            Value::Set(items) => array(if resp3 { b'~' } else { b'*' }, items, protocol, out),
            Value::Push(items) => array(if resp3 { b'>' } else { b'*' }, items, protocol, out),
            Value::Map(pairs) | Value::Named(pairs) if resp3 => {
                length(b'%', pairs.len(), out);
                pairs.iter().for_each(|entry| pair(entry, protocol, out));
            }
            Value::Map(pairs) | Value::Pairs(pairs) if !resp3 => {
                length(b'*', pairs.len() * 2, out);
                pairs.iter().for_each(|entry| pair(entry, protocol, out));
            }
            // `Map` is always handled above. It is only listed to make the match exhaustive.
            Value::Map(pairs) | Value::Pairs(pairs) | Value::Named(pairs) => {
                length(b'*', pairs.len(), out);
                for entry in pairs {
                    length(b'*', 2, out);
                    pair(entry, protocol, out);
                }
            }
            Value::Boolean(truth) if resp3 => {
                out.put_slice(if *truth { b"#t\r\n" } else { b"#f\r\n" });
            }
            Value::Boolean(truth) => integer(b':', i64::from(*truth), out),
            Value::Double(number) if resp3 => line(b',', &format_double(*number), out),
            Value::Double(number) => bulk(b'$', &[format_double(*number).as_bytes()], out),
            Value::Verbatim(text) if resp3 => bulk(b'=', &[b"txt:", text], out),
            Value::Verbatim(text) => bulk(b'$', &[text], out),
            Value::ByProtocol(forms) if resp3 => forms.1.encode(protocol, out),
            Value::ByProtocol(forms) => forms.0.encode(protocol, out),
        }
    }
}

fn line(kind: u8, text: &str, out: &mut BytesMut) {
    out.reserve(text.len() + 3);
    out.put_u8(kind);
    if memchr::memchr2(b'\r', b'\n', text.as_bytes()).is_none() {
        out.put_slice(text.as_bytes());
    } else {
        out.put_slice(text.replace(['\r', '\n'], " ").as_bytes());
    }
    out.put_slice(b"\r\n");
}

fn integer(kind: u8, number: i64, out: &mut BytesMut) {
    out.put_u8(kind);
    out.put_slice(itoa::Buffer::new().format(number).as_bytes());
    out.put_slice(b"\r\n");
}

fn length(kind: u8, len: usize, out: &mut BytesMut) {
    integer(kind, i64::try_from(len).expect("lengths in memory fit i64"), out);
}

fn bulk(kind: u8, parts: &[&[u8]], out: &mut BytesMut) {
    let len = parts.iter().map(|part| part.len()).sum();
    out.reserve(len + 24);
    length(kind, len, out);
    for part in parts {
        out.put_slice(part);
    }
    out.put_slice(b"\r\n");
}

fn pair((first, second): &(Value, Value), protocol: Protocol, out: &mut BytesMut) {
    first.encode(protocol, out);
    second.encode(protocol, out);
}

fn array(kind: u8, items: &[Value], protocol: Protocol, out: &mut BytesMut) {
    length(kind, items.len(), out);
    for item in items {
        item.encode(protocol, out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(value: &Value, protocol: Protocol) -> String {
        let mut out = BytesMut::new();
        value.encode(protocol, &mut out);
        String::from_utf8(out.to_vec()).expect("the examples are text")
    }

    #[test]
    fn resp3_types_have_a_resp2_encoding() {
        for (value, resp2, resp3) in [
            (Value::Null, "$-1\r\n", "_\r\n"),
            (Value::Boolean(true), ":1\r\n", "#t\r\n"),
            (Value::Double(0.5), "$3\r\n0.5\r\n", ",0.5\r\n"),
            (Value::Verbatim("a".into()), "$1\r\na\r\n", "=5\r\ntxt:a\r\n"),
            (
                Value::Map(vec![(Value::text("a"), Value::Integer(-1))]),
                "*2\r\n$1\r\na\r\n:-1\r\n",
                "%1\r\n$1\r\na\r\n:-1\r\n",
            ),
            (
                Value::Named(vec![(Value::text("a"), Value::Integer(-1))]),
                "*1\r\n*2\r\n$1\r\na\r\n:-1\r\n",
                "%1\r\n$1\r\na\r\n:-1\r\n",
            ),
            (Value::by_protocol(Value::OK, Value::Integer(1)), "+OK\r\n", ":1\r\n"),
            (Value::Set(vec![Value::OK]), "*1\r\n+OK\r\n", "~1\r\n+OK\r\n"),
            (Value::Push(vec![Value::OK]), "*1\r\n+OK\r\n", ">1\r\n+OK\r\n"),
        ] {
            assert_eq!(encoded(&value, Protocol::Resp2), resp2);
            assert_eq!(encoded(&value, Protocol::Resp3), resp3);
        }
    }

    #[test]
    fn memory_covers_the_elements_and_their_encoding() {
        let longest =
            [Value::Integer(i64::MIN), Value::Double(-f64::MIN_POSITIVE), Value::text("")];
        for element in longest {
            let reply = Value::Pairs(vec![(element.clone(), element); 100]);
            assert!(reply.memory_bytes() >= 200 * size_of::<Value>());
            for protocol in [Protocol::Resp2, Protocol::Resp3] {
                assert!(reply.memory_bytes() >= encoded(&reply, protocol).len());
            }
        }
    }

    #[test]
    fn an_error_stays_one_line() {
        let value = Value::error("ERR unknown command 'a\r\n+OK'");
        assert_eq!(encoded(&value, Protocol::Resp2), "-ERR unknown command 'a  +OK'\r\n");
    }
}
