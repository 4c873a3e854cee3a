//! Reply parsing, which avoids copying for the common reply types.

use bytes::BytesMut;
use flin_resp::{ReplyDecoder, ReplyError, Value};

/// The maximum length of a status or header line that is parsed without copying.
const LINE_BYTES_MAX: usize = 64;

/// One reply.
#[derive(Debug, PartialEq)]
pub(crate) enum Reply<'a> {
    /// A status, such as `OK`.
    Done,
    /// A value.
    Found(&'a [u8]),
    /// No value.
    Missing,
    /// Anything else, including errors.
    Other(Value),
}

/// Parses the first reply in `input`, and returns it with its length. Returns `None` if the reply
/// is incomplete.
///
/// # Errors
/// Returns [`ReplyError`] if the input is not valid RESP.
pub(crate) fn first(input: &[u8]) -> Result<Option<(Reply<'_>, usize)>, ReplyError> {
    let Some(kind @ (b'+' | b'$')) = input.first() else { return parse_other(input) };
    let window = &input[..input.len().min(LINE_BYTES_MAX)];
    let Some(end) = window.iter().position(|byte| *byte == b'\n') else {
        return parse_other(input);
    };
    if *kind == b'+' {
        return Ok(Some((Reply::Done, end + 1)));
    }

    let digits = std::str::from_utf8(&input[1..end]).unwrap_or_default().trim_end();
    let Ok(len) = digits.parse::<u32>().map(|len| len as usize) else {
        return if digits == "-1" {
            Ok(Some((Reply::Missing, end + 1)))
        } else {
            parse_other(input)
        };
    };

    let body = end + 1..end + 1 + len;
    match input.get(body.end..body.end + 2) {
        None => Ok(None),
        Some(b"\r\n") => Ok(Some((Reply::Found(&input[body.clone()]), body.end + 2))),
        Some(_) => Err(ReplyError::Malformed("line end")),
    }
}

/// Parses any other kind of reply, which requires copying the input.
fn parse_other(input: &[u8]) -> Result<Option<(Reply<'_>, usize)>, ReplyError> {
    let mut rest = BytesMut::from(input);
    let Some(value) = ReplyDecoder::default().decode(&mut rest)? else { return Ok(None) };
    let reply = match value {
        Value::Null => Reply::Missing,
        Value::Simple(_) => Reply::Done,
        value => Reply::Other(value),
    };
    Ok(Some((reply, input.len() - rest.len())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_are_parsed_once_they_are_complete() {
        let rows: [(&[u8], Reply); 6] = [
            (b"+OK\r\n", Reply::Done),
            (b"$5\r\na\r\nbc\r\n", Reply::Found(b"a\r\nbc")),
            (b"$-1\r\n", Reply::Missing),
            (b"_\r\n", Reply::Missing),
            (b"-ERR no\r\n", Reply::Other(Value::error("ERR no"))),
            (b"*1\r\n:7\r\n", Reply::Other(Value::Array(vec![Value::Integer(7)]))),
        ];
        for (bytes, expected) in rows {
            for len in 0..bytes.len() {
                assert_eq!(first(&bytes[..len]), Ok(None), "{}", bytes[..len].escape_ascii());
            }
            let more = [bytes, b"+"].concat();
            assert_eq!(first(&more), Ok(Some((expected, bytes.len()))));
        }
    }

    #[test]
    fn other_protocols_are_rejected() {
        let http = b"HTTP/1.1 400 Bad Request\r\n";
        let endless = b"$18446744073709551615\r\n";
        for bytes in [&http[..], b"\0\0\x06\x04", b"$3\r\nabcdef", endless] {
            assert!(first(bytes).is_err(), "{}", bytes.escape_ascii());
        }
    }
}
