//! Formats replies in Python's notation, because the first samples of stored data were described in
//! it.

use std::fmt::Write as _;

use redis::Value;

/// Formats a byte string, such as `b'a\x00'`.
pub fn bytes(bytes: &[u8]) -> String {
    let quote = if bytes.contains(&b'\'') && !bytes.contains(&b'"') { '"' } else { '\'' };
    let mut text = format!("b{quote}");
    for byte in bytes {
        match byte {
            b'\\' => text.push_str("\\\\"),
            b'\t' => text.push_str("\\t"),
            b'\n' => text.push_str("\\n"),
            b'\r' => text.push_str("\\r"),
            b' '..=b'~' if char::from(*byte) == quote => {
                text.push('\\');
                text.push(quote);
            }
            b' '..=b'~' => text.push(char::from(*byte)),
            _ => write!(text, "\\x{byte:02x}").expect("writing to a string cannot fail"),
        }
    }
    text.push(quote);
    text
}

/// Formats a list of items that are already formatted.
pub fn list(items: impl IntoIterator<Item = String>) -> String {
    format!("[{}]", items.into_iter().collect::<Vec<_>>().join(", "))
}

/// Formats any kind of reply that occurs in the stored data.
pub fn value(reply: &Value) -> String {
    match reply {
        Value::Nil => "None".to_owned(),
        Value::Int(number) => number.to_string(),
        Value::BulkString(text) => bytes(text),
        Value::Array(items) => list(items.iter().map(value)),
        other => panic!("unexpected reply for a key: {other:?}"),
    }
}

/// Formats a reply of alternating names and values, sorted by name.
pub fn pairs(reply: &Value) -> String {
    let mut pairs: Vec<_> = items(reply).chunks(2).collect();
    pairs.sort_by(|left, right| text(&left[0]).cmp(text(&right[0])));
    list(pairs.into_iter().map(|pair| list(pair.iter().map(value))))
}

/// Returns the items of an array reply.
pub fn items(reply: &Value) -> &[Value] {
    match reply {
        Value::Array(items) => items,
        other => panic!("{other:?} is not an array"),
    }
}

/// Returns the bytes of a string reply.
pub fn text(reply: &Value) -> &[u8] {
    match reply {
        Value::BulkString(bytes) => bytes,
        other => panic!("{other:?} is not a string"),
    }
}
